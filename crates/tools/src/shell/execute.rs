//! Carries out commands, and shows the cluster and the help.

use access::ShownKey;
use bytes::Bytes;
use client::remote::{GrpcLink, Placement, RegionInfo};
use client::{Db, Keys, Txn};
use proto::metapb;
use serde_json::{Value, json};

use super::command::{Action, Command, Group, LIMIT_DEFAULT, Usage, find, usages};
use super::output::{Output, shorten};
use crate::connection::Connection;
use crate::{CommandError, keyspaces};

/// A connected shell without its input.
pub(super) struct Session<'a> {
    pub(super) connection: &'a Connection,
    /// The id of the keyspace in use, and its name unless it is the first.
    pub(super) keyspace: (u32, Option<String>),
    /// The transaction in progress.
    pub(super) txn: Option<Txn<GrpcLink>>,
    /// That transaction has put or deleted a key.
    pub(super) has_writes: bool,
    pub(super) out: Output<'a>,
}

/// Whether to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Line,
    /// A `cas` has not swapped: a strict shell stops.
    NotSwapped,
    End,
}

impl<'a> Session<'a> {
    pub(super) fn db(&self) -> Db<GrpcLink> {
        self.connection.db.in_keyspace(self.keyspace.0)
    }

    pub(super) fn placement(&self) -> &'a Placement {
        self.connection.db.link().placement()
    }

    /// Carries out one command.
    pub(super) async fn execute(&mut self, action: Action) -> Result<Next, CommandError> {
        let connection = self.connection;
        let next = connection.explain(self.act(action)).await?;
        self.out.flush().map(|()| next)
    }

    async fn act(&mut self, action: Action) -> Result<Next, CommandError> {
        match action {
            Action::Released(command) => return self.carry_out(command).await,
            Action::Count(range) => self.count(range).await?,
            Action::PutFile(key, path, ttl_s) => self.put_file(&key, &path, ttl_s).await?,
            Action::GetFile(key, path) => self.get_file(&key, &path).await?,
            Action::Keyspaces => {
                let page = keyspaces::ask(self.connection, "").await?;
                self.out.table(&keyspaces::table(&page))?;
            }
            Action::Use(name) => {
                self.enter(name).await?;
                self.out.ok()?;
            }
        }
        Ok(Next::Line)
    }

    /// Goes on in another keyspace.
    pub(super) async fn enter(&mut self, name: String) -> Result<(), CommandError> {
        if self.txn.is_some() {
            return Err(CommandError::new("a transaction has one keyspace: commit or rollback"));
        }
        self.keyspace = (keyspaces::id_of(self.connection, &name).await?, Some(name));
        Ok(())
    }

    async fn carry_out(&mut self, command: Command) -> Result<Next, CommandError> {
        match command {
            Command::Get(keys) => self.get(&keys).await?,
            Command::Put(key, value, ttl_s) => self.put(&key, value, ttl_s).await?,
            Command::Delete(keys) => self.delete(&keys).await?,
            Command::Scan { start, end, limit, reverse } => {
                self.show_range(&start, &end, limit, reverse).await?;
            }
            Command::DeleteRange(start, end) => self.delete_range(&start, &end).await?,
            Command::Cas(key, expected, new) => return self.cas(&key, expected, new).await,
            Command::Ttl(key) => self.ttl(&key).await?,
            Command::Begin(pessimistic) => self.begin(pessimistic).await?,
            Command::Commit => self.commit().await?,
            Command::Rollback => self.rollback().await?,
            Command::Lock(keys) => self.lock(&keys).await?,
            Command::Mvcc(key) => self.mvcc(&key).await?,
            Command::Rows(table, limit) => self.rows(table, limit).await?,
            Command::Locks(start, end, limit) => self.locks(&start, &end, limit).await?,
            Command::Regions(key, limit) => self.regions(&key, limit).await?,
            Command::Stores => self.stores().await?,
            Command::Status => self.status().await?,
            Command::Members => self.members().await?,
            Command::Help(name) => self.help(name.as_deref())?,
            Command::Quit => return Ok(Next::End),
        }
        Ok(Next::Line)
    }

    async fn regions(&mut self, key: &[u8], limit: usize) -> Result<(), CommandError> {
        let api = Keys::raw(self.connection.version).in_keyspace(self.keyspace.0);
        let start =
            if key.is_empty() { Bytes::new() } else { api.placement_key(&api.data_key(key)) };
        let mut regions = self.placement().regions(&start, limit.saturating_add(1)).await?;
        let more = shorten(&mut regions, limit);
        for info in &regions {
            self.out.answer(&self.region_line(info), &self.region_json(info))?;
        }
        self.out.tell_of(more, "regions")
    }

    fn region_json(&self, RegionInfo { region, leader, .. }: &RegionInfo) -> Value {
        let leader = leader.filter(|peer| peer.id != 0).map(|peer| peer.store_id);
        let stores: Vec<_> = region.peers.iter().map(|peer| peer.store_id).collect();
        let [start, end] = [&region.start_key, &region.end_key].map(|key| self.out.show(key));
        json!({ "id": region.id, "start": start, "end": end, "leader": leader, "stores": stores })
    }

    fn region_line(&self, info: &RegionInfo) -> String {
        let region = &info.region;
        let bound = |key: &Bytes, none: &str| match key.is_empty() {
            true => none.to_owned(),
            false if self.out.hex => self.out.show(key),
            false => ShownKey::of_border(key).to_string(),
        };
        let epoch = region.region_epoch.as_ref();
        let epoch = epoch.map_or("?".into(), |e| format!("{}/{}", e.conf_ver, e.version));
        let leader = info.leader.as_ref().filter(|peer| peer.id != 0);
        let leader = leader.map_or("none".into(), |peer| format!("store {}", peer.store_id));
        let stores: Vec<_> = region.peers.iter().map(|peer| peer.store_id.to_string()).collect();
        format!(
            "region {}  [{}, {})  epoch {epoch}  leader {leader}  on stores {}",
            region.id,
            bound(&region.start_key, "first"),
            bound(&region.end_key, "last"),
            stores.join(", ")
        )
    }

    async fn stores(&mut self) -> Result<(), CommandError> {
        for store in self.placement().stores().await? {
            let json = json!({
                "id": store.id, "address": store.address,
                "state": store.state().as_str_name(), "version": store.version,
            });
            self.out.answer(&store_line(&store), &json)?;
        }
        Ok(())
    }

    async fn status(&mut self) -> Result<(), CommandError> {
        let placement = self.placement();
        let members = placement.members().await?;
        let stores = placement.stores().await?;
        let regions = placement.regions(b"", usize::MAX).await?;
        let led = regions.iter().filter(|r| r.leader.as_ref().is_some_and(|peer| peer.id != 0));
        let leader = members.leader.as_ref().and_then(|leader| leader.client_urls.first());
        let up = stores.iter().filter(|store| store.state() == metapb::StoreState::Up).count();
        let led = led.count();
        let json = json!({
            "cluster": placement.cluster_id(), "leader": leader, "members": members.members.len(),
            "stores": stores.len(), "stores_up": up, "regions": regions.len(), "regions_led": led,
        });
        let leader = leader.map_or("none", String::as_str);
        let lines = [
            format!("cluster    {}", placement.cluster_id()),
            format!("placement  {leader} leads {} members", members.members.len()),
            format!("stores     {up} up of {}", stores.len()),
            format!("regions    {}, {led} with a leader", regions.len()),
        ];
        self.out.answer(&lines.join("\n"), &json)
    }

    async fn members(&mut self) -> Result<(), CommandError> {
        let reply = self.placement().members().await?;
        let leader = reply.leader.as_ref().map_or(0, |leader| leader.member_id);
        for member in &reply.members {
            let mark = if member.member_id == leader { "  leader" } else { "" };
            let urls = member.client_urls.join(" ");
            let json = json!({
                "id": member.member_id, "name": member.name, "urls": member.client_urls,
                "leads": member.member_id == leader,
            });
            let text = format!("{}  {}  {urls}{mark}", member.member_id, member.name);
            self.out.answer(&text, &json)?;
        }
        Ok(())
    }

    fn help(&mut self, name: Option<&str>) -> Result<(), CommandError> {
        let Some(name) = name else {
            for (group, title) in Group::ALL {
                self.out.line(title)?;
                for row in usages().filter(|row| row.group == group) {
                    self.out.line(&format!("  {}", help_line(row)))?;
                }
            }
            return self.out.line(&format!(
                "\nKeys and values: words, or \"in quotes\"; \\xNN \\n \\t \\\\ \\\" are bytes.\n\
                 'Single quotes' keep their text as it is.\n\
                 TO is not included, and \"\" means: to the last key. LIMIT is {LIMIT_DEFAULT} \
                 unless given.",
            ));
        };
        let row = find(name).ok_or_else(|| {
            CommandError::new(format!("'{name}' is not a command: help lists them"))
        })?;
        self.out.line(&help_line(row))
    }
}

fn help_line(row: &Usage) -> String {
    format!("{:<42}{}", format!("{} {}", row.name, row.arguments), row.about)
}

fn store_line(store: &metapb::Store) -> String {
    format!("store {}  {}  {:?}  version {}", store.id, store.address, store.state(), store.version)
}
