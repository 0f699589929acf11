//! An S3 server with one bucket on the lab's bridge: that of moto, a Python package.

use crate::lab::{
    Lab, LabError, background::BackgroundProgram, command, database::WHOLE_WITHIN, network::HUB_ADDRESS,
    wait::wait_until,
};
use std::{fs, process::Command};

const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/peers-venv/bin/python");
/// pgBackRest finds no IP address in a certificate.
const NAME: &str = "s3.test";
const PORT: u16 = 9_443;

pub fn url() -> String {
    format!("https://{NAME}:{PORT}/backups")
}

/// Must be called before the agents start.
pub fn start(lab: &mut Lab) -> Result<BackgroundProgram, LabError> {
    let files = lab.authority.issue(&[NAME])?;
    let authority = fs::read_to_string(&files.ca).map_err(LabError::io("read the authority"))?;
    let authority = lab.write("s3-authority.pem", &authority)?;
    for host in &mut lab.hosts {
        host.replace_file("/etc/hosts", &format!("127.0.0.1 localhost\n{HUB_ADDRESS} {NAME}\n"))?;
        host.set_variable("AWS_ACCESS_KEY_ID", "lab");
        host.set_variable("AWS_SECRET_ACCESS_KEY", "not-so-secret");
        host.set_variable("AWS_CA_BUNDLE", &authority.to_string_lossy());
    }
    let mut server = Command::new(PYTHON);
    server.args(["-c", include_str!("bucket.py"), HUB_ADDRESS, &PORT.to_string()]);
    server.arg(&files.cert).arg(&files.key);
    server.env("S3_IGNORE_SUBDOMAIN_BUCKETNAME", "true");
    command::enter(&mut server, &lab.hub())?;
    let server = BackgroundProgram::start(server)?;
    let create = || {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--noproxy", "*", "--request", "PUT", "--cacert"]).arg(&authority);
        curl.args(["--resolve", &format!("{NAME}:{PORT}:{HUB_ADDRESS}"), &url()]);
        command::enter(&mut curl, &lab.hub())?;
        super::site::succeed(curl)
    };
    wait_until("the bucket", WHOLE_WITHIN, || create().map_err(|error| error.to_string()))?;
    Ok(server)
}
