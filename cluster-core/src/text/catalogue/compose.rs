//! Compose projects.

templates! {
    6300 INVALID_KIND "workload {0}: a Compose project is a singleton with data, and has no command, \
        variables or reload of its own"
    6301 INVALID_PROJECT "workload {0}: a project has 1 to {1} services, and at most {2} paths and networks \
        of its host; their names are single lines"
    6302 WAITS_FOR_SERVICES "waits until each service runs, is healthy or has completed"
    6303 WAITS_FOR_SERVICE "waits for service {0}"
    6304 SERVICES_READY "each service runs, is healthy or has completed"
    6305 SERVICE_RESTARTED "{0} on {1} restarts a service: {2}"
    6306 SERVICE_EXITED "service {0} exited with code {1}"
    6307 SERVICE_OUT_OF_MEMORY "service {0} was killed for lack of memory"
    6308 SERVICE_UNHEALTHY "service {0} fails its health check"
    6309 SERVICE_NOT_STARTED "service {0} can't be started: {1}"
    6310 SERVICE_REMOVED "the container of service {0} was removed"
    6311 UPDATE_TOO_SLOW "the changed services weren't up within {0}: {1}"
    6312 UPDATE_UNDONE "{0}; the earlier services run again"
    6313 NO_PROGRAM "Docker Compose 2 or later isn't installed; install Docker's package \
        docker-compose-plugin, or docker-compose-v2 on Ubuntu, or docker-compose on Debian 13"
    6314 PROGRAM_FAILED "`docker compose {0}` failed: {1}"
    6315 NEEDS_DOCKER "Docker Engine doesn't run, and Compose projects can't use Podman; install and start the \
        package docker.io or docker-ce"
    6316 IMAGE_NOT_HERE "image {0} isn't on this host in the recorded version, and no registry has it; copy \
        it with `docker save {0} | ssh HOST docker load`"
    6317 HOST_PATH_MISSING "{0} doesn't exist, and doesn't move with the project; provide it on each host"
    6318 NETWORK_MISSING "the external network {0} doesn't exist; run `docker network create {0}` on each \
        host"
    6319 DATA_ELSEWHERE "{0} is on {1}, and must be copied in there; run `holdfast workload migrate {2} --to \
        {1}`"
    6320 SOURCE_MISSING "{0} had files when the project was applied, but is gone; restore it, roll back to a \
        version without it, or delete the workload and apply it again"
    6321 TARGET_FILLED "{0} can't be copied in, because {1} already has files; merge them by hand, and \
        rename {0}"
    6322 ORIGINAL_RUNS "the project {0} also runs without Holdfast, with other data; to continue with \
        Holdfast's data, run `docker compose -p {0} stop`"
    6323 GIVEN_BACK "its data was given back to Docker on {0}, where `docker compose up -d` starts it. To \
        adopt the project again, run `holdfast workload delete {1}`, and apply it on {0}; --keep-data \
        continues with the data from before it was given back"
    6324 UNREADABLE "{0} can't be read: {1}"
    6325 ENGINE_REQUEST_FAILED "a request to the engine failed: {0}"
    6326 ENGINE_GONE "its containers have exited, and the engine doesn't answer: {0}"
    6327 COMMAND_RUN "{0} was run in {1}"
    6328 ADOPTION_FAILED "the adoption failed, and the original containers were started again: {0}; apply a \
        corrected project, or delete the workload and apply it again with --replace-data"
    6329 OTHER_IMAGE "{0} is another image on this host than the one that has written the data; run \
        `docker tag {1} {0}`"
    6330 NO_CONTAINER "{0} has no running container; see `holdfast workload show {1}`"
    6331 UNKNOWN_SERVICE "{0} has the services {1}; name one of them after the workload"
    6332 NO_CONTAINERS "{0} runs no containers, so this works only for the drivers docker and compose"
    6333 NO_SERVICES "{0} is no Compose project, so it has no services"
    6334 PATH_IN_USE "the container {0} runs, and may write {1}; stop it first"
    6335 SOURCE_RENAMED "{0} is outdated, because it was copied in before under another name. Give it that name again; \
        or, to continue with its older files, delete the workload and apply it with --replace-data"
    6336 ROLLBACK_ABANDONS_DATA "that version gives service {0} other data at {1}, without what the service \
        has written since. To accept that, apply the earlier Compose file, which names the choices"
    6337 NO_DESTINATION "these files have no place for the data that service {0} has at {1}; use the files \
        of the present version, or apply these first"
    6338 MOUNT_EXCHANGED "service {0} would get other data at {1} than it has last written with {2}. Apply the file \
        that had that mount; if the project doesn't run, delete the workload first. To accept the other data, add \
        --replace-data, or --keep-data for Holdfast's data of an earlier mount"
    6339 ANONYMOUS_VOLUME "an anonymous volume"
    6340 SERVICE_STOPPED "service {0} was stopped or paused with Docker"
    6341 SERVICE_KEEPS_FAILING "{0}; it keeps failing"
    6342 SERVICE_NOT_RESTARTED "{0}; its restart policy doesn't start it again"
    6343 SERVICE_FAILS "{0} on {1}: {2}"
    6344 SERVICE_ADVICE "The other services are left alone. See `holdfast workload logs {0} {1}`."
    6345 SERVICE_RESOLVED "service {1} of {0} is no longer failing"
    6346 IMAGE_NOT_COPIED "image {0} hasn't been copied to this host yet"
    6347 IMAGE_COPY_FAILED "image {0} can't be copied from {1}"
    6348 IMAGE_NOWHERE "no running host has image {0} in the recorded version, which came from {1}; start that \
        host, or build the image again and apply the project with --pull"
    6349 OTHER_ARCHITECTURE "image {0} was built for {1}, and this host has {2}"
    6350 SHELL_VARIABLES "Docker Compose would take {0} from your shell, but Holdfast reads variables only from files, \
        so that the project doesn't depend on who applies it. Put the value into .env or a file for --env-file, or \
        unset the variable"
}
