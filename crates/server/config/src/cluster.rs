//! The keys of PD's file that describe a whole cluster. As in PD, the file gives a new cluster its
//! first settings; from then on the cluster keeps them, and `pontoon ctl set` changes them.

use placement::{Placement, Section};
use toml::Table;

use crate::keys;

const KEYSPACES: &str = "keyspace.pre-alloc";
const MODE: &str = "replication-mode.replication-mode";
const NAME: &str = "name";
const MEMBERS: &str = "initial-cluster";
const STATE: &str = "initial-cluster-state";

/// The file's wishes for the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    /// Keys with their sections, and values.
    pub(crate) settings: Vec<(String, String)>,
    /// Keyspaces that are to exist.
    pub keyspaces: Vec<String>,
    /// The key and value by which the file says that another node founds the cluster.
    pub(crate) founded_elsewhere: Option<(&'static str, String)>,
}

impl ClusterSettings {
    /// All keys.
    pub(crate) fn keys() -> Vec<String> {
        let others = [KEYSPACES, MODE, MEMBERS, STATE].map(str::to_owned);
        setting_keys().chain(others).collect()
    }

    /// Takes the keys out of `given`.
    pub(crate) fn take(given: &mut Table) -> Result<Self, String> {
        let name = keys::get(given, NAME).map(keys::text);
        let mut take = |key: &str| keys::take(given, key).map(|value| keys::text(&value));
        if take(MODE).is_some_and(|mode| mode != "majority") {
            return Err(format!("{MODE}: this version has only \"majority\""));
        }
        let members = take(MEMBERS).filter(|members| is_later_member(members, name.as_deref()));
        let state = take(STATE).filter(|state| state == "existing");
        let keyspaces = take(KEYSPACES).unwrap_or_default();
        let settings = setting_keys().filter_map(|key| take(&key).map(|value| (key, value)));
        let cluster = Self {
            settings: settings.collect(),
            keyspaces: keyspaces.split_terminator(',').map(str::to_owned).collect(),
            founded_elsewhere: members.map(|it| (MEMBERS, it)).or(state.map(|it| (STATE, it))),
        };
        Placement::check_settings(&cluster.changes()).map_err(|error| error.to_string())?;
        Ok(cluster)
    }

    /// The settings as the placement driver takes them.
    pub(crate) fn changes(&self) -> Vec<(&str, &str)> {
        self.settings.iter().map(|(key, value)| (&key[..], &value[..])).collect()
    }
}

fn setting_keys() -> impl Iterator<Item = String> {
    let all = placement::default_settings().into_iter();
    all.filter(|(_, name, _)| placement::has_effect(name)).map(|(section, name, _)| match section {
        Section::Schedule => format!("schedule.{name}"),
        Section::Replication => format!("replication.{name}"),
        Section::Server => format!("pd-server.{name}"),
    })
}

/// Whether the list `NAME=URL,...` has several members, and does not begin with `name`.
fn is_later_member(members: &str, name: Option<&str>) -> bool {
    let names = members.split(',').filter_map(|member| Some(member.split_once('=')?.0.trim()));
    let names: Vec<_> = names.collect();
    names.iter().any(|other| *other != names[0]) && name != Some(names[0])
}
