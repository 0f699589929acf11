//! Translates the key `to` into the options of pgBackRest.

use super::Fault;
use std::{collections::BTreeMap, path::PathBuf};

/// The variables of the agent's environment that a repository in S3 needs.
pub const VARIABLES: [&str; 10] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL",
    "AWS_CA_BUNDLE",
    "RESTIC_CACERT",
    "SSL_CERT_FILE",
];
const USUAL_REGION: &str = "us-east-1";

pub type Options = Vec<(&'static str, String)>;

/// Snapshots are in `TO/NAME`, and both may have the same `to`.
fn below(to: &str, workload: &str) -> String {
    format!("{}/{workload}.archive", to.trim_end_matches('/'))
}

/// `None` if the repository is in S3.
#[must_use]
pub fn directory(to: &str, workload: &str) -> Option<PathBuf> {
    to.starts_with('/').then(|| below(to, workload).into())
}

/// Finds what this host lacks for the repository, without reaching a server. It reads the agent's environment.
pub fn check(to: &str) -> Result<(), Fault> {
    if !to.starts_with('/') {
        let variables =
            VARIABLES.into_iter().filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?)));
        return options(to, "", &variables.collect()).map(drop);
    }
    std::fs::read_dir(to).map(drop).map_err(|error| Fault::Directory(to.into(), error.to_string()))
}

pub fn options(to: &str, workload: &str, variables: &BTreeMap<String, String>) -> Result<Options, Fault> {
    if to.starts_with('/') {
        return Ok(vec![("repo1-path", without_empty_parts(&below(to, workload)))]);
    }
    let variable = |names: &[&str]| {
        names.iter().find_map(|name| variables.get(*name).filter(|value| !value.is_empty())).cloned()
    };
    let (scheme, rest) = to.split_once("://").unwrap_or_default();
    let (first, after_first) = rest.split_once('/').unwrap_or((rest, ""));
    let (endpoint, path) = if scheme == "https" || first.contains(':') {
        (Some(first.to_owned()), after_first)
    } else {
        (variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]), rest)
    };
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| USUAL_REGION.to_owned());
    let key = variable(&["AWS_ACCESS_KEY_ID"]).zip(variable(&["AWS_SECRET_ACCESS_KEY"]));
    let (key, secret) = key.ok_or(Fault::NoCredentials)?;
    let mut options = vec![
        ("repo1-type", "s3".to_owned()),
        ("repo1-s3-bucket", bucket.to_owned()),
        ("repo1-path", without_empty_parts(&below(prefix, workload))),
        ("repo1-s3-key", key),
        ("repo1-s3-key-secret", secret),
    ];
    options.extend(variable(&["AWS_SESSION_TOKEN"]).map(|token| ("repo1-s3-token", token)));
    let authorities = variable(&["AWS_CA_BUNDLE", "RESTIC_CACERT", "SSL_CERT_FILE"]);
    options.extend(authorities.map(|file| ("repo1-storage-ca-file", file)));
    match endpoint {
        Some(endpoint) => options.extend(options_of_endpoint(&endpoint)?),
        None => {
            let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
            options.push(("repo1-s3-endpoint", format!("s3.{region}.{domain}")));
            // Amazon's certificate doesn't cover a host name with such a bucket in it.
            options.extend(bucket.contains('.').then(|| ("repo1-s3-uri-style", "path".to_owned())));
        }
    }
    options.push(("repo1-s3-region", region));
    Ok(options)
}

fn options_of_endpoint(endpoint: &str) -> Result<Options, Fault> {
    if endpoint.starts_with("http://") {
        return Err(Fault::PlainEndpoint);
    }
    let address = endpoint.trim_start_matches("https://").trim_end_matches('/');
    let (host, port) =
        address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).unwrap_or((address, "443"));
    // These services refuse the bucket as a part of the path.
    let needs_host_style =
        [".aliyuncs.com", ".myqcloud.com", ".myhuaweicloud.com"].iter().any(|end| host.ends_with(end));
    Ok(vec![
        ("repo1-s3-endpoint", host.to_owned()),
        ("repo1-storage-port", port.to_owned()),
        ("repo1-s3-uri-style", if needs_host_style { "host" } else { "path" }.to_owned()),
    ])
}

/// pgBackRest refuses `//`.
fn without_empty_parts(path: &str) -> String {
    path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(to: &str, more: &[(&str, &str)]) -> Result<BTreeMap<&'static str, String>, Fault> {
        let variables = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key")].iter().chain(more);
        let variables = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        options(to, "db", &variables).map(|options| options.into_iter().collect())
    }

    #[test]
    fn each_notation_of_a_repository_names_its_host_bucket_and_path() {
        assert_eq!(translated("/mnt//backup/", &[]).unwrap()["repo1-path"], "/mnt/backup/db.archive");
        let endpoint = [("AWS_ENDPOINT_URL", "https://minio:9000/")];
        for (to, more, expected) in [
            ("s3://shop", &[][..], ["s3.us-east-1.amazonaws.com", "shop", "/db.archive"]),
            (
                "s3://shop/a/b/",
                &[("AWS_REGION", "cn-north-1")],
                ["s3.cn-north-1.amazonaws.com.cn", "shop", "/a/b/db.archive"],
            ),
            ("s3://shop/a", &endpoint, ["minio", "shop", "/a/db.archive"]),
            ("s3://minio:9000/shop/a", &[], ["minio", "shop", "/a/db.archive"]),
            ("https://minio/shop", &[], ["minio", "shop", "/db.archive"]),
        ] {
            let options = translated(to, more).unwrap();
            assert_eq!(
                ["repo1-s3-endpoint", "repo1-s3-bucket", "repo1-path"].map(|name| options[name].as_str()),
                expected
            );
        }
    }

    #[test]
    fn what_pgbackrest_could_not_reach_is_named() {
        assert!(matches!(
            translated("s3://shop", &[("AWS_ENDPOINT_URL", "http://minio")]),
            Err(Fault::PlainEndpoint)
        ));
        assert!(matches!(options("s3://shop", "db", &BTreeMap::new()), Err(Fault::NoCredentials)));
    }
}
