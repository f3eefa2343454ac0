//! Finds the service of a call. tonic's routes are a web framework's, whose patterns and parameters
//! cost a small call some percent of its time.

use std::convert::Infallible;

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;

use super::Answer;

type Route = dyn Fn(Request<Body>) -> Answer + Send + Sync;

/// The services of a port, by their names.
#[derive(Default)]
pub struct Routes(Vec<(&'static str, Box<Route>)>);

impl Routes {
    /// Adds a service. It must always be ready for a call, as all generated servers are.
    #[must_use]
    pub fn add_service<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>,
        S: NamedService + Clone + Send + Sync + 'static,
    {
        assert!(self.0.iter().all(|(name, _)| *name != S::NAME), "{} is there twice", S::NAME);
        self.0.push((S::NAME, Box::new(move |request| Box::pin(service.clone().call(request)))));
        self
    }

    /// Begins a call. An unknown service answers UNIMPLEMENTED.
    pub fn call(&self, request: Request<Body>) -> Answer {
        let service = request.uri().path().split('/').nth(1);
        match self.0.iter().find(|(name, _)| Some(*name) == service) {
            Some((_, route)) => route(request),
            None => Box::pin(async { Ok(Status::unimplemented("").into_http()) }),
        }
    }
}
