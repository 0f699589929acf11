//! The server's side of its I/O process. No method waits for that process.

use super::{
    contacts::{self, Peers},
    job::Job,
    memory_limit::LimitWatch,
};
use crate::{
    IO_COMMAND,
    control::{Command, IoReport, Startup},
    error::{Context as _, Error, if_exists},
    filesystem::mount::FuseMount,
    image::{self, Image, Label},
    say,
    settings::{RunDirectory, Settings, own_program},
};
use cluster_core::{
    ids::NodeId,
    volume::{
        Content, Order, Status,
        role::{OpenImage, Stream},
    },
};
use holdfast_common::kernel::checked;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::{
        fd::AsRawFd as _,
        unix::{
            fs::{MetadataExt as _, OpenOptionsExt as _},
            net::UnixListener,
            process::CommandExt as _,
        },
    },
    path::Path,
    process::{Child, ChildStdin, Stdio},
    sync::{
        Arc,
        mpsc::{self, Receiver, Sender, TryRecvError},
    },
    thread,
    time::{Duration, Instant},
};

const DISK_STALLS_AFTER: Duration = Duration::from_secs(5);
/// An I/O process that was told to exit is killed after this time.
const EXITS_WITHIN: Duration = Duration::from_secs(1);

/// Dropping it makes the process exit, which fails all further I/O of the volume.
pub struct IoProcess {
    /// With the newest header that was reported.
    pub label: Label,
    pub report: IoReport,
    /// The file that it serves.
    pub blocks: Arc<File>,
    pub growth: Job<u64>,
    image: Arc<File>,
    abort: Option<File>,
    allocated_bytes: u64,
    commands: Sender<Command>,
    reports: Receiver<IoReport>,
    heard_at: Instant,
    peers: Sender<Peers>,
    sent_peers: Option<Peers>,
    sent_order: Option<Order>,
    sent_reserves: BTreeSet<NodeId>,
    keeps_undo_log: bool,
    sent_verification: u64,
    verifies_slowly: bool,
    child: Option<Child>,
    _limit_watch: LimitWatch,
}

impl IoProcess {
    pub fn start(
        settings: &Settings,
        run: &RunDirectory,
        listener: &TcpListener,
        image: Image,
        path: &Path,
    ) -> Result<Self, Error> {
        let fuse = FuseMount::new(run)?;
        let (guards, views) = (listen(&run.io_socket())?, listen(&run.views())?);
        let image_for_views = image::open_for_reading(path)?;
        let directory = File::open(&settings.images).at("open", &settings.images)?;
        let undo_log = open_undo_log(&settings.undo_log(), &directory).inspect_err(|error| say(error)).ok();
        let mut child = spawn(&Startup {
            node: settings.node,
            path: path.to_owned(),
            image: image.file.as_raw_fd(),
            fuse: fuse.device.as_raw_fd(),
            listener: listener.as_raw_fd(),
            guards: guards.as_raw_fd(),
            views: views.as_raw_fd(),
            image_for_views: image_for_views.as_raw_fd(),
            directory: directory.as_raw_fd(),
            undo_log: undo_log.as_ref().map(File::as_raw_fd),
        })?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
        let (commands, to_write) = mpsc::channel();
        thread::spawn(move || write_commands(&to_write, input));
        let limit_watch = LimitWatch::start(commands.clone());
        let (read, reports) = mpsc::channel();
        thread::spawn(move || {
            let mut reports =
                BufReader::new(output).lines().map_while(|line| serde_json::from_str(&line.ok()?).ok());
            reports.all(|report| read.send(report).is_ok())
        });
        let (peers, changes) = mpsc::channel();
        let (certificate, contacts) = (settings.certificate.clone(), commands.clone());
        thread::spawn(move || contacts::keep_current(certificate.as_ref(), &changes, &contacts));
        Ok(Self {
            label: image.label,
            report: IoReport {
                status: Status::Pending,
                stream: Stream::Absent,
                catch_up_bytes: 0,
                behind_since: image.label.behind_since,
                capacity_bytes: image.capacity_bytes,
                waits_s: 0,
                disk_waits_s: 0,
                disk_error: None,
                verification: None,
                differing_samples: Vec::new(),
            },
            blocks: Arc::new(fuse.file),
            growth: Job::default(),
            abort: fuse.abort,
            image: Arc::new(image.file),
            allocated_bytes: image.capacity_bytes,
            commands,
            reports,
            heard_at: Instant::now(),
            peers,
            sent_peers: None,
            sent_order: None,
            sent_reserves: BTreeSet::new(),
            keeps_undo_log: false,
            sent_verification: 0,
            verifies_slowly: false,
            child: Some(child),
            _limit_watch: limit_watch,
        })
    }

    /// Takes the newest report.
    pub fn update(&mut self) -> Result<(), Error> {
        loop {
            self.report = match self.reports.try_recv() {
                Ok(report) => report,
                Err(TryRecvError::Empty) => return Ok(()),
                Err(TryRecvError::Disconnected) => return Err(Error::IoProcessExited),
            };
            self.heard_at = Instant::now();
            match self.report.status {
                Status::Holding { header, .. } | Status::Following { header, .. } => {
                    self.label.header = header
                }
                Status::Leading { generation, .. } => {
                    self.label.header.content = Content::Consistent(generation)
                }
                Status::Failed => return Err(Error::Disk(self.report.disk_error.take().unwrap_or_default())),
                Status::Pending => {}
            }
        }
    }

    pub fn has_shrunk(&self) -> bool {
        image::has_shrunk(&self.image, self.allocated_bytes)
    }

    /// Whether the path leads to another file than the open image, or to none.
    pub fn is_gone_from(&self, path: &Path) -> bool {
        let (Ok(open), Ok(named)) = (self.image.metadata(), if_exists(fs::metadata(path))) else {
            return false;
        };
        named.is_none_or(|named| named.dev() != open.dev() || named.ino() != open.ino())
    }

    pub fn image(&self) -> OpenImage {
        OpenImage {
            system: self.label.system,
            copy: self.label.copy,
            header: self.label.header,
            rank: self.label.rank(),
            status: self.report.status.clone(),
            stream: self.report.stream,
            waits_for: self.waits_for(),
        }
    }

    /// For how long the file system has been waiting for an answer.
    fn waits_for(&self) -> Duration {
        Duration::from_secs(self.report.waits_s.max(self.report.disk_waits_s)).max(self.heard_at.elapsed())
    }

    pub fn is_stalled(&self) -> bool {
        Duration::from_secs(self.report.disk_waits_s).max(self.heard_at.elapsed()) >= DISK_STALLS_AFTER
    }

    pub fn order(&mut self, order: Order) {
        if self.sent_order.replace(order) != Some(order) {
            self.send(Command::Order(order));
        }
    }

    pub fn set_reserves(&mut self, reserves: &BTreeSet<NodeId>) {
        if self.sent_reserves != *reserves {
            self.sent_reserves.clone_from(reserves);
            self.send(Command::Reserves(reserves.clone()));
        }
    }

    pub fn set_keeps_undo_log(&mut self, keeps: bool) {
        if std::mem::replace(&mut self.keeps_undo_log, keeps) != keeps {
            self.send(Command::KeepsUndoLog(keeps));
        }
    }

    pub fn set_peers(&mut self, peers: Peers) {
        if self.sent_peers.as_ref() != Some(&peers) {
            self.sent_peers = Some(peers.clone());
            let _exited = self.peers.send(peers);
        }
    }

    /// A new verification begins when the previous one is finished.
    pub fn verify(&mut self, order: u64, bytes: u64, is_slow: bool) {
        let finished =
            self.report.verification.as_ref().filter(|last| last.percent == 100).map_or(0, |last| last.order);
        if order > self.sent_verification && finished == self.sent_verification {
            self.sent_verification = order;
            self.verifies_slowly = is_slow;
            self.send(Command::Verify { order, bytes, is_slow });
        } else if self.verifies_slowly && !is_slow {
            self.verifies_slowly = false;
            self.send(Command::Hurry);
        }
    }

    pub fn grow(&mut self, path: &Path, bytes: u64) {
        if bytes <= self.allocated_bytes {
            return self.growth.setback.clear();
        }
        let (file, path) = (self.image.clone(), path.to_owned());
        if let Some(capacity_bytes) = self.growth.poll(move || image::allocate(&file, &path, bytes)) {
            self.allocated_bytes = capacity_bytes;
            self.send(Command::Grown { capacity_bytes });
        }
    }

    fn send(&self, command: Command) {
        let _noticed_by_update = self.commands.send(command);
    }
}

impl Drop for IoProcess {
    fn drop(&mut self) {
        self.send(Command::Exit);
        // A process that waits for a hanging disk can neither obey nor be killed, and the service would wait for it.
        if let Some(abort) = &mut self.abort {
            let _already_closed = abort.write_all(b"1");
        }
        let Some(mut child) = self.child.take() else { return };
        thread::spawn(move || {
            thread::sleep(EXITS_WITHIN);
            child.kill().and_then(|()| child.wait())
        });
    }
}

/// The file is empty unless the copy catches up. A copy works without it.
fn open_undo_log(path: &Path, directory: &File) -> Result<File, Error> {
    let is_new = !path.exists();
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false).mode(0o600).custom_flags(libc::O_DIRECT);
    let file = options.open(path).at("open", path)?;
    if is_new {
        directory.sync_all().at("sync", path)?;
    }
    Ok(file)
}

fn listen(socket: &Path) -> Result<UnixListener, Error> {
    if_exists(fs::remove_file(socket)).at("remove", socket)?;
    UnixListener::bind(socket).at("listen at", socket)
}

fn spawn(startup: &Startup) -> Result<Child, Error> {
    let mut command = own_program(IO_COMMAND, startup, startup.descriptors())?;
    // A server that is killed keeps its pipes open while one of its threads waits for the volume.
    // SAFETY: the call is safe between fork and exec, and gets only numbers.
    unsafe { command.pre_exec(|| checked(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL)).map(drop)) };
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().to("start the I/O process")
}

fn write_commands(commands: &Receiver<Command>, mut input: ChildStdin) -> std::io::Result<()> {
    commands
        .iter()
        .try_for_each(|command| input.write_all((serde_json::to_string(&command)? + "\n").as_bytes()))
}
