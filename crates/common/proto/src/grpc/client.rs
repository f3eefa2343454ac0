//! The client's side of a call.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;

use prost::Message;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{Stream, StreamExt};
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Request, Response, Status, Streaming};

use super::codec::{Codec, Incoming, Outgoing, Read, read};
use super::credential::{Credential, SignedChannel};

/// Calls the service `S`, given as `dyn Trait`, over a `T`. Cheap to clone.
///
/// A reply may have 4 MiB and must not be compressed, unless told otherwise. Requests have any size
/// and are not compressed, unless told otherwise.
pub struct Client<S: ?Sized, T> {
    grpc: Grpc<T>,
    credential: Credential,
    service: PhantomData<fn(&S)>,
}

impl<S: ?Sized> Client<S, Channel> {
    /// A client over this connection.
    pub fn new(channel: impl Into<SignedChannel>) -> Self {
        let SignedChannel { channel, credential } = channel.into();
        Self { grpc: Grpc::new(channel), credential, service: PhantomData }
    }

    /// A client of another service, with the same connection and limits.
    pub fn of_service<Other: ?Sized>(self) -> Client<Other, Channel> {
        Client { grpc: self.grpc, credential: self.credential, service: PhantomData }
    }

    fn signed<Q>(&self, mut request: Request<Q>) -> Request<Q> {
        self.credential.show_in(request.metadata_mut().as_mut());
        request
    }

    /// Connects to `address`.
    pub async fn connect<A>(address: A) -> Result<Self, Error>
    where
        A: TryInto<Endpoint>,
        A::Error: Into<StdError>,
    {
        Ok(Self::new(Endpoint::new(address)?.connect().await?))
    }

    /// Compresses requests in this way. The server may refuse that.
    #[must_use]
    pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {
        self.grpc = self.grpc.send_compressed(encoding);
        self
    }

    /// Reads replies that are compressed in this way, too.
    #[must_use]
    pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
        self.grpc = self.grpc.accept_compressed(encoding);
        self
    }

    /// Refuses replies of more bytes than this, unpacked.
    #[must_use]
    pub fn max_decoding_message_size(mut self, bytes: usize) -> Self {
        self.grpc = self.grpc.max_decoding_message_size(bytes);
        self
    }

    /// Makes a call with a single request and a single reply.
    pub(crate) async fn unary<Q: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        request: Request<Q>,
    ) -> Result<Response<R>, Status> {
        let request = self.signed(request.map(Outgoing::new));
        let reply = unary(&mut self.grpc, path, request, Incoming::read::<R>).await?;
        Ok(reply.map(Incoming::typed))
    }

    /// One request, a stream of replies.
    pub(crate) async fn streams_replies<Q: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        request: Request<Q>,
    ) -> Result<Response<Streaming<R>>, Status> {
        let request = self.signed(request.map(Outgoing::new));
        ready(&mut self.grpc).await?;
        let path = PathAndQuery::from_static(path);
        self.grpc.server_streaming(request, path, Codec::new(read::<R>)).await
    }

    /// A stream of requests, one reply.
    pub(crate) async fn streams_requests<Q: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> Result<Response<R>, Status> {
        let requests = self.signed(outgoing(requests));
        let reply = client_streaming(&mut self.grpc, path, requests, Incoming::read::<R>);
        Ok(reply.await?.map(Incoming::typed))
    }

    /// A stream of requests, a stream of replies.
    pub(crate) async fn streams_both<Q: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> Result<Response<Streaming<R>>, Status> {
        let requests = self.signed(outgoing(requests));
        ready(&mut self.grpc).await?;
        let path = PathAndQuery::from_static(path);
        self.grpc.streaming(requests, path, Codec::new(read::<R>)).await
    }
}

impl<S: ?Sized, T: Clone> Clone for Client<S, T> {
    fn clone(&self) -> Self {
        Self { grpc: self.grpc.clone(), credential: self.credential.clone(), service: PhantomData }
    }
}

impl<S: ?Sized, T: fmt::Debug> fmt::Debug for Client<S, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.grpc).finish()
    }
}

/// A call on its way.
type Called<'a> = Pin<Box<dyn Future<Output = Result<Response<Incoming>, Status>> + Send + 'a>>;

/// Requests that are yet to come.
type Requests = Pin<Box<dyn Stream<Item = Outgoing> + Send>>;

fn outgoing<Q: Message + 'static>(
    requests: Request<impl Stream<Item = Q> + Send + 'static>,
) -> Request<Requests> {
    requests.map(|requests| Box::pin(requests.map(Outgoing::new)) as Requests)
}

async fn ready(grpc: &mut Grpc<Channel>) -> Result<(), Status> {
    let ready = grpc.ready().await;
    ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))
}

fn unary<'a>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    request: Request<Outgoing>,
    read: Read<Incoming>,
) -> Called<'a> {
    Box::pin(async move {
        ready(grpc).await?;
        grpc.unary(request, PathAndQuery::from_static(path), Codec::new(read)).await
    })
}

fn client_streaming<'a>(
    grpc: &'a mut Grpc<Channel>,
    path: &'static str,
    requests: Request<Requests>,
    read: Read<Incoming>,
) -> Called<'a> {
    Box::pin(async move {
        ready(grpc).await?;
        grpc.client_streaming(requests, PathAndQuery::from_static(path), Codec::new(read)).await
    })
}
