//! A database from a container image, on hosts that have no PostgreSQL.

use super::{print_story, restart_under, try_out};
use crate::lab::{
    Lab, LabError, command,
    database::{Roles, WHOLE_WITHIN, client::Client, installation, server},
    engine::Engine,
    report::{Report, Run},
    scenario::{in_empty_lab, of},
    wait::wait_until,
};
use std::{fs, process::Command, time::Duration};

/// Half the limit of a pause, which a replaced primary must not wait for.
const PAUSE_ENDS_WITHIN: Duration = Duration::from_secs(30);
/// Packs this machine's installation `$0`, with its libraries, into the archive `$1`.
const PACK: &str = "libraries=$(ldd /bin/sh $0/bin/* $0/lib/libpqwalreceiver.so | grep -o '/[^ ]* (0x' | cut -d' ' -f1 | sort -u); \
                    mkdir -p $1.d/etc; tar -chf - --exclude=bitcode --exclude='llvmjit*' --exclude=man --exclude=localtime $0 /usr/share/postgresql \
                    /usr/share/zoneinfo/UTC /usr/share/zoneinfo/Etc /usr/lib/locale/C.utf8 /bin/sh $libraries | \
                    tar -xC $1.d; tar -cf $1 -C $1.d .";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(of(3), |lab| {
        lab.install_postgresql()?;
        let engine = start_engine(lab)?;
        let store = lab.directory().join("store");
        fs::create_dir(&store).map_err(LabError::io("make a store"))?;
        for host in &mut lab.hosts {
            host.replace_directory("/usr/lib/postgresql")?;
            host.set_variable("DOCKER_HOST", &format!("unix://{}", engine.socket().display()));
        }
        lab.found()?;
        lab.apply_database(&format!(
            "image = \"lab/postgres:1\"\nbackup = {{ to = {store:?}, password = 'none' }}"
        ))?;
        let mut story = || {
            let client = lab.open_database()?;
            lab.ask(0, &["backup", "now", "db"])?;
            (0..count).try_for_each(|_| try_out(lab, &client, report, ("primary cut", primary_cut)))?;
            restart_under(lab, &client)
        };
        story().inspect_err(|_| print_story(lab))
    })
}

fn primary_cut(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    let former = lab.postmaster(roles.primary);
    lab.net().silence(roles.primary)?;
    client.until_it_writes(Some(server(roles.confirming)), WHOLE_WITHIN)?;
    lab.net().heal()?;
    wait_until("the paused primary to end", PAUSE_ENDS_WITHIN, || {
        if lab.postmaster(roles.primary) == former {
            Err(format!("its process is {former:?}"))
        } else {
            Ok(())
        }
    })
}

fn start_engine(lab: &Lab) -> Result<Engine, LabError> {
    let (engine, archive) =
        (Engine::start(lab.directory(), &lab.hub())?, lab.directory().join("postgres.tar"));
    let mut pack = Command::new("sh");
    pack.args(["-c", PACK]).arg(installation()?.0).arg(&archive);
    command::output(pack, None, WHOLE_WITHIN)?;
    engine.docker(&["import", &archive.to_string_lossy(), "lab/postgres:1"])?;
    Ok(engine)
}
