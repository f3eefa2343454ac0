//! Makes a message of any type from its descriptor. The name of a field tells which value is tame.

use base::codec::encode_bytes;
use prost::Message;
use prost_types::FieldDescriptorProto as Descriptor;
use prost_types::field_descriptor_proto::{Label, Type};
use proto::{kvrpcpb, metapb, resource_manager};

use crate::requests::facts::{Facts, KEYS};
use crate::requests::places::{FOREIGN, Places, is_place};
use crate::requests::plans::Plan;
use crate::requests::schema::{self, Method};
use crate::requests::values::Dice;
use crate::requests::wire::{Field, Tree, Value};

/// Messages within messages, and for the items of a long list.
const DEPTH_MAX: usize = 7;

/// Endings of the names of text fields that are known to be no place. Every other text field gets a
/// place of the test.
const PLAIN_TEXTS: &str = "
    name names key value _id cf cfs kind version version_req hash source alias digest caller
    component reason message msg error tp types sql group location look_at_hold
";

/// Packages in which a name is that of a file in a storage.
const OF_FILES: [&str; 3] = [".import_sstpb.", ".pontoonpb.NewFile", ".pontoonpb.Layer"];

/// Fields that make most requests invalid, and so are seldom set.
const SELDOM: &str = "
    for_update_ts_constraints pessimistic_actions ttl ttls lease ignore_value ignore_lease
    cipher_info file_encryption_info sha256 prefix layers keyspace_scope rewrite_rule rewrite_rules
    range_offset range_length compression_type is_raw_kv max_commit_ts assertion_level service
    raw_resource_settings runaway_settings background_settings keyspace_id revision
";

/// Fields without which most requests are invalid, by their name or the end of their type.
const NEEDED: &str = "
    .Context .RequestHeader .RegionEpoch .Peer .StorageBackend .SSTMeta .ResourceGroup .TokenBucket
    .GroupRequestUnitSettings .TokenLimitSettings uuid cf_name kind name start_version start_ts
    commit_version commit_ts for_update_ts mutations primary_lock ranges data message
";

/// A request that the node took, with one number made wild. Such a request gets furthest.
pub fn vary(taken: &[Tree], dice: &mut Dice<'_>) -> Vec<Tree> {
    fn numbers<'a>(tree: &'a mut Tree, found: &mut Vec<&'a mut u64>) {
        for field in tree.0.iter_mut().filter(|it| !["context", "header"].contains(&it.name)) {
            match &mut field.value {
                Value::Varint(number) => found.push(number),
                Value::Message(inner) => numbers(inner, found),
                _ => {}
            }
        }
    }
    let mut messages = taken.to_vec();
    let mut found = Vec::new();
    messages.iter_mut().for_each(|message| numbers(message, &mut found));
    if !found.is_empty() {
        let place = dice.prng.below(found.len() as u64) as usize;
        *found[place] = dice.wild_number();
    }
    messages
}

/// The empty command of a batch is answered as late as it asks, which may be never.
pub fn shorten_delays(tree: &mut Tree) {
    for field in &mut tree.0 {
        match &mut field.value {
            Value::Varint(millis) if field.name == "delay_time" => *millis = (*millis).min(1_000),
            Value::Message(inner) => shorten_delays(inner),
            _ => {}
        }
    }
}

/// The source of one request.
pub struct Maker<'a> {
    method: &'a Method,
    /// The place of the message in its stream.
    position: usize,
    dice: Dice<'a>,
    facts: &'a Facts,
    places: &'a Places,
    /// The keys are raw keys.
    is_raw: bool,
    /// The keys have the form in which the placement driver and the engine know them.
    is_encoded: bool,
    region: &'a (metapb::Region, metapb::Peer),
    file: (String, u64),
    plan: Plan,
    /// The place in a long list, which makes the keys of its items differ.
    item: Option<u16>,
}

impl<'a> Maker<'a> {
    pub fn new(
        method: &'a Method,
        mut dice: Dice<'a>,
        facts: &'a Facts,
        places: &'a Places,
    ) -> Self {
        let is_raw = match method.path.starts_with("/tikvpb") && !method.path.contains("Commands") {
            true => method.path.contains("Raw") != dice.prng.one_in(20),
            false => method.path.contains("Raw") || dice.prng.one_in(3),
        };
        let key = encode_bytes(&facts.key(dice.pick(&KEYS), is_raw));
        let is_encoded = ["/pdpb", "/import"].iter().any(|it| method.path.starts_with(it));
        Self {
            method,
            position: 0,
            is_raw,
            is_encoded: is_encoded != dice.prng.one_in(5),
            region: facts.region_of(&key),
            file: dice.pick(&facts.files),
            plan: dice.pick(&facts.plans.all),
            item: None,
            dice,
            facts,
            places,
        }
    }

    /// The messages of a call.
    pub fn request(&mut self) -> Vec<Tree> {
        let method = self.method;
        let count = if method.takes_stream { self.dice.pick(&[0, 1, 2, 2, 3, 6]) } else { 1 };
        let message = |position| {
            self.position = position;
            self.message(&method.input, 0)
        };
        (0..count).map(message).collect()
    }

    fn message(&mut self, kind: &str, depth: usize) -> Tree {
        let message = schema::message(kind);
        let mut of_oneof = |index| {
            let members = message.field.iter().filter(|it| it.oneof_index == Some(index as i32));
            let members: Vec<i32> = members.map(Descriptor::number).collect();
            // As a rule a stream has the first kind of message once, and then the second kind.
            match self.method.takes_stream && depth == 0 && !self.dice.prng.one_in(5) {
                true => members[self.position.min(1).min(members.len() - 1)],
                false => self.dice.pick(&members),
            }
        };
        let chosen: Vec<i32> = (0..message.oneof_decl.len()).map(&mut of_oneof).collect();
        let mut fields = Vec::new();
        for field in &message.field {
            if field.oneof_index.is_some() && !chosen.contains(&field.number()) {
                continue;
            }
            let count = self.count(kind, field, depth);
            let outer_item = self.item;
            for item in 0..count {
                self.item = if count > 3 { Some(item as u16) } else { outer_item };
                let value = self.value(kind, field, depth);
                fields.push(Field { name: field.name(), number: field.number() as u32, value });
            }
            self.item = outer_item;
        }
        Tree(fields)
    }

    /// How often a field is in its message.
    fn count(&mut self, kind: &str, field: &Descriptor, depth: usize) -> usize {
        let inner = field.type_name();
        // An empty place stands for a default place.
        if field.r#type() == Type::String && is_place(field.name()) {
            return 1;
        }
        if FOREIGN.contains(&inner) || field.r#type() == Type::Message && depth >= DEPTH_MAX {
            return 0;
        }
        let is_needed = self.fact(kind, field.name()).is_some()
            || NEEDED.split_whitespace().any(|it| inner.ends_with(it) || field.name() == it);
        let is_there = match () {
            () if is_needed => !(self.dice.is_wild() && self.dice.prng.one_in(8)),
            () if SELDOM.split_whitespace().any(|it| it == field.name()) => {
                self.dice.prng.one_in(6)
            }
            () if kind == ".kvrpcpb.Context" => self.dice.is_wild() && self.dice.prng.one_in(3),
            () if field.oneof_index.is_some() && !field.proto3_optional() => !self.dice.is_wild(),
            // Most switches and choices select a rare way.
            () if matches!(field.r#type(), Type::Bool | Type::Enum) => self.dice.prng.one_in(3),
            () => !self.dice.prng.one_in(if depth < 3 { 6 } else { 2 }),
        };
        match is_there {
            true if field.label() == Label::Repeated && self.item.is_none() => self.dice.count(),
            is_there => usize::from(is_there),
        }
    }

    /// The number that the node expects in a field.
    fn fact(&self, kind: &str, name: &str) -> Option<u64> {
        let (region, peer) = self.region;
        let epoch = region.region_epoch.unwrap_or_default();
        Some(match (kind, name) {
            (_, "cluster_id") => self.facts.cluster_id,
            (_, "region_id" | "region_ids" | "regions_id") | (".metapb.Region", "id") => region.id,
            (_, "store_id" | "store_ids") | (".metapb.Store", "id") => peer.store_id,
            (".metapb.Peer", "id") | (".eraftpb.Message", "to") => peer.id,
            (".metapb.RegionEpoch", "conf_ver") => epoch.conf_ver,
            (".metapb.RegionEpoch", "version") => epoch.version,
            (_, "api_version") => self.facts.api_version() as u64,
            (".metapb.Cluster", "id") => self.facts.cluster_id,
            (".kvrpcpb.Mutation", "op") if self.method.path.ends_with("PessimisticLock") => {
                kvrpcpb::Op::PessimisticLock as u64
            }
            (".resource_manager.ResourceGroup", "mode") => {
                resource_manager::GroupMode::RuMode as u64
            }
            (".coprocessor.Request", "tp") => self.plan.kind,
            (".import_sstpb.SSTMeta" | ".import_sstpb.KVMeta", "length") => self.file.1,
            _ => return None,
        })
    }

    fn value(&mut self, kind: &str, field: &Descriptor, depth: usize) -> Value {
        let (name, inner) = (field.name(), field.type_name());
        match field.r#type() {
            Type::Message if inner == ".backup.StorageBackend" => {
                Value::Bytes(self.places.backend(&mut self.dice).encode_to_vec().into())
            }
            Type::Message | Type::Group => Value::Message(self.message(inner, depth + 1)),
            Type::String => Value::Bytes(self.text(kind, name).into()),
            Type::Bytes if kind == ".coprocessor.Request" && name == "data" => {
                self.plan.data(&mut self.dice)
            }
            Type::Bytes => {
                let tame = self.bytes(kind, name);
                Value::Bytes(self.dice.bytes(tame).into())
            }
            Type::Bool => Value::Varint(1),
            Type::Enum if self.fact(kind, name).is_none() && !self.dice.prng.one_in(20) => {
                Value::Varint(self.dice.pick(schema::numbers_of_enum(inner)) as u64)
            }
            Type::Double => Value::Fixed64(self.dice.float().to_bits()),
            Type::Float => Value::Fixed32((self.dice.float() as f32).to_bits()),
            Type::Fixed64 | Type::Sfixed64 => Value::Fixed64(self.dice.number()),
            Type::Fixed32 | Type::Sfixed32 => Value::Fixed32(self.dice.number() as u32),
            _ => Value::Varint(self.number(kind, name)),
        }
    }

    fn number(&mut self, kind: &str, name: &str) -> u64 {
        let is_time = ["_ts", "version", "safe_point", "timestamp", "_locks", "txn"];
        match self.fact(kind, name) {
            Some(fact) if !(self.dice.is_wild() && self.dice.prng.one_in(4)) => fact,
            // Such as a store that is yet to come.
            Some(fact) if self.dice.prng.one_in(2) => {
                fact.wrapping_add(self.dice.pick(&[1, 2, 100]))
            }
            None if !self.dice.is_wild() && is_time.iter().any(|it| name.ends_with(it)) => {
                let timestamps = &self.facts.timestamps;
                match ["commit", "end", "for_update", "current"].iter().any(|it| name.contains(it))
                {
                    true => timestamps[timestamps.len() - 1].saturating_add(1),
                    false => self.dice.pick(timestamps),
                }
            }
            None if !self.dice.is_wild() => self.dice.number(),
            _ => self.dice.wild_number(),
        }
    }

    fn text(&mut self, kind: &str, name: &str) -> String {
        let is_file = ["name", "claim_name", "files"].contains(&name);
        if is_file && OF_FILES.iter().any(|it| kind.starts_with(it)) {
            return self.file.0.clone();
        }
        // A prefix of etcd's keys, and no path of the machine.
        if name == "config_path" {
            return String::new();
        }
        if is_place(name) || !PLAIN_TEXTS.split_whitespace().any(|it| name.ends_with(it)) {
            return self.places.own(name);
        }
        match name {
            "cf" | "cfs" | "cf_name" => self.dice.text(&["default", "default", "write", "lock"]),
            "kind" => self.dice.text(&[if self.is_raw { "raw" } else { "txn" }]),
            "version" => self.dice.text(&["8.5.0"]),
            "copr_name" => self.dice.text(&[base::ROWS_PLUGIN]),
            // Few, so that the test can end every limit of a task.
            "task_id" => self.dice.pick(&TASKS).to_owned(),
            _ => self.dice.text(&["a", "b", "default", "DEFAULT", "gc_worker"]),
        }
    }

    fn bytes(&mut self, kind: &str, name: &str) -> Vec<u8> {
        let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        if has(&["uuid", "_iv", "table_id"]) {
            return vec![self.dice.pick(&[1, 2]); 16];
        }
        if name == "cipher_key" || kind == ".pontoonpb.Archive" {
            return vec![7; self.dice.pick(&[0, 16, 32])];
        }
        if kind == ".kvrpcpb.RawCoprocessorRequest" && name == "data" {
            return (self.dice.number() as u32).to_le_bytes().into();
        }
        if kind == ".coprocessor.KeyRange" {
            let side = &self.plan.range[usize::from(name == "end")];
            return [&self.facts.key("", false)[..], side].concat();
        }
        if kind == ".metapb.Region" && !self.dice.is_wild() {
            let region = &self.region.0;
            return if name == "end_key" { &region.end_key } else { &region.start_key }.to_vec();
        }
        if !has(&["key", "start", "end", "primary", "secondaries", "prefix", "border"]) {
            return self.dice.pick(&["v", "raw", "gc_worker"]).into();
        }
        let keys = match self.dice.prng.one_in(4) {
            false if has(&["end"]) => &KEYS[3..],
            false if has(&["start"]) => &KEYS[..3],
            _ => &KEYS,
        };
        let mut key = self.facts.key(self.dice.pick(keys), self.is_raw);
        key.extend(self.item.iter().flat_map(|item| item.to_be_bytes()));
        if self.is_encoded { encode_bytes(&key) } else { key }
    }
}

/// The tasks that may have a limit on the speed of downloads.
pub const TASKS: [&str; 2] = ["", "task"];
