//! A small HTTP client for servers on loopback.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// Uses HTTP 1.0, so that the body comes in one piece and ends with the connection.
pub fn get(port: u16, path: &str) -> std::io::Result<String> {
    let answer =
        ask(&format!("127.0.0.1:{port}"), &format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n"))?;
    Ok(answer.split_once("\r\n\r\n").map_or_else(String::new, |(_, body)| body.to_owned()))
}

/// An answer other than 200 is an error.
pub fn post_json(address: &str, path: &str, body: &str) -> std::io::Result<()> {
    send_json("POST", address, path, body)
}

/// The same with any method.
pub fn send_json(method: &str, address: &str, path: &str, body: &str) -> std::io::Result<()> {
    let length = body.len();
    let answer = ask(
        address,
        &format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: \
             {length}\r\n\r\n{body}"
        ),
    )?;
    match answer.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(std::io::Error::other(format!("{address} answered: {answer}"))),
    }
}

fn ask(address: &str, request: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ANSWERS_WITHIN))?;
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
