//! Asks a server directly, for `holdfast doctor`.

use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RecordType},
};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::UdpSocket, time::timeout};

/// Succeeds if the server on this host says that the name exists.
pub async fn ask(server: SocketAddr, name: &str, within: Duration) -> io::Result<()> {
    let name = Name::from_labels(name.split('.').map(str::as_bytes)).map_err(io::Error::other)?;
    let mut question = Message::query();
    question.add_query(Query::query(name, RecordType::TXT));
    let socket = UdpSocket::bind((server.ip(), 0)).await?;
    socket.connect(server).await?;
    socket.send(&question.to_vec().map_err(io::Error::other)?).await?;
    let mut answer = [0; 512];
    let length =
        timeout(within, socket.recv(&mut answer)).await.map_err(|_| io::Error::other("no answer"))??;
    match Message::from_vec(&answer[..length]).map_err(io::Error::other)?.response_code {
        ResponseCode::NoError => Ok(()),
        code => Err(io::Error::other(format!("the answer is \"{code}\""))),
    }
}
