//! A registry with one image, which asks for a password. This program is also its process, in the engine's network.

use crate::dockerd::Dockerd;
use serde_json::json;
use std::{
    env, fs,
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

/// The argument with which this program is the registry. The next one is its directory.
pub const SERVE: &str = "registry";
pub const IMAGE: &str = "127.0.0.1:5000/team/shop:3";
const ADDRESS: &str = "127.0.0.1:5000";
/// `user:a~~~b` in Base64. In the engine's header, the tildes need the alphabet for URLs.
const LOGIN: &str = "dXNlcjphfn5+Yg==";
const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

pub struct Registry {
    process: Child,
    /// What `docker login` would write.
    pub credentials: PathBuf,
}

impl Registry {
    pub fn start(engine: &Dockerd) -> Result<Self, Box<dyn std::error::Error>> {
        let dir = engine.dir().join("registry");
        fs::create_dir(&dir)?;
        let layer = dir.join("layer");
        let root = engine.dir().join("image");
        Command::new("tar").arg("-C").arg(root).arg("-cf").arg(&layer).arg(".").status()?;
        let layer = store(&dir, &layer)?;
        let config = dir.join("config");
        let content = json!({
            "architecture": "amd64", "os": "linux", "config": { "Cmd": ["echo", "pulled"] },
            "rootfs": { "type": "layers", "diff_ids": [layer.0] },
        });
        fs::write(&config, content.to_string())?;
        let config = store(&dir, &config)?;
        let manifest = json!({
            "schemaVersion": 2, "mediaType": MANIFEST,
            "config": { "mediaType": "application/vnd.docker.container.image.v1+json", "digest": config.0, "size": config.1 },
            "layers": [{ "mediaType": "application/vnd.docker.image.rootfs.diff.tar", "digest": layer.0, "size": layer.1 }],
        });
        // The engine asks for it by its tag and by its digest.
        let file = dir.join("manifest");
        fs::write(&file, manifest.to_string())?;
        fs::copy(&file, dir.join("3"))?;
        store(&dir, &file)?;
        let credentials = dir.join("config.json");
        fs::write(&credentials, json!({ "auths": { ADDRESS: { "auth": LOGIN } } }).to_string())?;
        let mut server = engine.command(&env::current_exe()?, &["--net"])?;
        let process = server.arg(SERVE).arg(dir).stdout(Stdio::piped()).spawn()?;
        let mut registry = Self { process, credentials };
        let output = registry.process.stdout.take().ok_or("no output")?;
        BufReader::new(output).read_line(&mut String::new())?;
        Ok(registry)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _reaped = self.process.wait();
    }
}

/// Names a file by its digest. Returns the digest and the size.
fn store(dir: &Path, file: &Path) -> Result<(String, u64), Box<dyn std::error::Error>> {
    let sum = Command::new("sha256sum").arg(file).output()?.stdout;
    let digest = format!("sha256:{}", String::from_utf8(sum)?.split(' ').next().unwrap_or_default());
    fs::rename(file, dir.join(&digest))?;
    Ok((digest.clone(), fs::metadata(dir.join(digest))?.len()))
}

pub fn serve(dir: &Path) -> std::io::Result<()> {
    let listener = TcpListener::bind(ADDRESS)?;
    println!("ready");
    for connection in listener.incoming() {
        // The engine may close a connection early.
        let _closed = answer(&mut connection?, dir);
    }
    Ok(())
}

/// Manifests and blobs are files named by the last part of the path.
fn answer(connection: &mut TcpStream, dir: &Path) -> std::io::Result<()> {
    let lines = BufReader::new(connection.try_clone()?).lines();
    let head: Vec<String> = lines.map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    let (status, kind, body) = if !head.iter().any(|line| line.ends_with(&format!("Basic {LOGIN}"))) {
        ("401 Unauthorized", "application/json", Vec::new())
    } else if path == "/v2/" {
        ("200 OK", "application/json", b"{}".to_vec())
    } else {
        match fs::read(dir.join(path.rsplit('/').next().unwrap_or_default())) {
            Ok(content) if path.contains("/manifests/") => ("200 OK", MANIFEST, content),
            Ok(content) => ("200 OK", "application/octet-stream", content),
            Err(_) => ("404 Not Found", "application/json", Vec::new()),
        }
    };
    write!(
        connection,
        "HTTP/1.1 {status}\r\nWWW-Authenticate: Basic realm=\"test\"\r\nContent-Type: {kind}\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    )?;
    if head.first().is_some_and(|line| line.starts_with("HEAD")) {
        return Ok(());
    }
    connection.write_all(&body)
}
