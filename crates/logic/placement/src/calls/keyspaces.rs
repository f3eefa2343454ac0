//! Calls about keyspaces.

use std::collections::BTreeMap;

use proto::keyspacepb::{self, KeyspaceMeta};

use super::{Answer, Plan};
use crate::{Change, DEFAULT_KEYSPACE_ID, Placement};

impl Placement {
    /// LoadKeyspace: by name.
    pub fn load_keyspace(
        &self,
        request: &keyspacepb::LoadKeyspaceRequest,
    ) -> Answer<keyspacepb::LoadKeyspaceResponse> {
        self.check_cluster(request.header.as_ref())?;
        let keyspace = self.keyspaces.named(&request.name)?;
        let header = Some(self.header());
        let keyspace = Some(keyspace);
        Ok(keyspacepb::LoadKeyspaceResponse { header, keyspace })
    }

    /// LookupKeyspace: by name, in any namespace. Names are unique.
    pub fn lookup_keyspace(
        &self,
        request: &keyspacepb::LookupKeyspaceRequest,
    ) -> Answer<keyspacepb::LookupKeyspaceResponse> {
        self.check_cluster(request.header.as_ref())?;
        let keyspaces = vec![self.keyspaces.named(&request.name)?];
        Ok(keyspacepb::LookupKeyspaceResponse { header: Some(self.header()), keyspaces })
    }

    /// LoadKeyspaceByID.
    pub fn load_keyspace_by_id(
        &self,
        request: &keyspacepb::LoadKeyspaceByIdRequest,
    ) -> Answer<keyspacepb::LoadKeyspaceResponse> {
        use keyspacepb::load_keyspace_by_id_request::Keyspace;
        self.check_cluster(request.header.as_ref())?;
        let id = match request.keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(Keyspace::Id(id)) => id,
            Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        let header = Some(self.header());
        let keyspace = Some(self.keyspaces.with_id(id)?);
        Ok(keyspacepb::LoadKeyspaceResponse { header, keyspace })
    }

    /// GetAllKeyspaces: from an id on, at most `limit` (0 means all).
    pub fn get_all_keyspaces(
        &self,
        request: &keyspacepb::GetAllKeyspacesRequest,
    ) -> Answer<keyspacepb::GetAllKeyspacesResponse> {
        use keyspacepb::get_all_keyspaces_request::StartKeyspace;
        self.check_cluster(request.header.as_ref())?;
        let start = match request.start_keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(StartKeyspace::StartId(id)) => id,
            Some(StartKeyspace::StartKeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
        let keyspaces = self.keyspaces.from(start).take(limit).collect();
        Ok(keyspacepb::GetAllKeyspacesResponse { header: Some(self.header()), keyspaces })
    }

    /// WatchKeyspaces: the keyspaces that changed after the point `seen` (0 for all there are) in
    /// the history of this placement driver, and the point reached now.
    pub fn keyspace_changes(&self, seen: u64) -> (keyspacepb::WatchKeyspacesResponse, u64) {
        let (keyspaces, reached) = self.keyspaces.changed(seen);
        (keyspacepb::WatchKeyspacesResponse { header: Some(self.header()), keyspaces }, reached)
    }

    /// UpdateKeyspaceState.
    pub fn update_keyspace_state(
        &self,
        request: &keyspacepb::UpdateKeyspaceStateRequest,
        wall_ms: u64,
    ) -> Plan<keyspacepb::UpdateKeyspaceStateResponse> {
        use keyspacepb::update_keyspace_state_request::Keyspace;
        self.check_cluster(request.header.as_ref())?;
        let id = match request.keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(Keyspace::Id(id)) => id,
            Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        let Change { rows, reply: keyspace } =
            self.keyspaces.plan_state(id, request.state, wall_ms)?;
        let header = Some(self.header());
        let keyspace = Some(keyspace);
        let reply = keyspacepb::UpdateKeyspaceStateResponse { header, keyspace };
        Ok(Change { rows, reply })
    }

    /// Creates a keyspace. PD's protocol has no call for it; the HTTP API does.
    pub fn create_keyspace(
        &self,
        name: &str,
        config: &BTreeMap<String, String>,
        wall_ms: u64,
    ) -> Plan<KeyspaceMeta> {
        self.create_keyspace_with_id(name, None, config, wall_ms)
    }

    /// The same with a chosen id, such as that of rows in a backup without names.
    pub fn create_keyspace_with_id(
        &self,
        name: &str,
        id: Option<u32>,
        config: &BTreeMap<String, String>,
        wall_ms: u64,
    ) -> Plan<KeyspaceMeta> {
        self.keyspaces.plan_creation(name, id, config, wall_ms)
    }

    /// Changes what is set about a keyspace: `None` takes an entry away. All or none, and only if
    /// the entries of `before` are what they say.
    pub fn configure_keyspace(
        &self,
        name: &str,
        changes: &BTreeMap<String, Option<String>>,
        before: &BTreeMap<String, Option<String>>,
    ) -> Plan<KeyspaceMeta> {
        self.keyspaces.plan_config(name, changes, before)
    }
}
