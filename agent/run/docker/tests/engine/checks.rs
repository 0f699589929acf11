//! Commands of health checks inside a container.

use crate::{
    Case,
    client::Client,
    dockerd::{Dockerd, IMAGE, block_on},
};
use cluster_core::ledger::Pull;
use holdfast_docker::{CheckedContainer, Settings};
use holdfast_guard::guard::check::Answer;
use libtest_mimic::Failed;
use rustix::process::Signal;
use std::{env, process::ExitCode, time::Duration};

pub const ALL: &[Case] = &[("check_inside", check_inside)];
/// The argument with which this program runs one check, in the engine's namespaces.
pub const CHECK: &str = "check";
const NAME: &str = "checked";

pub fn main() -> ExitCode {
    let container = CheckedContainer {
        socket: env::args_os().nth(2).unwrap_or_default().into(),
        name: NAME.into(),
        cgroup: format!("/holdfast/{NAME}"),
        secrets: vec!["TOKEN".into()],
    };
    let command: Vec<String> = env::args().skip(3).collect();
    match block_on(container.check(&command, Duration::from_secs(5))) {
        Answer::Passed(text) => print!("Passed({:?})", text.as_str()),
        Answer::Failed(text) => print!("Failed({:?})", text.as_str()),
        other => print!("{other:?}"),
    }
    ExitCode::SUCCESS
}

fn expect(engine: &Dockerd, command: &[&str], begin: &str) -> Result<(), Failed> {
    let mut check = engine.command(&env::current_exe()?, &["--pid", "--mount", "--cgroup"])?;
    let answer = String::from_utf8(check.arg(CHECK).arg(engine.socket()).args(command).output()?.stdout)?;
    if answer.starts_with(begin) { Ok(()) } else { Err(format!("{command:?}: {answer}").into()) }
}

fn check_inside(engine: &Dockerd) -> Result<(), Failed> {
    let settings = Settings {
        name: NAME.into(),
        image: IMAGE.into(),
        pull: Pull::Never,
        command: ["sh", "-c", "echo up; while :; do sleep 0.1; done"].map(str::to_owned).to_vec(),
        user: Some("1234".into()),
        working_dir: Some("/bin".into()),
        env: ["TOKEN".to_owned()].into(),
        network: Some("none".into()),
        cgroup_parent: Some(format!("/holdfast/{NAME}")),
        ..Settings::default()
    };
    let mut client = Client::start(engine, &settings, &[("TOKEN", "s3cret-key")])?;
    client.await_output("up")?;
    let shell = |script, begin| expect(engine, &["sh", "-c", script], begin);
    shell("echo $(busybox id -u) $PWD $TOKEN", "Passed(\"1234 /bin ***\")")?;
    shell("echo no database >&2; exit 3", "Failed(\"exit code 3: no database\")")?;
    expect(engine, &["/no/such/program"], "NotRun(")?;
    shell("sleep 4711; true", "Failed(\"no answer within 5")?;
    shell("! busybox ps | busybox grep 'sleep [4]711'", "Passed(")?;
    engine.signal(Signal::STOP)?;
    let silent = shell("true", "Unknown");
    engine.signal(Signal::CONT)?;
    client.signal(Signal::TERM)?;
    client.finish()?;
    silent
}
