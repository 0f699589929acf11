//! How a standby and its tools reach the primary.

use super::{
    config::tls,
    error::{Error, Result},
    host::Host,
    process,
};
use cluster_core::{
    database::duty::Source,
    ledger::{REPLICATION_USER, ServerTls, replication_name},
};
use serde::de::DeserializeOwned;

/// A dead primary is noticed within seconds.
const TIMEOUTS: &str = "connect_timeout=3 keepalives_idle=5 keepalives_interval=2 tcp_user_timeout=15000";

pub fn connection(host: &Host, source: &Source) -> String {
    let address = source.address.rsplit_once(':').map_or(source.address.as_str(), |(address, _port)| address);
    let (address, authorities) = (address.trim_matches(['[', ']']), tls::authorities_file(host));
    let authorities = authorities.display();
    let server = match source.tls {
        ServerTls::Off => format!("host={address}"),
        // With a file of authorities in the user's home, `require` would verify the certificate.
        ServerTls::Unverifiable => format!("host={address} sslmode=require sslrootcert={authorities}.none"),
        ServerTls::OfCluster if address.parse::<std::net::IpAddr>().is_ok() => {
            let name = replication_name(&host.workload);
            format!("host={name} hostaddr={address} sslmode=verify-full sslrootcert={authorities}")
        }
        ServerTls::OfCluster => format!("host={address} sslmode=verify-ca sslrootcert={authorities}"),
    };
    format!(
        "{server} port={} user={REPLICATION_USER} passfile={} {TIMEOUTS}",
        source.port,
        host.password_file().display()
    )
}

/// The one row of a query on the primary. `psql` connects as a standby does, with the same password and TLS.
pub fn ask<T: DeserializeOwned>(host: &Host, source: &Source, select: &str) -> Result<T> {
    let mut psql = host.command("psql");
    psql.args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"]);
    psql.env("PGOPTIONS", "-c statement_timeout=5s -c search_path=pg_catalog");
    psql.arg(format!("--dbname={} dbname=postgres", connection(host, source)));
    psql.arg(format!("--command=select to_json(found) from ({select}) found"));
    match process::output(&mut psql) {
        Ok(json) => serde_json::from_str(&json).map_err(|error| Error::Answer("the primary", error)),
        Err(Error::Exited(exit)) => Err(Error::PrimaryUnreachable(exit.last_lines)),
        Err(error) => Err(error),
    }
}
