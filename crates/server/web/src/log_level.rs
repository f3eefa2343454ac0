//! How much the process writes into its log, changed while it runs. The program that sets the log
//! up says how; a node that is embedded in another program leaves the log alone.

use std::sync::OnceLock;

use serde_json::{Map, Value};

/// Takes a level such as `debug`, or a filter such as `info,pontoon_store=debug`.
pub type SetLogLevel = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

static SET: OnceLock<SetLogLevel> = OnceLock::new();

/// From now on people can change the level over HTTP. The first call counts.
pub fn let_log_level_change(set: SetLogLevel) {
    let _ = SET.set(set);
}

/// Changes the level. An error says what is wrong with it.
pub fn set_log_level(level: &str) -> Result<(), String> {
    SET.get().ok_or("the program of this node keeps its log by itself")?(level)
}

/// Whether the body of a change names a setting of the log, which each node has for itself.
pub(crate) fn is_for_node(body: &Map<String, Value>) -> bool {
    body.keys().any(|name| is_of_log(name))
}

pub(crate) fn is_of_log(name: &str) -> bool {
    name.starts_with("log.") || name == "log-level"
}
