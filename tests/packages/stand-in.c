/* Stands for a process of another release: cc -DVERSION='"0.3.0"' stand-in.c
 *
 * It answers --version, and otherwise waits until it or its parent is killed. With the variable SERVER, it starts that
 * program as the server of a volume, and prints its pid. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

int main(int count, char **arguments) {
    if (count > 1 && strcmp(arguments[1], "--version") == 0) {
        return puts("holdfast " VERSION) == EOF;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    const char *server = getenv("SERVER");
    pid_t child = server ? fork() : -1;
    if (child > 0) {
        dprintf(STDOUT_FILENO, "%d\n", child);
    } else if (child == 0) {
        /* The package knows Holdfast's programs by this name of a variable. */
        char *const variables[] = {"HOLDFAST_WORKLOAD=", NULL};
        execle(server, server, "volume-server", (char *)NULL, variables);
        return 1;
    }
    for (;;) {
        pause();
    }
}
