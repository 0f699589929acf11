# shellcheck shell=sh disable=SC2015,SC3013,SC3067
# Refuses an installation while Holdfast from before 0.4 runs, because only 0.4 can run beside this version. Runs before
# any file is replaced, so the new program can't be asked. The agent has its own check in
# agent/src/run/older_processes.rs. Needs install.sh.

PROGRAM=/usr/bin/holdfast
SETTINGS=/etc/holdfast/agent.toml

# argument PID NUMBER: prints an argument of a process. Number 1 is the subcommand.
argument() { tr '\0' '\n' 2>/dev/null <"/proc/$1/cmdline" | sed -n "$(($2 + 1))p"; }

# Both programs of each release print their name and version. Prints nothing for another answer.
version_of() {
  timeout 20 "$1" --version </dev/null 2>/dev/null | sed -nE '1s/^holdfast(-guard)? ([0-9][^ ]*).*/\2/p'
}

is_new_enough() {
  case $1 in
    0.[0-3].*) return 1 ;;
    [0-9]*.[0-9]*.[0-9]*) return 0 ;;
    *) return 1 ;;
  esac
}

configured_data_dir() {
  sed -nE "s/^[[:space:]]*data_dir[[:space:]]*=[[:space:]]*[\"']([^\"']*).*/\1/p" "$SETTINGS" 2>/dev/null | grep . ||
    echo /var/lib/holdfast
}

# Whether a process was started from this package's files. An upgrade may have replaced them since.
runs_packaged_program() {
  file=$(readlink "/proc/$1/exe") && root=$(readlink "/proc/$1/root") || return 1
  # In a chroot, the path may begin with the root directory.
  case ${file#"${root%/}"} in
    "$PROGRAM" | "$PROGRAM"[\ .\;]* | "$PROGRAM"-guard*) return 0 ;;
    *) return 1 ;;
  esac
}

# Prints the process itself if it is a guard, or else the guard above it.
guard_of() {
  until [ "$(argument "$1" 1)" = guard ]; do
    set -- "$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null)"
    [ "${1:-0}" != 0 ] || return 1
  done
  echo "$1"
}

# is_of_this_host PID: whether an agent, keeper, guard or address holder belongs to the service, or works with its
# `data_dir`. The service's flags may name another directory than the settings.
is_of_this_host() {
  ! grep -qsE '^[^:]*:[^:]*:/system\.slice/holdfast\.service(/|$)' "/proc/$1/cgroup" || return 0
  # Files are compared by identity, because a container has its own files at the same paths.
  case $(argument "$1" 1) in
    agent)
      for descriptor in "/proc/$1"/fd/*; do
        [ ! "$descriptor" -ef "$data_dir/lock" ] || return 0
      done
      return 1
      ;;
    guard) [ "/proc/$1/root$(dirname -- "$(argument "$1" 2)")" -ef "$data_dir/guards" ] ;;
    *) [ "/proc/$1/root$(argument "$1" 2)" -ef "$data_dir/guards" ] ;;
  esac
}

# Prints the workload in the state file of a guard.
workload_of() {
  state=$(argument "$1" 2)
  [ -f "$state" ] && grep -oE '"workload":"[A-Za-z0-9._-]+"' "$state" | sed -n '1s/.*:"\(.*\)"/\1/p' | grep . || echo NAME
}

# Prints the version of the program that is open as descriptor 3, or nothing if it isn't safe to run. Any user can start
# a process that looks like ours, and can change its program at any time. So the checks apply to the open file.
version_of_open_program() {
  if [ -O /proc/self/fd/3 ] && grep -qaF HOLDFAST_WORKLOAD /proc/self/fd/3; then
    version_of /proc/self/fd/3
  fi
}

# Prints "KIND WORKLOAD VERSION PID" for each lasting process of this installation. WORKLOAD is "-" if it has none.
list_processes() {
  for process in /proc/[0-9]*; do
    pid=${process#/proc/}
    [ -e "$process/exe" ] && runs_packaged_program "$pid" || continue
    kind=$(argument "$pid" 1)
    case $kind in
      agent | keeper | address-holder) is_of_this_host "$pid" && workload=- || continue ;;
      guard | database-server | volume-server | volume-io | docker-client | compose-client | systemd-client)
        guard=$(guard_of "$pid") && is_of_this_host "$guard" && workload=$(workload_of "$guard") || continue
        ;;
      *) continue ;;
    esac
    if [ "$process/exe" -ef "$PROGRAM" ]; then
      version=$installed
    else
      version=$(version_of_open_program 3<"$process/exe") || [ -e "$process/exe" ] || continue
    fi
    echo "$kind $workload ${version:-unknown} $pid"
  done 2>/dev/null
}

# Reads the output of list_processes. Guards and the keeper fork helpers, which get no lines of their own.
describe_older_processes() {
  sort -k4,4n | sort -s -u -k1,3 | while read -r kind workload version pid; do
    ! is_new_enough "$version" || continue
    what="$kind of $workload" command="holdfast workload restart $workload --wait"
    [ "$workload" != - ] || what=$kind command='systemctl restart holdfast'
    if is_new_enough "$installed"; then
      echo "  $what (pid $pid, version $version): run \`$command\`"
    else
      echo "  $what (pid $pid, version $version)"
    fi
  done
}

# Prints the path of an agent's socket for local users.
socket_of() {
  sockets=$(readlink "/proc/$1"/fd/* 2>/dev/null | sed -n 's/^socket:\[\(.*\)\]$/ \1 \/run\/holdfast\//p')
  [ -z "$sockets" ] || grep -sF "$sockets" "/proc/$1/net/unix" | sed -n 's/.* \([^ ]*\/[0-9]*\.sock\)$/\1/p' | head -n 1
}

# Reads `holdfast --json node list`, in which only the fields of nodes are indented by six spaces.
describe_older_nodes() {
  name='' state='' version=''
  sed -nE 's/^ {6}"(name|state|version)": "(.*)",?$/\1 \2/p; s/^ {4}\},?$/end/p' | while read -r field value; do
    case $field in
      name) name=$value ;;
      state) state=$value ;;
      version) version=$value ;;
      end)
        if { [ "$state" = alive ] || [ "$state" = suspect ]; } && ! is_new_enough "$version"; then
          echo "  node $name (version ${version:-unknown}): install Holdfast 0.4 there"
        fi
        name='' state='' version=''
        ;;
    esac
  done
}

# Reads the output of list_processes. Prints nothing unless an agent of 0.4 or later answers.
ask_for_older_nodes() {
  while read -r kind _ version pid; do
    [ "$kind" = agent ] && is_new_enough "$version" && socket=$(socket_of "$pid") && [ -n "$socket" ] || continue
    env -i timeout 20 "$PROGRAM" --json --addr "unix:$socket" node list </dev/null 2>/dev/null | describe_older_nodes
  done
}

refuse_beside_older_versions() {
  data_dir=$(configured_data_dir)
  installed=$(version_of "$PROGRAM")
  processes=$(list_processes)
  [ -n "$processes" ] || return 0
  older=$(
    echo "$processes" | describe_older_processes
    echo "$processes" | ask_for_older_nodes
  )
  [ -n "$older" ] || return 0
  say "this version can't run beside Holdfast from before 0.4. Nothing was installed or stopped. These still run:"
  echo "$older" >&2
  if is_new_enough "$installed"; then
    say "replace them as shown, while the agent of 0.4 runs. Then install this package again"
  else
    say "to keep the workloads running, upgrade all hosts to 0.4 first. Or stop Holdfast and its workloads: run" \
      "\`holdfast workload stop NAME\` for each workload, \`systemctl disable --now holdfast\` on all hosts, and reboot" \
      "them. Then install this package on each host, run \`systemctl enable --now holdfast\` on all of them, and" \
      "\`holdfast workload start NAME\` for each workload"
  fi
  return 1
}
