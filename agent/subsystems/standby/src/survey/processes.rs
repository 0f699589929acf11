//! What the processes of a control group have open, according to /proc.

use holdfast_common::netlink::tcp_sockets::{self, Listener};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::SocketAddr,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// From here on, the kernel chooses ports for programs that accept any.
const EPHEMERAL_FROM: u16 = 32_768;
/// The flags of a Unix socket that accepts connections.
const LISTENING: &str = "00010000";

pub struct Host {
    /// The directory of each process, with its control groups.
    processes: Vec<(PathBuf, Vec<PathBuf>)>,
    tcp: Vec<Listener>,
    udp: Vec<Listener>,
    /// By their inodes.
    unix: BTreeMap<u32, PathBuf>,
}

#[derive(Debug, Default)]
pub struct Usage {
    pub processes: usize,
    /// A unit may start them through a shell.
    pub programs: BTreeSet<PathBuf>,
    /// Without root.
    pub users: BTreeSet<u32>,
    pub written: BTreeSet<PathBuf>,
    pub working_directories: BTreeSet<PathBuf>,
    /// Libraries that aren't directly in a directory of libraries, such as extensions of PHP.
    pub modules: BTreeSet<PathBuf>,
    pub tcp: BTreeSet<SocketAddr>,
    pub udp: BTreeSet<SocketAddr>,
    pub sockets: BTreeSet<PathBuf>,
}

impl Usage {
    pub fn listens(&self) -> bool {
        !(self.tcp.is_empty() && self.sockets.is_empty())
    }
}

impl Host {
    pub fn read() -> io::Result<Self> {
        let mut processes = Vec::new();
        for entry in fs::read_dir("/proc")? {
            let process = entry?.path();
            if let Ok(table) = fs::read_to_string(process.join("cgroup")) {
                let groups = table.lines().filter_map(|line| line.splitn(3, ':').nth(2));
                processes.push((process, groups.map(PathBuf::from).collect()));
            }
        }
        Ok(Self {
            processes,
            tcp: tcp_sockets::listeners()?,
            udp: tcp_sockets::udp_listeners().unwrap_or_default(),
            unix: unix_listeners(&String::from_utf8_lossy(&fs::read("/proc/net/unix")?)),
        })
    }

    /// Processes that exit meanwhile are left out.
    pub fn usage_of(&self, control_group: &str) -> Usage {
        let mut usage = Usage::default();
        let mut inodes = BTreeSet::new();
        for (process, groups) in &self.processes {
            if !groups.iter().any(|group| group.starts_with(control_group)) {
                continue;
            }
            usage.processes += 1;
            usage.users.extend(user_of(process).filter(|user| *user != 0));
            let on_host = paths_on_host(process);
            usage.programs.extend(fs::read_link(process.join("exe")).map(&on_host));
            usage.working_directories.extend(fs::read_link(process.join("cwd")).map(&on_host));
            let maps = fs::read_to_string(process.join("maps")).unwrap_or_default();
            usage.modules.extend(modules_in(&maps).into_iter().map(&on_host));
            for descriptor in fs::read_dir(process.join("fd")).into_iter().flatten().flatten() {
                let Ok(target) = fs::read_link(descriptor.path()) else { continue };
                inodes.extend(socket_inode(&target));
                let writes = descriptor.metadata().is_ok_and(|link| link.mode() & 0o200 != 0);
                let target = on_host(target);
                if writes && target.is_absolute() && target.is_file() {
                    usage.written.insert(target);
                }
            }
        }
        let own = |all: &[Listener]| -> BTreeSet<SocketAddr> {
            all.iter().filter(|socket| inodes.contains(&socket.inode)).map(|socket| socket.address).collect()
        };
        usage.tcp = own(&self.tcp);
        usage.udp = own(&self.udp);
        usage.udp.retain(|address| address.port() < EPHEMERAL_FROM);
        usage.sockets = inodes.iter().filter_map(|inode| self.unix.get(inode)).cloned().collect();
        usage
    }
}

/// If the host itself runs in a chroot, the paths of a process in another mount namespace begin with that directory.
fn paths_on_host(process: &Path) -> impl Fn(PathBuf) -> PathBuf {
    let identity = |path: &Path| fs::metadata(path).ok().map(|about| (about.dev(), about.ino()));
    let root = process.join("root");
    let prefix = fs::read_link(&root).ok().filter(|_| identity(&root) == identity(Path::new("/")));
    move |path| match prefix.as_ref().and_then(|prefix| path.strip_prefix(prefix).ok()) {
        Some(rest) => Path::new("/").join(rest),
        None => path,
    }
}

/// The owner of the directory would be root for a process that has changed its user.
fn user_of(process: &Path) -> Option<u32> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("Uid:"))?.split_whitespace().nth(1)?.parse().ok()
}

fn socket_inode(target: &Path) -> Option<u32> {
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

fn unix_listeners(table: &str) -> BTreeMap<u32, PathBuf> {
    let listener = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, LISTENING, _, _, inode, path] if path.starts_with('/') => {
            Some((inode.parse().ok()?, holdfast_common::mounts::resolve(Path::new(path))))
        }
        _ => None,
    };
    table.lines().filter_map(listener).collect()
}

pub fn modules_in(maps: &str) -> BTreeSet<PathBuf> {
    let is_module = |path: &&Path| {
        let directory = path.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
        path.extension().is_some_and(|extension| extension == "so")
            && !(directory.starts_with("lib") || directory.contains("-linux-") || directory == "gconv")
    };
    let paths = maps.lines().filter_map(|line| line.split_whitespace().nth(5)).map(Path::new);
    paths.filter(is_module).map(Path::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, os::unix::net::UnixListener};

    #[test]
    fn the_files_and_sockets_of_a_process_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let [written, read, socket] =
            ["written", "read", "socket"].map(|name| directory.path().canonicalize().unwrap().join(name));
        fs::write(&read, "").unwrap();
        let _open = (fs::File::create(&written).unwrap(), fs::File::open(&read).unwrap());
        let (tcp, _unix) = (TcpListener::bind("127.0.0.1:0").unwrap(), UnixListener::bind(&socket).unwrap());
        let host = Host {
            processes: vec![("/proc/self".into(), vec!["/a.service".into()])],
            ..Host::read().unwrap()
        };
        let usage = host.usage_of("/a.service");
        assert!(usage.written.contains(&written) && !usage.written.contains(&read));
        assert!(usage.tcp.contains(&tcp.local_addr().unwrap()) && usage.sockets.contains(&socket));
        assert_eq!(host.usage_of("/a").processes, 0);
    }

    #[test]
    fn extensions_are_modules_and_libraries_are_not() {
        let maps = "1-2 r--p 0 fe:00 7 /usr/lib/php/20220829/redis.so\n\
                    1-2 r--p 0 fe:00 8 /usr/lib/x86_64-linux-gnu/libz.so\n1-2 rw-p 0 00:00 0\n";
        assert_eq!(Vec::from_iter(modules_in(maps)), [Path::new("/usr/lib/php/20220829/redis.so")]);
    }
}
