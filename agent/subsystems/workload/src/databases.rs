//! The agent's connections to the servers of databases on this host: it sends each its orders, and receives its reports.

use crate::{archive_access, backups};
use cluster_core::{
    database::duty::Orders,
    ids::InstanceId,
    ledger::{DatabaseSpec, ServerReport, ServerSpec, ServerState},
    text::catalogue::checks,
};
use holdfast_backup::Settings;
use holdfast_common::private::secret_directory;
use holdfast_database::protocol::{Certificate, DOWNLOAD, Message, RepositoryAccess};
use holdfast_guard::{
    client_files::{ClientFiles, Readiness, Status},
    guard::read_secret,
};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{UnixStream, unix::OwnedWriteHalf},
    sync::{mpsc, watch},
    task::JoinHandle,
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;

const CONNECT_AGAIN: Duration = Duration::from_millis(20);
/// So that a password can be changed in its file.
const PASSWORDS_EVERY: Duration = Duration::from_secs(10);
/// A file on a disk that hangs must not delay a change of the role.
const PASSWORDS_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct ServerNews {
    pub instance: InstanceId,
    pub report: ServerReport,
}

/// A snapshot that the agent fetches for a server.
pub struct Download {
    pub order: u64,
    pub snapshot: Option<String>,
    pub settings: Settings,
}

/// What the server is to get next.
#[derive(Clone, Default)]
struct Latest {
    orders: Option<Orders>,
    certificate: Option<Certificate>,
    /// The order of the restore that is wanted now, and how its download has ended.
    download: Option<(u64, Result<(), String>)>,
}

/// The part of a message that comes from files.
#[derive(Clone, Default)]
struct Secrets {
    passwords: BTreeMap<String, Result<String, String>>,
    archive: Option<RepositoryAccess>,
    origin: Option<RepositoryAccess>,
}

impl Secrets {
    fn read(spec: &DatabaseSpec) -> Self {
        Self {
            passwords: spec
                .users
                .iter()
                .map(|(user, secret)| (user.clone(), read_secret(secret).map_err(String::from)))
                .collect(),
            archive: spec
                .archive
                .as_ref()
                .map(|archive| RepositoryAccess::read(&archive.to, archive.password.as_ref())),
            origin: spec
                .origin
                .as_ref()
                .map(|origin| RepositoryAccess::read(&origin.to, origin.password.as_ref())),
        }
    }
}

struct Link {
    latest: watch::Sender<Latest>,
    download: Option<(u64, AbortOnDropHandle<()>)>,
    _task: AbortOnDropHandle<()>,
}

pub struct Databases {
    exe: PathBuf,
    links: BTreeMap<InstanceId, Link>,
    news: mpsc::Sender<ServerNews>,
    /// By the name of the database.
    certificates: watch::Receiver<BTreeMap<String, Certificate>>,
}

impl Databases {
    #[must_use]
    pub const fn new(
        exe: PathBuf,
        news: mpsc::Sender<ServerNews>,
        certificates: watch::Receiver<BTreeMap<String, Certificate>>,
    ) -> Self {
        Self { exe, links: BTreeMap::new(), news, certificates }
    }

    pub fn order(&mut self, instance: InstanceId, name: &str, orders: Orders, download: Option<Download>) {
        let link = self.links.entry(instance).or_insert_with(|| {
            let (latest, to_send) = watch::channel(Latest::default());
            let task = tokio::spawn(keep_connected(instance, name.to_owned(), to_send, self.news.clone()));
            Link { latest, download: None, _task: AbortOnDropHandle::new(task) }
        });
        let (orders, certificate) = (Some(orders), self.certificates.borrow().get(name).cloned());
        link.latest.send_if_modified(|known| {
            let is_new = known.orders != orders || known.certificate != certificate;
            known.orders = orders;
            known.certificate = certificate;
            is_new
        });
        if link.download.as_ref().map(|(order, _)| *order) != download.as_ref().map(|download| download.order)
        {
            let start = |download: Download| {
                (
                    download.order,
                    AbortOnDropHandle::new(tokio::spawn(fetch(
                        self.exe.clone(),
                        download,
                        link.latest.clone(),
                    ))),
                )
            };
            link.latest.send_modify(|known| known.download = None);
            link.download = download.map(start);
        }
    }

    pub fn retain(&mut self, exists: impl Fn(InstanceId) -> bool) {
        self.links.retain(|instance, _| exists(*instance));
    }
}

async fn fetch(exe: PathBuf, download: Download, latest: watch::Sender<Latest>) {
    let Download { order, snapshot, mut settings } = download;
    let dir = Path::new(&settings.path).with_file_name(DOWNLOAD);
    settings.path = dir.display().to_string();
    // What an earlier order has left would be taken for this snapshot.
    let _absent = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(dir)).await;
    let ended = backups::restore(&exe, &settings, snapshot.as_deref()).await;
    latest.send_modify(|known| known.download = Some((order, ended.map_err(String::from))));
}

async fn keep_connected(
    instance: InstanceId,
    name: String,
    mut orders: watch::Receiver<Latest>,
    news: mpsc::Sender<ServerNews>,
) {
    let files = ClientFiles::of(instance);
    loop {
        if let Ok(server) = UnixStream::connect(files.socket()).await {
            let (reports, writer) = server.into_split();
            let receive = async {
                let mut lines = BufReader::new(reports).lines();
                while let Some(line) = lines.next_line().await? {
                    let report: ServerReport = serde_json::from_str(&line)?;
                    note_readiness(&files, &report);
                    let _stopping = news.send(ServerNews { instance, report }).await;
                }
                io::Result::Ok(())
            };
            let ended = tokio::select! {
                biased;
                ended = receive => ended,
                ended = send(writer, &name, &mut orders) => ended,
            };
            tracing::debug!(%instance, ?ended, "the connection to a database's server has ended");
        }
        tokio::time::sleep(CONNECT_AGAIN).await;
    }
}

/// A server is ready from its first time as the primary, or as a standby that has caught up. What goes wrong later is no
/// reason to restart it.
fn note_readiness(files: &ClientFiles, report: &ServerReport) {
    if matches!(report.state, ServerState::Leads { .. } | ServerState::Follows { streams: true, .. })
        && files.status().is_none()
    {
        let status = Status {
            readiness: Readiness::Ready,
            output: checks::SERVER_HAS_ROLE.text(),
            stop_timeout_ms: None,
        };
        if let Err(error) = files.write_status(&status) {
            tracing::warn!(%error, "can't note that a database's server is ready");
        }
    }
}

async fn send(
    mut server: OwnedWriteHalf,
    name: &str,
    orders: &mut watch::Receiver<Latest>,
) -> io::Result<()> {
    let (mut sent, mut secrets) = (None::<Message<ServerSpec>>, Secrets::default());
    let (mut reading, mut creating) = (None, None::<JoinHandle<()>>);
    loop {
        let Latest { orders: newest, certificate, download } = orders.borrow_and_update().clone();
        if let Some(mut orders) = newest {
            if let Some(dir) = archive_access::missing_directory(name, &orders)
                .filter(|_| creating.as_ref().is_none_or(JoinHandle::is_finished))
            {
                creating = Some(tokio::task::spawn_blocking(move || archive_access::create(&dir)));
            }
            if let ServerSpec::Postgresql(spec) = &mut orders.spec {
                // The server reads a secret of the cluster from its file.
                let of_backup = spec.backup.iter_mut().filter_map(|backup| backup.password.as_mut());
                for secret in spec.users.values_mut().chain(of_backup) {
                    *secret = secret_directory::resolved(secret);
                }
                let spec = spec.clone();
                let task =
                    reading.get_or_insert_with(|| tokio::task::spawn_blocking(move || Secrets::read(&spec)));
                if let Ok(read) = tokio::time::timeout(PASSWORDS_WITHIN, task).await {
                    reading = None;
                    secrets = read.unwrap_or(secrets);
                }
            }
            let Secrets { passwords, archive, origin } = secrets.clone();
            let message = Message { orders, passwords, download, certificate, archive, origin };
            if sent.as_ref() != Some(&message) {
                server.write_all(&[serde_json::to_vec(&message)?, vec![b'\n']].concat()).await?;
                sent = Some(message);
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout_at(Instant::now() + PASSWORDS_EVERY, orders.changed()).await
        {
            return Ok(());
        }
    }
}
