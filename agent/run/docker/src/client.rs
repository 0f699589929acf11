//! The process `holdfast docker-client`: from the image to the container's end.

use crate::{
    cgroup::group_of,
    container::{self, LABEL},
    engine::{connect, find_socket},
    error::{Error, RemoveError, has_status, reason},
    follow::{self, ENGINE_AWAY_MAX, End, RETRY_AFTER, STOP_MARGIN},
    health,
    image::{self, Defaults},
    names::{self, NameService},
    output::{Output, say, say_reason},
    project,
    settings::{self, Settings},
};
use bollard::{
    Docker,
    errors::Error as EngineError,
    models::ContainerCreateBody,
    query_parameters::{CreateContainerOptions, ListContainersOptions, RemoveContainerOptions},
};
use cluster_core::text::{Text, ToText, catalogue::starts};
use holdfast_guard::client_files::StatusWriter;
use std::{env, future::pending, io::stdout, path::PathBuf, process::ExitCode, time::Duration};
use tokio::{
    select,
    signal::unix::{Signal, SignalKind, signal},
    time::{Instant, sleep, timeout},
};

/// The exit code if the container couldn't run or its end is unknown, as that of `docker run`.
pub const NOT_RUN: u8 = 125;
/// The exit code after SIGTERM before the container ran.
pub const TERMINATED: u8 = 128 + 15;
/// How long removing a container may take, with further attempts.
const REMOVE_WITHIN: Duration = Duration::from_secs(10);

/// Runs the container of the settings in `HOLDFAST_DRIVER`, and exits with its exit code.
pub fn run() -> ExitCode {
    process(async |settings: &Settings, docker, terminate| {
        let begin = async {
            image::provide(docker, settings).await?;
            let image = image::defaults(&socket(settings), settings).await?;
            start(docker, settings, &image).await.map(|started| (image, started))
        };
        // The guard ends a container that the engine starts just now, and the agent removes it.
        let (image, (id, _names)) = select! {
            _ = terminate.recv() => return Ok(TERMINATED),
            begun = begin => begun?,
        };
        Ok(follow(docker, settings, &image, &id, terminate).await)
    })
}

/// Only downloads the image, so that the start is quick.
pub fn prepare() -> ExitCode {
    process(async |settings: &Settings, docker, terminate| {
        let provide = async {
            if settings.project_images.is_empty() {
                return image::provide(docker, settings).await;
            }
            for pinned in &settings.project_images {
                project::images::provide(docker, settings, pinned).await?;
            }
            Ok(())
        };
        select! {
            _ = terminate.recv() => Ok(TERMINATED),
            provided = provide => provided.map(|()| 0),
        }
    })
}

/// The frame of each client process. `S` is what the agent has put into the environment.
pub fn process<S: AsRef<Settings> + serde::de::DeserializeOwned>(
    work: impl AsyncFnOnce(&S, &Docker, &mut Signal) -> Result<u8, Error>,
) -> ExitCode {
    let code = settings::from_environment().and_then(|all: S| {
        let settings = all.as_ref();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(async {
            let mut terminate = signal(SignalKind::terminate())?;
            let docker = select! {
                _ = terminate.recv() => return Ok(TERMINATED),
                docker = await_engine(settings) => docker?,
            };
            work(&all, &docker, &mut terminate).await
        });
        // A copy that is under way mustn't delay the exit.
        runtime.shutdown_background();
        Ok(result.unwrap_or_else(|error| {
            say_reason(settings, &error.to_text());
            NOT_RUN
        }))
    });
    code.unwrap_or_else(|error| {
        say(&error.to_string());
        NOT_RUN
    })
    .into()
}

pub fn socket(settings: &Settings) -> PathBuf {
    settings.socket.clone().unwrap_or_else(find_socket)
}

/// Connects to the engine, which may just be restarting.
async fn await_engine(settings: &Settings) -> Result<Docker, Error> {
    let socket = socket(settings);
    let give_up = Instant::now() + ENGINE_AWAY_MAX;
    loop {
        match connect(&socket).await {
            Ok(docker) => return Ok(docker),
            Err(why) if Instant::now() >= give_up => return Err(Error::Engine(why)),
            Err(_) => sleep(RETRY_AFTER).await,
        }
    }
}

/// Creates and starts the container. Returns its id, and what answers its questions for names.
async fn start(
    docker: &Docker,
    settings: &Settings,
    image: &Defaults,
) -> Result<(String, Option<NameService>), Error> {
    let name = &settings.name;
    let body = container::body(settings, image, |name| env::var_os(name))?;
    remove_leftover(docker, name).await?;
    let mut names = NameService::plan(docker, settings).await;
    let mut with_names = body.clone();
    with_names.host_config.get_or_insert_default().dns =
        names.as_ref().map(|_| vec![names::SERVER.to_string()]);
    let mut id = create(docker, name, with_names).await?;
    if names.is_some() && !NameService::suits(docker, &id).await {
        remove(docker, settings, &id).await;
        (names, id) = (None, create(docker, name, body).await?);
    }
    let start = docker.start_container(&id, None);
    let started = match &mut names {
        Some(names) => names.open_during(&id, start).await,
        None => start.await,
    };
    if let Err(e) = started {
        remove(docker, settings, &id).await;
        return Err(Error::container("start", name, &e));
    }
    Ok((id, names))
}

/// Returns the container's id.
async fn create(docker: &Docker, name: &str, body: ContainerCreateBody) -> Result<String, Error> {
    let options = CreateContainerOptions { name: Some(name.to_owned()), ..CreateContainerOptions::default() };
    let created = docker.create_container(Some(options), body).await;
    let created = created.map_err(|e| match e {
        EngineError::DockerResponseServerError { message, .. } if message.contains("already in use") => {
            Error::NameTaken(name.to_owned())
        }
        _ => Error::container("create", name, &e),
    })?;
    for warning in &created.warnings {
        say(&format!("the engine warns: {}", crate::text::clean(warning)));
    }
    Ok(created.id)
}

/// Removes the container of an earlier run, whose process was killed.
async fn remove_leftover(docker: &Docker, name: &str) -> Result<(), Error> {
    let exact = format!("^/?{}$", name.replace('.', "[.]"));
    let filters = [("name".to_owned(), vec![exact]), ("label".to_owned(), vec![LABEL.to_owned()])];
    let options = ListContainersOptions { all: true, filters: Some(filters.into()), ..Default::default() };
    match docker.list_containers(Some(options)).await {
        Ok(found) if found.is_empty() => return Ok(()),
        // Podman has a state `stopped` that Docker's API doesn't know. An empty list has no states.
        Ok(_) | Err(EngineError::JsonDataError { .. }) => {}
        Err(e) => return Err(Error::container("look for", name, &e)),
    }
    delete(docker, name).await.map_err(|why| Error::Container {
        action: "remove the leftover",
        name: name.to_owned(),
        why: why.to_text(),
    })
}

/// Follows the running container to its end, and removes it. Returns the exit code for this process.
async fn follow(
    docker: &Docker,
    settings: &Settings,
    image: &Defaults,
    id: &str,
    terminate: &mut Signal,
) -> u8 {
    let group = settings.cgroup_parent.as_deref().and_then(group_of);
    let mut output = Output::new(stdout());
    let usual_ms = image.stop_timeout_ms.unwrap_or(settings.stop_timeout_ms);
    let stop = async {
        let writer = StatusWriter::new(settings.files.clone());
        let report_health = health::follow(docker, id, settings.ignore_healthcheck, usual_ms, writer);
        select! {
            _ = terminate.recv() => {}
            () = report_health => {}
        }
        let stop = settings.stop();
        let limit = Duration::from_millis(stop.timeout_ms.unwrap_or(usual_ms));
        let ask = async {
            follow::stop(docker, id, stop.signal, limit).await;
            pending::<()>().await;
        };
        let _late = timeout(limit + STOP_MARGIN, ask).await;
    };
    let end = select! {
        end = follow::end(docker, id, group.as_ref()) => end,
        () = output.follow(docker, id) => unreachable!("it goes on until it is dropped"),
        () = stop => End::Unknown(starts::CONTAINER_NOT_STOPPED.text()),
    };
    // Without an answering engine there is neither output nor a removal. The next start removes the container.
    if matches!(end, End::Exited { .. }) {
        output.finish(docker, id).await;
        remove(docker, settings, id).await;
    }
    exit_code(end, settings)
}

fn exit_code(end: End, settings: &Settings) -> u8 {
    let name = &settings.name;
    match end {
        End::Exited { code, out_of_memory, error } => {
            if out_of_memory {
                say_reason(settings, &starts::CONTAINER_MEMORY_KILL.with(&[&name, &memory_limit(settings)]));
            }
            if let Some(error) = error {
                say_reason(settings, &starts::CONTAINER_NOT_RUN.with(&[&name, &error]));
            }
            code
        }
        End::Unknown(why) => {
            say_reason(settings, &starts::CONTAINER_EXIT_UNKNOWN.with(&[&name, &why]));
            NOT_RUN
        }
    }
}

fn memory_limit(settings: &Settings) -> Text {
    match settings.resources.memory_bytes {
        0 => starts::HOST_OUT_OF_MEMORY.text(),
        bytes => starts::CONTAINER_MEMORY_LIMIT.with(&[&(bytes >> 20)]),
    }
}

/// Removes the container. If that fails, it is a leftover for the next run. The agent removes its control group.
async fn remove(docker: &Docker, settings: &Settings, id: &str) {
    if let Err(why) = delete(docker, id).await {
        say(&format!("cannot remove container {}: {why}; the next start will", settings.name));
    }
}

pub async fn delete(docker: &Docker, id: &str) -> Result<(), RemoveError> {
    let options = RemoveContainerOptions { force: true, v: true, link: false };
    let give_up = Instant::now() + REMOVE_WITHIN;
    loop {
        let removed = timeout(REMOVE_WITHIN, docker.remove_container(id, Some(options.clone()))).await;
        let why = match removed {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(e)) if has_status(&e, 404) => return Ok(()),
            // 409: another removal is in progress.
            Ok(Err(e)) => RemoveError::Request(reason(&e)),
            Err(_) => RemoveError::TimedOut,
        };
        if Instant::now() >= give_up {
            return Err(why);
        }
        sleep(RETRY_AFTER).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Resources;

    #[test]
    fn names_the_memory_limit() {
        let limited = Resources { memory_bytes: 64 << 20, ..Resources::default() };
        let settings = Settings { resources: limited, ..Settings::default() };
        assert!(memory_limit(&settings).contains("limit of 64 MiB"));
        assert!(memory_limit(&Settings::default()).contains("the host"));
    }
}
