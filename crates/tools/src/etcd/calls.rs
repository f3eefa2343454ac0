//! The calls of a restore. Each may be sent twice, and is tried again until the patience ends.

use std::time::{Duration, Instant};

use access::keyspaces;
use bytes::Bytes;
use client::LinkError;
use client::remote::{CALL_TIMEOUT, Placement};
use etcd_snapshot::{fill_of_mark, row_of_users};
use proto::SignedChannel;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, RangeRequest, RangeResponse};
use proto::pontoonpb::backups_client::BackupsClient;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::fill::Step;
use proto::pontoonpb::{AccessTable, Adopt, ControlRequest, ControlResponse, Describe, Fill};
use tonic::{Code, Response, Status};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Keys in one answer of the comparison.
const RANGE_KEYS: i64 = 4_096;

/// Why a restore stops.
pub(super) enum Stop {
    /// The cluster's keys do not allow it.
    Refused(String),
    /// Another run may get further.
    Failed(String),
}

pub(super) struct Calls {
    pub(super) placement: Placement,
    pub(super) patience: Duration,
    /// See [`Fill::name`].
    pub(super) name: String,
}

impl Calls {
    pub(super) async fn patiently<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(SignedChannel) -> F,
    ) -> Result<T, Stop> {
        let began = Instant::now();
        loop {
            let answer = call(self.placement.leader_channel());
            let why = match tokio::time::timeout(CALL_TIMEOUT.min(self.patience), answer).await {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) if status.code() == Code::Unimplemented => {
                    let text = "the cluster is no Pontoon, or its leader runs an earlier release";
                    return Err(Stop::Refused(text.to_owned()));
                }
                Ok(Err(status)) if client::is_denied(&status) => {
                    return Err(Stop::Failed(status.message().to_owned()));
                }
                Ok(Err(status)) => LinkError::from(&status).to_string(),
                Err(_) => "no answer in time".to_owned(),
            };
            if began.elapsed() >= self.patience {
                let waited = began.elapsed().as_secs();
                let text = format!("the cluster has made no progress for {waited} s: {why}");
                return Err(Stop::Failed(text));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
            self.placement.find_leader().await;
        }
    }

    pub(super) async fn step(&self, step: Step) -> Result<ControlResponse, Stop> {
        self.control(Task::Fill(Fill { name: self.name.clone(), step: Some(step) })).await
    }

    /// Adds the users and roles whose names are free. Returns lines for people. A trial only looks
    /// for a reason to refuse.
    pub(super) async fn adopt(
        &self,
        users: &AccessTable,
        is_trial: bool,
    ) -> Result<Vec<String>, Stop> {
        if users.users.is_empty() && users.roles.is_empty() {
            return Ok(Vec::new());
        }
        let cluster = self.control(Task::Describe(Describe {})).await?.description;
        let (mut users, mut notices) = (users.clone(), Vec::new());
        if cluster.unwrap_or_default().api_version == 2 {
            notices.extend(leave_out_keyspaces(&mut users));
        }
        let page = Adopt { rows: vec![row_of_users(&users)], is_trial, ..Adopt::default() };
        notices.extend(self.control(Task::Adopt(page)).await?.notices);
        Ok(notices)
    }

    /// The name of the unfinished restore, if there is one.
    pub(super) async fn unfinished(&self) -> Result<Option<String>, Stop> {
        let cluster = self.control(Task::Describe(Describe {})).await?.description;
        let marks = cluster.unwrap_or_default().marks;
        Ok(marks.iter().find_map(|mark| fill_of_mark(mark)).map(str::to_owned))
    }

    async fn control(&self, task: Task) -> Result<ControlResponse, Stop> {
        let request = &ControlRequest { cluster_id: self.placement.cluster_id(), task: Some(task) };
        let call = |leader: SignedChannel| async move {
            let answer = BackupsClient::new(leader.clone()).control(request.clone()).await?;
            if answer.get_ref().is_early {
                // Any request to compact sets the sweep going, also one that is refused.
                let _ = KvClient::new(leader).compact(CompactionRequest::default()).await;
                return Err(Status::unavailable("the history of deleted keys is being removed"));
            }
            Ok(answer)
        };
        match self.patiently(call).await? {
            answer if answer.refusal.is_empty() => Ok(answer),
            answer => Err(Stop::Refused(answer.refusal)),
        }
    }

    /// The first keys from `key` up to `range_end`.
    pub(super) async fn range(&self, key: Bytes, range_end: Bytes) -> Result<RangeResponse, Stop> {
        let request = &RangeRequest { key, range_end, limit: RANGE_KEYS, ..<_>::default() };
        let call = |leader| async move {
            KvClient::new(leader).max_decoding_message_size(usize::MAX).range(request.clone()).await
        };
        self.patiently(call).await
    }
}

/// A snapshot has no names of keyspaces, and here an id may be that of anybody's keyspace. Returns
/// lines for people.
fn leave_out_keyspaces(users: &mut AccessTable) -> Vec<String> {
    let mut notices = Vec::new();
    for role in &mut users.roles {
        let name = String::from_utf8_lossy(&role.name);
        if keyspaces::take_out(&mut role.key_permission) {
            let text = "is restored without its permissions on keyspaces: grant them again";
            notices.push(format!("role {name:?} {text}"));
        }
        if role.key_permission.iter().any(keyspaces::reaches_any) {
            notices.push(format!("role {name:?} has a range that also holds keys of keyspaces"));
        }
    }
    notices
}
