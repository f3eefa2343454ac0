//! etcd's requests of callers that may not use all keys.
//!
//! A request is judged when it arrives at the node that answers it. etcd judges a write once more
//! in the order of its log; here a write that is under way outlives a withdrawn permission.

use access::etcd::Leases;
use access::{Denied, Grant};
use bytes::Bytes;
use node::users::AuthInfo;
use tonic::Status;

use crate::Etcd;
use crate::status::{denied, leader_changed};

/// Lets `rule` judge a call, if its caller is restricted.
pub(crate) fn judge(
    caller: Option<&AuthInfo>,
    call: &str,
    rule: impl FnOnce(&Grant) -> Result<(), Denied>,
) -> Result<(), Status> {
    let Some((caller, grant)) = caller.and_then(|it| Some((it, it.restriction()?))) else {
        return Ok(());
    };
    rule(&grant).map_err(|refusal| {
        caller.witness().refused(call, &refusal);
        denied(&refusal)
    })
}

struct Attached(placement::etcd::EtcdKeys);

impl Leases for Attached {
    fn keys_of(&self, lease: i64) -> Box<dyn Iterator<Item = &Bytes> + '_> {
        Box::new(self.0.keys_of_lease(lease))
    }
}

impl Etcd {
    /// The same for a rule that looks at the keys of leases, at the leader.
    pub(crate) fn judge_with_leases(
        &self,
        caller: Option<&AuthInfo>,
        call: &str,
        rule: impl FnOnce(&Grant, &dyn Leases) -> Result<(), Denied>,
    ) -> Result<(), Status> {
        if caller.and_then(AuthInfo::restriction).is_none() {
            return Ok(());
        }
        let leases = Attached(self.replica().keys().map_err(|_| leader_changed())?);
        judge(caller, call, |grant| rule(grant, &leases))
    }
}

/// A refusal as the reason for a watch's end, in the words of gRPC in Go: clients look for them.
pub(crate) fn cancel_reason(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}
