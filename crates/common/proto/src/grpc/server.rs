//! The server's side of a call.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use prost::Message;
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, EnabledCompressionEncodings};
use tonic::codegen::tokio_stream::{self, StreamExt};
use tonic::codegen::{BoxFuture, BoxStream, Service, http};
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};

use super::codec::{Codec, Incoming, Outgoing, Read, read};
use super::parcel::Parcel;
use super::replies::Replies;

/// The largest request unless a server is told otherwise, as in tonic.
const REQUEST_BYTES_DEFAULT: usize = 4 << 20;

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
            Method::of(service, method, Incoming::typed, Outgoing::reply),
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
        let method = Method::of(service, method, |requests| requests, Outgoing::reply);
        Box::pin(
            async move { Ok(self.grpc(read::<Q>).client_streaming(method, self.request).await) },
        )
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
        let (method, replies) = method.keep_replies();
        Box::pin(async move {
            Ok(replies.put_into(self.grpc(read::<Q>).streaming(method, self.request).await))
        })
    }

    fn answer_unary(self, read: Read<Incoming>, method: Method<Incoming, Outgoing>) -> Answer {
        Box::pin(async move { Ok(self.grpc(read).unary(method, self.request).await) })
    }

    fn answer_with_stream(
        self,
        read: Read<Incoming>,
        method: Method<Incoming, BoxStream<Outgoing>>,
    ) -> Answer {
        let (method, replies) = method.keep_replies();
        Box::pin(async move {
            Ok(replies.put_into(self.grpc(read).server_streaming(method, self.request).await))
        })
    }

    fn grpc<Q: Send + 'static>(&self, read: Read<Q>) -> Grpc<Codec<Q>> {
        let Limits { compressions, bytes_max } = self.limits;
        let parcel = self.request.extensions().get::<Parcel>().cloned();
        if let Some(parcel) = &parcel {
            parcel.expect(bytes_max.unwrap_or(REQUEST_BYTES_DEFAULT));
        }
        Grpc::new(Codec::new(read).with(parcel))
            .apply_compression_config(compressions, EnabledCompressionEncodings::default())
            .apply_max_message_size_config(bytes_max, None)
    }
}

/// The replies of a method, on their way past tonic into a body of [`Replies`].
#[derive(Clone, Default)]
struct KeptReplies(Arc<Mutex<Option<BoxStream<Outgoing>>>>);

impl KeptReplies {
    fn replace(&self, replies: Option<BoxStream<Outgoing>>) -> Option<BoxStream<Outgoing>> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), replies)
    }

    /// A call that was refused has no replies, and keeps its response.
    fn put_into(self, response: http::Response<Body>) -> http::Response<Body> {
        match self.replace(None) {
            Some(replies) => response.map(|_| Body::new(Replies::new(replies))),
            None => response,
        }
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
        after: fn(Response<R1>) -> Response<R>,
    ) -> Self
    where
        S: Send + Sync + ?Sized + 'static,
        Q1: Send + 'static,
        R1: 'static,
    {
        Method(Box::new(move |request| {
            let service = Arc::clone(&service);
            let request = request.map(before);
            Box::pin(async move { method(&service, request).await.map(after) })
        }))
    }
}

impl<Q: 'static> Method<Q, BoxStream<Outgoing>> {
    /// The same method, of which tonic sees no replies.
    fn keep_replies(mut self) -> (Self, KeptReplies) {
        let replies = KeptReplies::default();
        let kept = replies.clone();
        let method = Method(Box::new(move |request| {
            let (response, kept) = ((self.0)(request), kept.clone());
            let keep = move |replies| -> BoxStream<Outgoing> {
                kept.replace(Some(replies));
                Box::pin(tokio_stream::empty())
            };
            Box::pin(async move { Ok(response.await?.map(keep)) })
        }));
        (method, replies)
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

fn outgoing<R: Message + 'static>(
    response: Response<BoxStream<R>>,
) -> Response<BoxStream<Outgoing>> {
    response
        .map(|replies| replies.map(|reply| reply.map(Outgoing::new)))
        .map(|it| Box::pin(it) as _)
}
