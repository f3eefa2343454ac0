//! The need of every gRPC call that is served.

use std::collections::HashMap;
use std::sync::LazyLock;

use access::Need::{self, AllKeys, Keys, Nothing, User};
use access::{Right, Use};
use foldhash::fast::FixedState;

const MONITOR: Need = Need::Right(Right::Monitor);
const OPERATE: Need = Need::Right(Right::Operate);
const BACKUP: Need = Need::Right(Right::Backup);
const RESTORE: Need = Need::Right(Right::Restore);
const ROOT: Need = Need::Right(Right::Root);
const NODE: Need = Need::Right(Right::Node);

/// A service, a need, and the calls with that need. `*` marks a stream in either direction, and `!`
/// an administrative act for the audit log. The service Auth records its own acts.
const CALLS: &[(&str, Need, &str)] = &[
    ("grpc.health.v1.Health", Nothing, "Check Watch*"),
    // `access::tikv` has the finer needs of these calls.
    ("tikvpb.Tikv", Keys, "KvGet KvBatchGet KvScan KvBufferBatchGet KvScanLock KvPrewrite"),
    ("tikvpb.Tikv", Keys, "KvCommit KvPessimisticLock KVPessimisticRollback KvTxnHeartBeat"),
    ("tikvpb.Tikv", Keys, "KvFlush KvCheckTxnStatus KvCheckSecondaryLocks KvResolveLock"),
    ("tikvpb.Tikv", Keys, "KvCleanup KvBatchRollback KvDeleteRange MvccGetByKey ReadIndex"),
    ("tikvpb.Tikv", Keys, "RawGet RawBatchGet RawPut RawBatchPut RawDelete RawBatchDelete"),
    ("tikvpb.Tikv", Keys, "RawDeleteRange RawScan RawBatchScan RawGetKeyTTL RawCompareAndSwap"),
    ("tikvpb.Tikv", Keys, "RawChecksum RawCoprocessor Coprocessor"),
    // The stream judges each command.
    ("tikvpb.Tikv", User, "BatchCommands* GetStoreSafeTS GetHealthFeedback BroadcastTxnStatus"),
    ("tikvpb.Tikv", AllKeys(Use::Read), "MvccGetByStartTs GetLockWaitInfo"),
    ("tikvpb.Tikv", AllKeys(Use::Write), "KvPrepareFlashbackToVersion! KvFlashbackToVersion!"),
    ("tikvpb.Tikv", OPERATE, "SplitRegion!"),
    ("tikvpb.Tikv", RESTORE, "UnsafeDestroyRange!"),
    ("tikvpb.Tikv", NODE, "Raft* BatchRaft* Snapshot* CheckLeader"),
    ("deadlock.Deadlock", AllKeys(Use::Read), "GetWaitForEntries"),
    ("deadlock.Deadlock", NODE, "Detect*"),
    // A client that is refused here would try for minutes, and never tell why.
    ("pdpb.PD", Nothing, "GetMembers GetClusterInfo"),
    ("pdpb.PD", User, "Tso* GetMinTS IsBootstrapped GetStore GetAllStores GetRegion"),
    ("pdpb.PD", User, "GetPrevRegion GetRegionByID QueryRegion* ScanRegions BatchScanRegions"),
    ("pdpb.PD", User, "GetGCSafePoint GetGCSafePointV2 GetGCState GetExternalTimestamp"),
    ("pdpb.PD", MONITOR, "IsSnapshotRecovering GetClusterConfig GetOperator"),
    ("pdpb.PD", MONITOR, "GetAllGCSafePointV2 GetAllKeyspacesGCStates"),
    ("pdpb.PD", OPERATE, "PutClusterConfig! ScatterRegion SplitRegions! SplitAndScatterRegions!"),
    ("pdpb.PD", BACKUP, "SetGCBarrier DeleteGCBarrier SetGlobalGCBarrier DeleteGlobalGCBarrier"),
    ("pdpb.PD", BACKUP, "UpdateServiceGCSafePoint UpdateServiceSafePointV2"),
    // A safe point destroys the history of everybody's keys.
    ("pdpb.PD", RESTORE, "UpdateGCSafePoint! UpdateGCSafePointV2! SetExternalTimestamp!"),
    ("pdpb.PD", RESTORE, "AdvanceTxnSafePoint! AdvanceGCSafePoint! AllocID"),
    ("pdpb.PD", AllKeys(Use::Read), "LoadGlobalConfig WatchGlobalConfig*"),
    ("pdpb.PD", AllKeys(Use::Write), "StoreGlobalConfig"),
    ("pdpb.PD", NODE, "Bootstrap PutStore StoreHeartbeat RegionHeartbeat* ReportMinResolvedTS"),
    ("pdpb.PD", NODE, "AskSplit ReportSplit AskBatchSplit ReportBatchSplit"),
    ("keyspacepb.Keyspace", User, "LoadKeyspace LoadKeyspaceByID LookupKeyspace"),
    ("keyspacepb.Keyspace", MONITOR, "GetAllKeyspaces WatchKeyspaces*"),
    ("keyspacepb.Keyspace", OPERATE, "UpdateKeyspaceState!"),
    ("resource_manager.ResourceManager", User, "ListResourceGroups GetResourceGroup"),
    ("resource_manager.ResourceManager", User, "AcquireTokenBuckets*"),
    ("resource_manager.ResourceManager", OPERATE, "AddResourceGroup! ModifyResourceGroup!"),
    ("resource_manager.ResourceManager", OPERATE, "DeleteResourceGroup!"),
    ("meta_storagepb.MetaStorage", Keys, "Get Put Delete Watch*"),
    ("etcdserverpb.KV", Keys, "Range RangeStream* Put DeleteRange Txn"),
    ("etcdserverpb.KV", RESTORE, "Compact!"),
    ("pontoonpb.EtcdBundles", Keys, "Write"),
    ("etcdserverpb.Watch", Keys, "Watch*"),
    ("etcdserverpb.Lease", User, "LeaseGrant"),
    ("etcdserverpb.Lease", Keys, "LeaseRevoke LeaseKeepAlive* LeaseTimeToLive LeaseLeases"),
    // As in etcd 3.5: clients find the members before they log in.
    ("etcdserverpb.Cluster", Nothing, "MemberList"),
    ("etcdserverpb.Maintenance", Nothing, "Status"),
    ("etcdserverpb.Maintenance", User, "Alarm"),
    ("etcdserverpb.Maintenance", OPERATE, "Defragment! MoveLeader!"),
    ("etcdserverpb.Maintenance", BACKUP, "Hash HashKV Snapshot*!"),
    ("etcdserverpb.Auth", Nothing, "AuthStatus Authenticate"),
    // Of the caller itself, or else for root.
    ("etcdserverpb.Auth", User, "UserGet RoleGet"),
    ("etcdserverpb.Auth", ROOT, "AuthEnable AuthDisable UserAdd UserList UserDelete"),
    ("etcdserverpb.Auth", ROOT, "UserChangePassword UserGrantRole UserRevokeRole RoleAdd"),
    ("etcdserverpb.Auth", ROOT, "RoleList RoleDelete RoleGrantPermission RoleRevokePermission"),
    // Made of calls for keys, which pass the gate again.
    ("v3lockpb.Lock", User, "Lock Unlock"),
    ("v3electionpb.Election", User, "Campaign Proclaim Leader Observe* Resign"),
    // Most tasks need a right: see `backup_api`.
    ("pontoonpb.Backups", Keys, "Work Control"),
    ("pontoonpb.Access", NODE, "Follow"),
    ("backup.Backup", BACKUP, "backup*!"),
    ("logbackup.LogBackup", BACKUP, "GetLastFlushTSOfRegion SubscribeFlushEvent* FlushNow"),
    ("cdcpb.ChangeData", AllKeys(Use::Read), "EventFeed* EventFeedV2*"),
    ("import_sstpb.ImportSST", RESTORE, "Write* RawWrite* Download Apply Ingest MultiIngest"),
    ("import_sstpb.ImportSST", RESTORE, "ClearFiles DuplicateDetect* SetDownloadSpeedLimit"),
    ("import_sstpb.ImportSST", RESTORE, "SwitchMode! SuspendImportRPC! Compact!"),
    ("import_sstpb.ImportSST", RESTORE, "AddForcePartitionRange RemoveForcePartitionRange"),
    ("debugpb.Debug", MONITOR, "GetMetrics"),
    ("diagnosticspb.Diagnostics", MONITOR, "server_info"),
    ("diagnosticspb.Diagnostics", OPERATE, "search_log*"),
    ("resource_usage_agent.ResourceMeteringPubSub", MONITOR, "Subscribe*"),
];

/// Calls whose services judge a caller without a name: a watch is cancelled and its stream goes on,
/// and alarms are listed.
pub(crate) const FOR_NAMELESS: [&str; 2] =
    ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Maintenance/Alarm"];

/// The gate's knowledge of a call or a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) need: Need,
    pub(crate) is_stream: bool,
    pub(crate) is_act: bool,
}

impl Rule {
    /// A single call that the audit log does not record.
    pub(crate) const fn of(need: Need) -> Self {
        Self { need, is_stream: false, is_act: false }
    }
}

/// By path. The paths are fixed, so the hash needs no secret.
static RULES: LazyLock<HashMap<String, Rule, FixedState>> = LazyLock::new(|| {
    let mut rules = HashMap::default();
    for (service, need, calls) in CALLS {
        for call in calls.split(' ') {
            let path = format!("/{service}/{}", call.trim_end_matches(['*', '!']));
            let rule =
                Rule { need: *need, is_stream: call.contains('*'), is_act: call.contains('!') };
            assert!(rules.insert(path, rule).is_none(), "{service}/{call} is listed twice");
        }
    }
    rules
});

pub(crate) fn rule_of(path: &str) -> Option<Rule> {
    RULES.get(path).copied()
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_reflect::prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn each_listed_call_exists_and_is_marked_if_it_is_a_stream() {
        let mut found = 0;
        for file in FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap().file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let Some(rule) = rule_of(&path) else { continue };
                    let is_stream = method.client_streaming() || method.server_streaming();
                    assert_eq!(rule.is_stream, is_stream, "{path}");
                    found += 1;
                }
            }
        }
        let of_health = 2;
        assert_eq!(found + of_health, RULES.len());
    }
}
