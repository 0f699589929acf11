//! Carries the requests and answers of methods without streams as encoded bytes.
//!
//! tonic's clients and servers are generic over the messages, so the program would contain them once for each method.
//! The generated code calls these functions around one copy, which works on bytes (`generator/`).

use prost::{
    Message,
    bytes::{Buf as _, BufMut as _, Bytes},
};
use std::sync::Arc;
use tonic::{
    Request, Response, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::BoxFuture,
    server::UnaryService,
};

/// Passes messages on as they are.
pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

type Answering = BoxFuture<Response<Bytes>, Status>;

/// A method of a server that takes and returns encoded messages.
pub struct EncodedMethod(pub Box<dyn FnMut(Request<Bytes>) -> Answering + Send>);

impl EncodedMethod {
    pub(crate) fn of<Q, A, S>(mut method: S) -> Self
    where
        Q: Message + Default,
        A: Message + 'static,
        S: UnaryService<Q, Response = A, Future = BoxFuture<Response<A>, Status>> + Send + 'static,
    {
        Self(Box::new(move |request| {
            let answering = decode_request(request).map(|request| method.call(request));
            Box::pin(async move { Ok(answering?.await?.map(encode)) })
        }))
    }
}

impl UnaryService<Bytes> for EncodedMethod {
    type Response = Bytes;
    type Future = Answering;

    fn call(&mut self, request: Request<Bytes>) -> Answering {
        let filter = request.extensions().get::<AnswerFilter>().cloned();
        let answering = (self.0)(request);
        let Some(AnswerFilter(filter)) = filter else { return answering };
        Box::pin(async move {
            let (metadata, answer, extensions) = answering.await?.into_parts();
            Ok(Response::from_parts(metadata, filter(answer)?, extensions))
        })
    }
}

/// As an extension of a request, it removes from the encoded answer what the client may not see.
#[derive(Clone)]
pub struct AnswerFilter(pub Arc<dyn Fn(Bytes) -> Result<Bytes, Status> + Send + Sync>);

pub(crate) fn encode(message: impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// # Errors
/// The bytes aren't such a message.
pub fn decode_request<Q: Message + Default>(request: Request<Bytes>) -> Result<Request<Q>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, Q::decode(bytes).map_err(undecodable)?))
}

pub(crate) fn decode_answer<A: Message + Default>(answer: Response<Bytes>) -> Result<Response<A>, Status> {
    let (metadata, bytes, extensions) = answer.into_parts();
    Ok(Response::from_parts(metadata, A::decode(bytes).map_err(undecodable)?, extensions))
}

/// The code is the one that gRPC prescribes.
fn undecodable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}
