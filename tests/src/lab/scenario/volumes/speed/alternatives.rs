//! The storage that a volume is compared with: ext4 on a bare loop device, and GlusterFS.

use super::shell;
use crate::lab::{
    Lab, LabError,
    background::BackgroundProgram,
    command::{enter, tool},
    network::address,
    scenario::SETTLES,
    wait::wait_until,
};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// A mounted file system. Dropping it unmounts it, and then stops the programs that serve it.
pub struct Mounted {
    pub path: PathBuf,
    programs: Vec<BackgroundProgram>,
}

impl Mounted {
    fn prepare(lab: &Lab, name: &str) -> Result<Self, LabError> {
        let path = lab.directory().join(name);
        fs::create_dir(&path).map_err(LabError::io("make a mount point"))?;
        Ok(Self { path, programs: Vec::new() })
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _never_mounted = tool(&["umount", "--lazy", &self.path.to_string_lossy()], None);
    }
}

/// It has direct I/O, as the loop device of a volume does.
pub fn bare_loop_device(lab: &Lab, name: &str) -> Result<Mounted, LabError> {
    let mounted = Mounted::prepare(lab, name)?;
    let script = format!(
        "set -e
        fallocate --length 2G {name}.img
        mkfs.ext4 -q -E nodiscard {name}.img
        mount -o loop,noinit_itable {name}.img {name}
        losetup --direct-io=on $(findmnt --noheadings --output SOURCE {name})"
    );
    shell(lab.directory(), &script)?;
    Ok(mounted)
}

/// Two replicas on the first two hosts, with the settings that GlusterFS has for databases. The first host mounts them.
pub fn glusterfs(lab: &mut Lab) -> Result<Mounted, LabError> {
    let mut mounted = Mounted::prepare(lab, "gluster")?;
    let directory = lab.directory().to_owned();
    for host in 0..2 {
        mounted.programs.push(start_glusterd(&directory, &lab.net().namespace(host), host)?);
    }
    let bricks = [0, 1].map(|host| format!("{}:{}/brick-{host}", address(host), directory.display()));
    for order in [
        format!("peer probe {}", address(1)),
        format!("volume create speed replica 2 {} force", bricks.join(" ")),
        "volume set speed group db-workload".to_owned(),
        "volume start speed".to_owned(),
    ] {
        // The servers need a moment after their start, and after they have met.
        let script = format!("gluster --mode=script --glusterd-sock=glusterd-0 --log-file=/dev/null {order}");
        wait_until(&order, SETTLES, || shell(&directory, &script).map_err(|error| error.to_string()))?;
    }
    let mut client = Command::new("glusterfs");
    client.args(["--no-daemon", "--log-file=/dev/null", "--volfile-id=speed", "--volfile-server"]);
    client.arg(address(0)).arg(&mounted.path);
    enter(&mut client, &lab.net().namespace(0))?;
    mounted.programs.push(BackgroundProgram::start(client)?);
    wait_until("the mount of GlusterFS", SETTLES, || {
        shell(&directory, "mountpoint gluster").map_err(|error| error.to_string())
    })?;
    Ok(mounted)
}

/// The server keeps its state in memory, and all its processes are killed with it.
fn start_glusterd(directory: &Path, namespace: &Path, host: usize) -> Result<BackgroundProgram, LabError> {
    let script = format!(
        "set -e
        hostname gluster-{host}
        mount -t tmpfs state /run
        mount -t tmpfs state /var/log
        mkdir /var/log/glusterfs /run/glusterd
        cp -r /var/lib/glusterd/groups /run/glusterd
        mount --bind /run/glusterd /var/lib/glusterd
        exec glusterd --no-daemon --xlator-option=management.glusterd-sockfile=$PWD/glusterd-{host}"
    );
    let mut server = Command::new("unshare");
    server.args(["--mount-proc", "--uts", "--pid", "--kill-child", "sh", "-c", &script]);
    server.current_dir(directory);
    enter(&mut server, namespace)?;
    BackgroundProgram::start(server)
}
