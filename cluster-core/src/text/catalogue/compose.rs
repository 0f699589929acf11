//! Compose projects.

templates! {
    6300 INVALID_KIND "workload {0}: a Compose project is a singleton with data, and has no command, \
        variables or reload of its own"
        "工作负载 {0}：Compose 项目是带数据的单例，没有自己的命令、变量或 reload"
    6301 INVALID_PROJECT "workload {0}: a project has 1 to {1} services, and at most {2} paths and networks \
        of its host; their names are single lines"
        "工作负载 {0}：项目有 1 至 {1} 个服务，最多使用主机的 {2} 个路径和网络；它们的名称只能有一行"
    6302 WAITS_FOR_SERVICES "waits until each service runs, is healthy or has completed"
        "等待每个服务运行、健康或完成"
    6303 WAITS_FOR_SERVICE "waits for service {0}"
        "等待服务 {0}"
    6304 SERVICES_READY "each service runs, is healthy or has completed"
        "每个服务都在运行、健康或已完成"
    6305 SERVICE_RESTARTED "{0} on {1} restarts a service: {2}"
        "{1} 上的 {0} 重启一个服务：{2}"
    6306 SERVICE_EXITED "service {0} exited with code {1}"
        "服务 {0} 以代码 {1} 退出"
    6307 SERVICE_OUT_OF_MEMORY "service {0} was killed for lack of memory"
        "服务 {0} 因内存不足被终止"
    6308 SERVICE_UNHEALTHY "service {0} fails its health check"
        "服务 {0} 未通过健康检查"
    6309 SERVICE_NOT_STARTED "service {0} can't be started: {1}"
        "无法启动服务 {0}：{1}"
    6310 SERVICE_REMOVED "the container of service {0} was removed"
        "服务 {0} 的容器已被删除"
    6311 UPDATE_TOO_SLOW "the changed services weren't up within {0}: {1}"
        "变更的服务未在 {0} 内就绪：{1}"
    6312 UPDATE_UNDONE "{0}; the earlier services run again"
        "{0}；先前的服务已重新运行"
    6313 NO_PROGRAM "Docker Compose 2 or later isn't installed; install Docker's package \
        docker-compose-plugin, or docker-compose-v2 on Ubuntu, or docker-compose on Debian 13"
        "未安装 Docker Compose 2 或更高版本；请安装 Docker 的软件包 docker-compose-plugin，\
        Ubuntu 上为 docker-compose-v2，Debian 13 上为 docker-compose"
    6314 PROGRAM_FAILED "`docker compose {0}` failed: {1}"
        "`docker compose {0}` 失败：{1}"
    6315 NEEDS_DOCKER "Docker Engine doesn't run, and Compose projects can't use Podman; install and start the \
        package docker.io or docker-ce"
        "Docker Engine 未运行，而 Compose 项目不能使用 Podman；请安装并启动软件包 docker.io 或 docker-ce"
    6316 IMAGE_NOT_HERE "image {0} isn't on this host in the recorded version, and no registry has it; copy \
        it with `docker save {0} | ssh HOST docker load`"
        "此主机没有镜像 {0} 的已记录版本，仓库中也没有；请用 `docker save {0} | ssh HOST docker load` 复制"
    6317 HOST_PATH_MISSING "{0} doesn't exist, and doesn't move with the project; provide it on each host"
        "{0} 不存在，且不会随项目迁移；请在每台主机上提供"
    6318 NETWORK_MISSING "the external network {0} doesn't exist; run `docker network create {0}` on each \
        host"
        "外部网络 {0} 不存在；请在每台主机上运行 `docker network create {0}`"
    6319 DATA_ELSEWHERE "{0} is on {1}, and must be copied in there; run `holdfast workload migrate {2} --to \
        {1}`"
        "{0} 位于 {1}，必须在那里复制进来；请运行 `holdfast workload migrate {2} --to {1}`"
    6320 SOURCE_MISSING "{0} had files when the project was applied, but is gone; restore it, roll back to a \
        version without it, or delete the workload and apply it again"
        "应用项目时 {0} 中有文件，但现在已不存在；请恢复它，回滚到不含它的版本，或删除工作负载后重新应用"
    6321 TARGET_FILLED "{0} can't be copied in, because {1} already has files; merge them by hand, and \
        rename {0}"
        "无法复制 {0}，因为 {1} 中已有文件；请手动合并，并重命名 {0}"
    6322 ORIGINAL_RUNS "the project {0} also runs without Holdfast, with other data; to continue with \
        Holdfast's data, run `docker compose -p {0} stop`"
        "项目 {0} 也在 Holdfast 之外以其他数据运行；要继续使用 Holdfast 的数据，请运行 `docker compose -p {0} stop`"
    6323 GIVEN_BACK "its data was given back to Docker on {0}, where `docker compose up -d` starts it. To \
        adopt the project again, run `holdfast workload delete {1}`, and apply it on {0}; --keep-data \
        continues with the data from before it was given back"
        "它的数据已在 {0} 上交还给 Docker，可在那里用 `docker compose up -d` 启动。要再次接管项目，\
        请运行 `holdfast workload delete {1}`，然后在 {0} 上应用；--keep-data 会继续使用交还之前的数据"
    6324 UNREADABLE "{0} can't be read: {1}"
        "无法读取 {0}：{1}"
    6325 ENGINE_REQUEST_FAILED "a request to the engine failed: {0}"
        "对引擎的请求失败：{0}"
    6326 ENGINE_GONE "its containers have exited, and the engine doesn't answer: {0}"
        "它的容器已退出，且引擎没有响应：{0}"
    6327 COMMAND_RUN "{0} was run in {1}"
        "在 {1} 中运行了 {0}"
    6328 ADOPTION_FAILED "the adoption failed, and the original containers were started again: {0}; apply a \
        corrected project, or delete the workload and apply it again with --replace-data"
        "接管失败，原容器已重新启动：{0}；请应用修正后的项目，或删除工作负载后用 --replace-data 重新应用"
    6329 OTHER_IMAGE "{0} is another image on this host than the one that has written the data; run \
        `docker tag {1} {0}`"
        "此主机上的 {0} 不是写入数据的那个镜像；请运行 `docker tag {1} {0}`"
    6330 NO_CONTAINER "{0} has no running container; see `holdfast workload show {1}`"
        "{0} 没有运行中的容器；请查看 `holdfast workload show {1}`"
    6331 UNKNOWN_SERVICE "{0} has the services {1}; name one of them after the workload"
        "{0} 有以下服务：{1}；请在工作负载名称后指定其中之一"
    6332 NO_CONTAINERS "{0} runs no containers, so this works only for the drivers docker and compose"
        "{0} 不运行容器，而此操作仅适用于 docker 和 compose 驱动"
    6333 NO_SERVICES "{0} is no Compose project, so it has no services"
        "{0} 不是 Compose 项目，因此没有服务"
    6334 PATH_IN_USE "the container {0} runs, and may write {1}; stop it first"
        "容器 {0} 正在运行，并可能写入 {1}；请先停止它"
    6335 SOURCE_RENAMED "{0} is outdated, because it was copied in before under another name. Give it that name again; \
        or, to continue with its older files, delete the workload and apply it with --replace-data"
        "{0} 已过时，因为它之前曾以另一个名称被复制进来。请恢复那个名称；或者，若要使用其中较旧的文件，\
        请删除该工作负载并使用 --replace-data 重新应用"
    6336 ROLLBACK_ABANDONS_DATA "that version gives service {0} other data at {1}, without what the service \
        has written since. To accept that, apply the earlier Compose file, which names the choices"
        "该版本会在 {1} 给服务 {0} 提供其他数据，不含该服务此后写入的内容。若要接受，请应用较早的 Compose 文件，\
        它会列出各种选择"
    6337 NO_DESTINATION "these files have no place for the data that service {0} has at {1}; use the files \
        of the present version, or apply these first"
        "这些文件中没有位置存放服务 {0} 在 {1} 的数据；请使用当前版本的文件，或先应用这些文件"
    6338 MOUNT_EXCHANGED "service {0} would get other data at {1} than it has last written with {2}. Apply the file \
        that had that mount; if the project doesn't run, delete the workload first. To accept the other data, add \
        --replace-data, or --keep-data for Holdfast's data of an earlier mount"
        "服务 {0} 在 {1} 得到的将不是它最后通过 {2} 写入的数据。请应用带有该挂载的文件；如果项目未在运行，\
        请先删除工作负载。若要接受其他数据，请添加 --replace-data，\
        或用 --keep-data 使用 Holdfast 为先前挂载保存的数据"
    6339 ANONYMOUS_VOLUME "an anonymous volume" "匿名卷"
    6340 SERVICE_STOPPED "service {0} was stopped or paused with Docker"
        "服务 {0} 已通过 Docker 停止或暂停"
    6341 SERVICE_KEEPS_FAILING "{0}; it keeps failing"
        "{0}；它反复失败"
    6342 SERVICE_NOT_RESTARTED "{0}; its restart policy doesn't start it again"
        "{0}；按其重启策略不会再次启动"
    6343 SERVICE_FAILS "{0} on {1}: {2}" "{1} 上的 {0}：{2}"
    6344 SERVICE_ADVICE "The other services are left alone. See `holdfast workload logs {0} {1}`."
        "其他服务不会被改动。请查看 `holdfast workload logs {0} {1}`。"
    6345 SERVICE_RESOLVED "service {1} of {0} is no longer failing"
        "{0} 的服务 {1} 不再失败"
    6346 IMAGE_NOT_COPIED "image {0} hasn't been copied to this host yet"
        "镜像 {0} 尚未复制到此主机"
    6347 IMAGE_COPY_FAILED "image {0} can't be copied from {1}"
        "镜像 {0} 无法复制，来源 {1}"
    6348 IMAGE_NOWHERE "no running host has image {0} in the recorded version, which came from {1}; start that \
        host, or build the image again and apply the project with --pull"
        "没有运行中的主机拥有镜像 {0} 的已记录版本（来自 {1}）；请启动该主机，或重新构建镜像并用 --pull 应用项目"
    6349 OTHER_ARCHITECTURE "image {0} was built for {1}, and this host has {2}"
        "镜像 {0} 是为 {1} 构建的，而此主机是 {2}"
    6350 SHELL_VARIABLES "Docker Compose would take {0} from your shell, but Holdfast reads variables only from files, \
        so that the project doesn't depend on who applies it. Put the value into .env or a file for --env-file, or \
        unset the variable"
        "Docker Compose 会从你的 shell 读取 {0}，但 Holdfast 只从文件读取变量，以免项目取决于由谁应用。\
        请把该值写入 .env 或 --env-file 指定的文件，或取消设置该变量"
}
