//! Tokens: what the members of a resource group may spend, handed out to their clients.
//!
//! ```text
//!   a group's bucket:  fill_rate tokens a second ──> [ tokens ] ──> clients, a fair part each
//!                                                        at most burst_limit
//!   a client asks for n tokens, for the next period:
//!     its part of the bucket has them     all at once
//!     else                                that part, and its part of what will come in the period,
//!                                         spread over the time in which that comes
//! ```
//!
//! So a client never gets more than its part of what is still to come, and all together spend the
//! fill rate, whoever asks how often. A negative burst limit means no limit.
//!
//! All of this is memory: a new leader begins with full buckets, and clients that nobody answers
//! spend as their last answer allowed.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Instant;
use etcd::EtcdKeys;
use proto::resource_manager::token_bucket_request::Request;
use proto::resource_manager::{
    Consumption, GrantedRuTokenBucket, RequestUnitType, TokenBucket, TokenBucketRequest,
    TokenBucketResponse, TokenBucketsRequest, TokenBucketsResponse, TokenLimitSettings,
};

use super::bucket::Bucket;
use super::{find_group, keyspace_of, keyspace_value, limits};

/// Of a request that does not say: what clients use.
const PERIOD: Duration = Duration::from_secs(5);
const PERIOD_MAX: Duration = Duration::from_secs(60);

/// Groups and amounts in one request. A client asks once for each of its groups.
const ASKED_MAX: usize = 10_000;

/// The buckets, and what was spent, by keyspace and name of the group.
#[derive(Debug, Default)]
pub struct Tokens {
    buckets: BTreeMap<(u32, String), Bucket>,
    spent: BTreeMap<(u32, String), Consumption>,
}

impl Tokens {
    /// Consumption of a group since this placement driver began.
    pub(super) fn spent(&self, keyspace: u32, name: &str) -> Consumption {
        self.spent.get(&(keyspace, name.to_owned())).copied().unwrap_or_default()
    }

    /// Takes down what was spent, and grants tokens. Groups that are not there get no answer.
    pub fn acquire(
        &mut self,
        etcd: &EtcdKeys,
        request: &TokenBucketsRequest,
        now: Instant,
    ) -> TokenBucketsResponse {
        let amounts = |asked: &TokenBucketRequest| match &asked.request {
            Some(Request::RuItems(items)) => items.request_r_u.len().max(1),
            _ => 1,
        };
        if request.requests.iter().take(ASKED_MAX + 1).map(amounts).sum::<usize>() > ASKED_MAX {
            let message = format!("a request can ask for tokens {ASKED_MAX} times at most");
            let error = Some(proto::resource_manager::Error { message });
            return TokenBucketsResponse { error, responses: Vec::new() };
        }
        let period = match request.target_request_period_ms {
            0 => PERIOD,
            ms => Duration::from_millis(ms).min(PERIOD_MAX),
        };
        let client = request.client_unique_id;
        let answers = request
            .requests
            .iter()
            .filter_map(|asked| self.grant(etcd, asked, client, period, now));
        TokenBucketsResponse { error: None, responses: answers.collect() }
    }

    fn grant(
        &mut self,
        etcd: &EtcdKeys,
        asked: &TokenBucketRequest,
        client: u64,
        period: Duration,
        now: Instant,
    ) -> Option<TokenBucketResponse> {
        let keyspace = keyspace_of(asked.keyspace_id.as_ref());
        let group = find_group(etcd, keyspace, &asked.resource_group_name)?;
        let settings = limits(&group)?;
        let place = (keyspace, group.name);
        if let Some(spent) = &asked.consumption_since_last_request {
            add(self.spent.entry(place.clone()).or_default(), spent);
        }
        let Some(Request::RuItems(items)) = &asked.request else { return None };
        if asked.is_background {
            return None;
        }
        let bucket = self.buckets.entry(place.clone());
        let bucket = bucket.or_insert_with(|| Bucket::new(&settings, now));
        let granted = items.request_r_u.iter().map(|item| {
            let needed = if item.value.is_finite() { item.value.max(0.0) } else { 0.0 };
            let grant = bucket.grant(&settings, client, period, needed, now);
            let clients = i64::try_from(bucket.clients().max(1)).expect("a few thousand");
            let burst_limit = match settings.burst_limit {
                limit if limit > 0 => (limit / clients).max(1),
                limit => limit,
            };
            let settings = TokenLimitSettings { burst_limit, ..Default::default() };
            GrantedRuTokenBucket {
                r#type: RequestUnitType::Ru.into(),
                granted_tokens: Some(TokenBucket {
                    settings: Some(settings),
                    tokens: grant.tokens,
                }),
                trickle_time_ms: i64::try_from(grant.over.as_millis()).expect("a minute or so"),
            }
        });
        Some(TokenBucketResponse {
            granted_r_u_tokens: granted.collect(),
            resource_group_name: place.1,
            keyspace_id: keyspace_value(keyspace),
            ..Default::default()
        })
    }
}

fn add(sum: &mut Consumption, more: &Consumption) {
    let fields: [(&mut f64, f64); 11] = [
        (&mut sum.r_r_u, more.r_r_u),
        (&mut sum.w_r_u, more.w_r_u),
        (&mut sum.read_bytes, more.read_bytes),
        (&mut sum.write_bytes, more.write_bytes),
        (&mut sum.total_cpu_time_ms, more.total_cpu_time_ms),
        (&mut sum.sql_layer_cpu_time_ms, more.sql_layer_cpu_time_ms),
        (&mut sum.kv_read_rpc_count, more.kv_read_rpc_count),
        (&mut sum.kv_write_rpc_count, more.kv_write_rpc_count),
        (&mut sum.tikv_r_u_v2, more.tikv_r_u_v2),
        (&mut sum.tidb_r_u_v2, more.tidb_r_u_v2),
        (&mut sum.tiflash_r_u_v2, more.tiflash_r_u_v2),
    ];
    for (sum, more) in fields {
        // A client may say anything.
        *sum += if more.is_finite() { more.max(0.0) } else { 0.0 };
    }
    let read = more.read_cross_az_traffic_bytes;
    let write = more.write_cross_az_traffic_bytes;
    sum.read_cross_az_traffic_bytes = sum.read_cross_az_traffic_bytes.saturating_add(read);
    sum.write_cross_az_traffic_bytes = sum.write_cross_az_traffic_bytes.saturating_add(write);
}
