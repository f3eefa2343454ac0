//! An errand is a call that runs any work on a node's services, and travels as any message does.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use backup_api::BackupService;
use client::LinkError;
use etcd_api::{Etcd, EtcdQueue};
use futures_util::future::BoxFuture;
use kv::KvService;
use pd_api::PdService;
use tonic::Status;

use super::messages::{Reply, Request};

/// The services of a node.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) kv: Arc<KvService>,
    pub(crate) pd: Arc<PdService>,
    pub(crate) etcd: EtcdQueue,
    /// The gRPC services of etcd.
    pub(crate) api: Etcd,
    pub(crate) backups: BackupService,
}

type Outcome = Box<dyn Any + Send>;

/// Work for a node.
pub(crate) struct Errand(
    pub(crate) Box<dyn FnOnce(Services) -> BoxFuture<'static, Outcome> + Send>,
);

impl fmt::Debug for Errand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Errand")
    }
}

impl Errand {
    pub(crate) fn request<T: Send + 'static, F>(
        work: impl FnOnce(Services) -> F + Send + 'static,
    ) -> Request
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let run = |services| -> BoxFuture<'static, Outcome> {
            Box::pin(async move { Box::new(work(services).await) as Outcome })
        };
        Request::Errand(Self(Box::new(run)))
    }

    /// The outcome in the reply to a [`request`](Self::request).
    pub(crate) fn outcome<T: 'static>(reply: Option<Reply>) -> Result<T, LinkError> {
        match reply {
            Some(Reply::Ran(outcome)) => {
                let outcome: Box<Result<T, Status>> = outcome.downcast().expect("of its request");
                outcome.map_err(|status| LinkError::from(&status))
            }
            Some(_) => Err(LinkError::Unsent("no connection".to_owned())),
            None => Err(LinkError::Lost("no answer".to_owned())),
        }
    }
}
