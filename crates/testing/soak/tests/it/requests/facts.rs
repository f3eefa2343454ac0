//! The ids, timestamps and data of a node: with these a request gets past the first checks.

use base::Prng;
use base::codec::encode_bytes;
use proto::backup::backup_client::BackupClient;
use proto::pdpb::pd_client::PdClient;
use proto::tikvpb::tikv_client::TikvClient;
use proto::{backup, kvrpcpb, metapb, pdpb};
use tonic::Status;
use tonic::transport::Channel;

use crate::requests::places::Places;
use crate::requests::plans::Plans;

/// The keys of clients, without the prefix of a keyspace.
pub const KEYS: [&str; 6] = ["a", "b", "c", "k", "m", "z"];

/// The state of a node at the last look.
pub struct Facts {
    pub is_v2: bool,
    pub cluster_id: u64,
    /// Each region, with its replica on the node.
    pub regions: Vec<(metapb::Region, metapb::Peer)>,
    /// Few, so that the steps of a transaction meet. The oldest is first.
    pub timestamps: Vec<u64>,
    pub files: Vec<(String, u64)>,
    pub plans: Plans,
}

impl Facts {
    /// Writes raw keys, rows, a backup and a file of changes.
    pub async fn prepare(
        channel: &Channel,
        api_version: &str,
        places: &Places,
        prng: &mut Prng,
    ) -> Result<Self, Status> {
        let members =
            PdClient::new(channel.clone()).get_members(pdpb::GetMembersRequest::default()).await?;
        let mut facts = Self {
            is_v2: api_version == "2",
            cluster_id: members.into_inner().header.unwrap_or_default().cluster_id,
            regions: Vec::new(),
            timestamps: Vec::new(),
            files: Vec::new(),
            plans: Plans::choose(prng),
        };
        facts.look(channel, places).await?;
        facts.write(channel).await?;
        let changes = KEYS.map(|key| {
            let key =
                [encode_bytes(&facts.key(key, false)), (!facts.timestamps[0]).to_be_bytes().into()];
            let key = key.concat();
            [&(key.len() as u32).to_le_bytes()[..], &key, &1u32.to_le_bytes(), b"v"].concat()
        });
        std::fs::write(places.folder().join("changes.log"), changes.concat())
            .expect("there is room");
        facts.look(channel, places).await?;
        let request = backup::BackupRequest {
            cluster_id: facts.cluster_id,
            end_version: *facts.timestamps.last().expect("the look took a timestamp"),
            storage_backend: Some(places.local()),
            ..<_>::default()
        };
        let mut parts = BackupClient::new(channel.clone()).backup(request).await?.into_inner();
        while parts.message().await?.is_some() {}
        facts.files = places.files();
        Ok(facts)
    }

    /// A key in the default keyspace.
    pub fn key(&self, key: &str, is_raw: bool) -> Vec<u8> {
        let prefix: &[u8] = match (self.is_v2, is_raw) {
            (false, _) => b"",
            (true, true) => b"r\0\0\0",
            (true, false) => b"x\0\0\0",
        };
        [prefix, key.as_bytes()].concat()
    }

    /// The region that holds a key of the placement driver, else the first region.
    pub fn region_of(&self, key: &[u8]) -> &(metapb::Region, metapb::Peer) {
        let found = self.regions.iter().rfind(|(region, _)| region.start_key <= key);
        found.unwrap_or(&self.regions[0])
    }

    pub fn api_version(&self) -> i32 {
        if self.is_v2 { kvrpcpb::ApiVersion::V2 } else { kvrpcpb::ApiVersion::V1 }.into()
    }

    pub fn context(&self, key: &[u8]) -> Option<kvrpcpb::Context> {
        let (region, peer) = self.region_of(&encode_bytes(key));
        Some(kvrpcpb::Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(*peer),
            api_version: self.api_version(),
            ..<_>::default()
        })
    }

    /// The answers do not matter: each version of the API refuses a part of these writes.
    async fn write(&self, channel: &Channel) -> Result<(), Status> {
        let mut store = TikvClient::new(channel.clone());
        for key in KEYS.map(|key| self.key(key, true)) {
            let (context, value) = (self.context(&key), "raw".into());
            let key = key.into();
            store.raw_put(kvrpcpb::RawPutRequest { context, key, value, ..<_>::default() }).await?;
        }
        let own = KEYS.map(|key| (self.key(key, false), key.repeat(300).into_bytes()));
        let rows = self.plans.rows.iter();
        let rows =
            rows.map(|(key, value)| ([&self.key("", false), &key[..]].concat(), value.clone()));
        let mutations: Vec<_> = (own.into_iter().chain(rows))
            .map(|(key, value)| kvrpcpb::Mutation {
                key: key.into(),
                value: value.into(),
                ..<_>::default()
            })
            .collect();
        let request = kvrpcpb::PrewriteRequest {
            context: self.context(&mutations[0].key),
            primary_lock: mutations[0].key.clone(),
            mutations,
            start_version: self.timestamps[0],
            try_one_pc: true,
            ..<_>::default()
        };
        store.kv_prewrite(request).await.map(drop)
    }

    /// Learns the regions and files anew, and takes a timestamp.
    pub async fn look(&mut self, channel: &Channel, places: &Places) -> Result<(), Status> {
        self.files = places.files();
        let mut placement = PdClient::new(channel.clone());
        let header = Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..<_>::default() });
        let request =
            pdpb::ScanRegionsRequest { header: header.clone(), limit: 64, ..<_>::default() };
        let found = placement.scan_regions(request).await?.into_inner().regions;
        let found: Vec<_> = found.into_iter().filter_map(|it| it.region.zip(it.leader)).collect();
        if !found.is_empty() {
            self.regions = found;
        }
        let request = tokio_stream::once(pdpb::TsoRequest { header, count: 1, ..<_>::default() });
        let answer = placement.tso(request).await?.into_inner().message().await?;
        if let Some(now) = answer.and_then(|answer| answer.timestamp) {
            self.timestamps.drain(..self.timestamps.len().saturating_sub(2));
            self.timestamps.push((now.physical as u64) << 18 | now.logical as u64);
        }
        Ok(())
    }
}
