//! The server's side of a call.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use prost::Message;
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, EnabledCompressionEncodings};
use tonic::codegen::tokio_stream::StreamExt;
use tonic::codegen::{BoxFuture, BoxStream, Service, http};
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};

use super::codec::{Codec, Incoming, Outgoing, Read, read};

/// The response to a call, in the making.
pub type Answer = BoxFuture<http::Response<Body>, Infallible>;

/// A trait's method at work.
type Running<'a, R> = Pin<Box<dyn Future<Output = Result<Response<R>, Status>> + Send + 'a>>;

/// The same with a stream of replies.
type Replying<'a, R> = Running<'a, BoxStream<R>>;

/// A service whose calls can be told apart by their paths: `dyn Tikv` and all other traits.
pub trait Serve: Send + Sync + 'static {
    /// Its name in the paths of its calls.
    const NAME: &'static str;

    /// Answers a call.
    fn serve(self: Arc<Self>, call: Call) -> Answer;
}

/// Serves the trait `S`, implemented by a `T`. Cheap to clone.
///
/// A request may have 4 MiB and must not be compressed, unless told otherwise. Replies have any
/// size and are never compressed.
pub struct Server<S: ?Sized, T> {
    service: Arc<S>,
    limits: Limits,
    made_of: PhantomData<fn(T)>,
}

/// Which requests are read.
#[derive(Clone, Copy, Default)]
struct Limits {
    compressions: EnabledCompressionEncodings,
    /// `None`: as tonic has it.
    bytes_max: Option<usize>,
}

impl<S: ?Sized, T> Server<S, T> {
    pub(crate) fn of(service: Arc<S>) -> Self {
        Self { service, limits: Limits::default(), made_of: PhantomData }
    }

    /// Reads requests that are compressed in this way, too.
    #[must_use]
    pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
        self.limits.compressions.enable(encoding);
        self
    }

    /// Refuses requests of more bytes than this, unpacked.
    #[must_use]
    pub fn max_decoding_message_size(mut self, bytes: usize) -> Self {
        self.limits.bytes_max = Some(bytes);
        self
    }
}

impl<S: ?Sized, T> Clone for Server<S, T> {
    fn clone(&self) -> Self {
        Self { service: Arc::clone(&self.service), limits: self.limits, made_of: PhantomData }
    }
}

impl<S: Serve + ?Sized, T> NamedService for Server<S, T> {
    const NAME: &'static str = S::NAME;
}

impl<S: Serve + ?Sized, T> Service<http::Request<Body>> for Server<S, T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Answer {
        Arc::clone(&self.service).serve(Call { request, limits: self.limits })
    }
}

/// An incoming call. The methods that answer the call take the service and a method of the service.
pub struct Call {
    request: http::Request<Body>,
    limits: Limits,
}

impl Call {
    /// `/package.Service/Method`.
    pub fn path(&self) -> &str {
        self.request.uri().path()
    }

    /// The answer to a path that the service does not have.
    pub fn unknown(self) -> Answer {
        Box::pin(async { Ok(Status::unimplemented("").into_http()) })
    }

    /// Answers a call with a single request and a single reply.
    pub fn unary<S, Q, R>(
        self,
        service: Arc<S>,
        method: fn(&S, Request<Q>) -> Running<'_, R>,
    ) -> Answer
    where
        S: Send + Sync + ?Sized + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        self.answer_unary(
            Incoming::read::<Q>,
            Method::of(service, method, Incoming::typed, Outgoing::new),
        )
    }

    /// One request, a stream of replies.
    pub fn streams_replies<S, Q, R>(
        self,
        service: Arc<S>,
        method: fn(&S, Request<Q>) -> Replying<'_, R>,
    ) -> Answer
    where
        S: Send + Sync + ?Sized + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        self.answer_with_stream(
            Incoming::read::<Q>,
            Method::of(service, method, Incoming::typed, outgoing),
        )
    }

    /// A stream of requests, one reply.
    pub fn streams_requests<S, Q, R>(
        self,
        service: Arc<S>,
        method: fn(&S, Request<Streaming<Q>>) -> Running<'_, R>,
    ) -> Answer
    where
        S: Send + Sync + ?Sized + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let method = Method::of(service, method, |requests| requests, Outgoing::new);
        Box::pin(async move {
            Ok(self.limits.grpc(read::<Q>).client_streaming(method, self.request).await)
        })
    }

    /// A stream of requests, a stream of replies.
    pub fn streams_both<S, Q, R>(
        self,
        service: Arc<S>,
        method: fn(&S, Request<Streaming<Q>>) -> Replying<'_, R>,
    ) -> Answer
    where
        S: Send + Sync + ?Sized + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let method = Method::of(service, method, |requests| requests, outgoing);
        Box::pin(
            async move { Ok(self.limits.grpc(read::<Q>).streaming(method, self.request).await) },
        )
    }

    fn answer_unary(self, read: Read<Incoming>, method: Method<Incoming, Outgoing>) -> Answer {
        Box::pin(async move { Ok(self.limits.grpc(read).unary(method, self.request).await) })
    }

    fn answer_with_stream(
        self,
        read: Read<Incoming>,
        method: Method<Incoming, BoxStream<Outgoing>>,
    ) -> Answer {
        Box::pin(
            async move { Ok(self.limits.grpc(read).server_streaming(method, self.request).await) },
        )
    }
}

impl Limits {
    fn grpc<Q: Send + 'static>(self, read: Read<Q>) -> Grpc<Codec<Q>> {
        Grpc::new(Codec(read))
            .apply_compression_config(self.compressions, EnabledCompressionEncodings::default())
            .apply_max_message_size_config(self.bytes_max, None)
    }
}

/// A method that takes and gives what tonic's part knows, with its service.
struct Method<Q, R>(Box<Bound<Q, R>>);

type Bound<Q, R> = dyn FnMut(Request<Q>) -> BoxFuture<Response<R>, Status> + Send;

impl<Q: 'static, R: 'static> Method<Q, R> {
    /// The method of a trait, between two changes of types.
    fn of<S, Q1, R1>(
        service: Arc<S>,
        method: fn(&S, Request<Q1>) -> Running<'_, R1>,
        before: fn(Q) -> Q1,
        after: fn(R1) -> R,
    ) -> Self
    where
        S: Send + Sync + ?Sized + 'static,
        Q1: Send + 'static,
        R1: 'static,
    {
        Method(Box::new(move |request| {
            let service = Arc::clone(&service);
            let request = request.map(before);
            Box::pin(async move { Ok(method(&service, request).await?.map(after)) })
        }))
    }
}

impl<Q, R> Service<Request<Q>> for Method<Q, R> {
    type Response = Response<R>;
    type Error = Status;
    type Future = BoxFuture<Response<R>, Status>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        (self.0)(request)
    }
}

fn outgoing<R: Message + 'static>(replies: BoxStream<R>) -> BoxStream<Outgoing> {
    Box::pin(replies.map(|reply| reply.map(Outgoing::new)))
}
