//! An admitted request, and the checks that all handlers share: keys, permissions, timestamps,
//! the body and its memory.

use access::{Denied, Grant, Use};
use auth::HttpRefusal;
use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, Request};
use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use client::Keys;
use futures_util::StreamExt;
use node::StoreHandle;
use node::memory::{ADMITTED_BYTES, Admission};
use node::users::AuthInfo;
use serde::de::DeserializeOwned;

use crate::cluster::{Cluster, Db};
use crate::error::{ApiError, Code, check_limit};
use crate::query::Query;
use crate::route::Route;
use crate::{json, limits};

/// Bytes are in memory as JSON, decoded, and in a message of a store.
const COPIES: usize = 3;

pub(crate) struct Call<'a> {
    /// Of the request's keyspace.
    pub(crate) db: Db,
    pub(crate) keyspace: u32,
    pub(crate) user: User,
    pub(crate) query: Query,
    request: &'a mut Request<Body>,
    store: &'a StoreHandle,
    charged: usize,
    admission: Option<Admission>,
}

impl<'a> Call<'a> {
    pub(crate) async fn new(
        cluster: &'a Cluster,
        route: &Route,
        request: &'a mut Request<Body>,
    ) -> Result<Self, ApiError> {
        let query = Query::parse(request.uri().query().unwrap_or_default(), route.parameters())?;
        let keyspace = cluster.keyspace(query.bytes("keyspace")).await?;
        let (db, keys) = cluster.client(keyspace);
        let info = request.extensions_mut().remove().expect("an admitted request has its user");
        let user = User { info, keys, route: route.name() };
        let store = cluster.store();
        Ok(Self { db, keyspace, user, query, request, store, charged: 0, admission: None })
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        self.request.headers()
    }

    /// The timestamp `at` if it can be read, and `now` by default. A read ahead of the cluster's
    /// time could not be repeated, and would push the commits of others into the future.
    pub(crate) fn snapshot_ts(
        &self,
        at: Option<TimeStamp>,
        now: TimeStamp,
    ) -> Result<TimeStamp, ApiError> {
        let Some(at) = at else { return Ok(now) };
        if at > now {
            let message = format!("the timestamp {} is in the future: now is {}", at.0, now.0);
            return Err(Code::Invalid.because(message));
        }
        let first = self.user.keys.placement_key(&self.user.keys.data_key(b""));
        self.store.gc().check_range(&first, at).map_err(|_| ApiError::too_old())?;
        Ok(at)
    }

    /// Waits until the node has memory for `bytes` more of this request or its response.
    pub(crate) async fn charge(&mut self, bytes: usize) {
        self.charged += bytes;
        let needed = COPIES * self.charged;
        match &self.admission {
            Some(admission) => admission.reach(needed as u64).await,
            None if self.charged < ADMITTED_BYTES => {}
            None => {
                let admit = self.store.memory().admit(needed, self.store.runtime());
                self.admission = Some(Box::pin(admit).await);
            }
        }
    }

    pub(crate) async fn json<T: DeserializeOwned>(&mut self) -> Result<T, ApiError> {
        json::parse(&self.body(limits::BODY_BYTES, "bytes in the body").await?)
    }

    pub(crate) async fn body(&mut self, limit: usize, what: &str) -> Result<Bytes, ApiError> {
        let limit = self.store.memory().part(limits::MEMORY_PARTS, limit);
        let announced = self.request.body().size_hint().lower().try_into().unwrap_or(usize::MAX);
        check_limit(announced, limit, what)?;
        self.charge(announced).await;
        let mut chunks = std::mem::take(self.request.body_mut()).into_data_stream();
        let read = async {
            let mut body = Vec::with_capacity(announced);
            while let Some(chunk) = chunks.next().await {
                let chunk = chunk.map_err(|_| Code::Invalid.because("the body is incomplete"))?;
                check_limit(body.len() + chunk.len(), limit, what)?;
                body.extend_from_slice(&chunk);
                if body.len() > announced {
                    self.charge(chunk.len()).await;
                }
            }
            Ok(Bytes::from(body))
        };
        let late = |_| Err(Code::Invalid.because("the body did not arrive in time"));
        let body = tokio::time::timeout(limits::BODY_TIMEOUT, read).await.unwrap_or_else(late);
        body.inspect_err(|_| *self.request.body_mut() = Body::from_stream(chunks))
    }
}

/// Who calls, and in which keyspace. Permissions are those of the moment.
#[derive(Clone)]
pub(crate) struct User {
    info: AuthInfo,
    keys: Keys,
    route: &'static str,
}

impl User {
    /// Checks that `key` is valid, and that the user may use it so.
    pub(crate) fn check_key(&self, to: Use, key: &[u8]) -> Result<(), ApiError> {
        if key.is_empty() {
            return Err(Code::Invalid.because("a key must not be empty"));
        }
        check_limit(key.len(), limits::KEY_BYTES, "bytes in a key")?;
        self.authorize(|grant| grant.keys(to, [&self.keys.data_key(key)]))
    }

    /// Checks that `range` is valid, and that the user may read all of it.
    pub(crate) fn check_range(&self, KeyRange { start, end }: &KeyRange) -> Result<(), ApiError> {
        for bound in [start, end] {
            // The bound directly behind a key has one byte more.
            let key = bound.strip_suffix(&[0]).unwrap_or(bound);
            check_limit(key.len(), limits::KEY_BYTES, "bytes in a range's bound")?;
        }
        let range = self.keys.data_range(start, end);
        self.authorize(|grant| grant.range(Use::Read, &range.start, &range.end))
    }

    fn authorize(&self, check: impl FnOnce(&Grant) -> Result<(), Denied>) -> Result<(), ApiError> {
        let Some(grant) = self.info.restriction() else { return Ok(()) };
        check(&grant).map_err(|denied| {
            self.info.witness().refused(self.route, &denied);
            HttpRefusal::from(denied).into()
        })
    }
}
