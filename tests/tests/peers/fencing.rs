//! A program of the real fence-agents gets its options and is understood.

use super::check;
use holdfast_tests::lab::{Lab, LabError, Plan, command};
use libtest_mimic::Failed;
use std::{fs, process::Command, time::Duration};

const LIMIT: Duration = Duration::from_secs(30);

pub fn asks_a_fence_agent() -> Result<(), Failed> {
    let lab = Lab::new(Plan::on_loopback(1))?;
    let power = lab.directory().join("power");
    let config = format!(
        "[fencing]\nagent = \"fence_dummy\"\noptions = {{ status_file = {power:?} }}\nnodes = {{ a = {{}} }}"
    );
    let config = lab.write("fencing.toml", &config)?;
    let test = || {
        let mut test = Command::new(lab.binary());
        test.args(["fencing", "test", "--json", "--config"]).arg(&config);
        // No agent runs there. One at the default address would be asked for its nodes.
        test.args(["--addr", &lab.hosts[0].address]);
        command::output(test, None, LIMIT)
    };
    for (content, code, expected) in [
        ("on", 0, "\"power\":\"on\""),
        ("off", 0, "\"power\":\"off\""),
        ("?", 1, "Unable to obtain correct plug status"),
    ] {
        fs::write(&power, content).map_err(LabError::io("set the power"))?;
        let answer = test()?;
        check(answer.code == Some(code) && answer.stdout.contains(expected), || {
            format!("with \"{content}\": {answer:?}")
        })?;
    }
    Ok(())
}
