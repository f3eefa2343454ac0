//! The keys of TiKV and PD that have an equivalent of another name. A new key is a row of
//! [`ALIASES`].

use toml::{Table, Value};

use crate::{ByteSize, Config, Interval, keys};

/// Turns a value into the form of the own key. `None`: the value leaves the choice to the program.
pub(crate) type Convert = fn(&Value) -> Result<Option<Value>, String>;

/// The key of TiKV or PD, the own key, and the conversion. Of two rows for one own key the first
/// counts: clients connect to PD's address.
pub(crate) const ALIASES: &[(&str, &str, Convert)] = &[
    ("storage.data-dir", "data-dir", folder),
    ("client-urls", "listen", single_url),
    ("server.addr", "listen", as_is),
    ("advertise-client-urls", "advertise", single_url),
    ("server.advertise-addr", "advertise", as_is),
    ("pd.endpoints", "join", as_is),
    ("labels", "server.labels", as_is),
    ("memory-usage-limit", "memory-limit", size_unless_zero),
    ("server.end-point-slow-log-threshold", "slow-log-threshold", as_is),
    ("server.grpc-concurrent-stream", "server.streams-max", number),
    ("storage.block-cache.capacity", "storage.block-cache-mib", mib),
    ("storage.reserve-space", "storage.reserve-mib", mib),
    ("rocksdb.defaultcf.write-buffer-size", "storage.write-buffer-mib", mib),
    ("rocksdb.max-background-jobs", "storage.background-jobs", number),
    ("raftstore.raft-base-tick-interval", "raft.tick-ms", ms),
    ("raftstore.raft-election-timeout-ticks", "raft.election-ticks", number),
    ("raftstore.raft-heartbeat-ticks", "raft.heartbeat-ticks", number),
    ("raftstore.raft-log-gc-count-limit", "raft.log-entries-max", number),
    ("raftstore.raft-log-gc-size-limit", "raft.log-mib-max", mib),
    ("raftstore.region-max-size", "coprocessor.region-max-size", size_unless_zero),
    ("raftstore.region-split-size", "coprocessor.region-split-size", size_unless_zero),
    ("resolved-ts.advance-ts-interval", "raft.safe-ts-interval", as_is),
];

/// A node must not start with another value for these keys than the file means. The other keys tune
/// the node, and TiKV takes values for them that are out of range here.
const BINDING: [&str; 6] =
    ["data-dir", "listen", "advertise", "join", "server.labels", "memory-limit"];

/// The outcome of [`apply`].
#[derive(Default)]
pub(crate) struct Applied {
    /// The own keys that got their value from a key of TiKV or PD.
    pub(crate) keys: Vec<&'static str>,
    /// The keys that are not obeyed, and why.
    pub(crate) ignored: Vec<(String, String)>,
}

/// Takes the keys of TiKV and PD out of `given`, and sets their equivalents.
pub(crate) fn apply(config: &mut Config, given: &mut Table) -> Result<Applied, String> {
    let mut applied = Applied::default();
    let mut set_by: Vec<(&str, &str)> = Vec::new();
    for &(key, own, convert) in ALIASES {
        let Some(value) = keys::take(given, key) else { continue };
        let is_given = keys::get(given, own).is_some_and(|value| !keys::is_empty(value));
        let earlier = set_by.iter().find(|(set, _)| *set == own).map(|(_, by)| *by);
        let changed = convert(&value).and_then(|value| with(config, own, value));
        match (changed, earlier.or(is_given.then_some(own))) {
            (Ok(None), _) => {}
            (Ok(Some(changed)), Some(_)) if changed == *config => {}
            (_, Some(other)) => applied.ignored.push((key.into(), format!("{other} is set too"))),
            (Ok(Some(changed)), None) => {
                *config = changed;
                set_by.push((own, key));
                applied.keys.push(own);
            }
            (Err(why), None) if BINDING.contains(&own) => return Err(format!("{key}: {why}")),
            (Err(why), None) => applied.ignored.push((key.into(), why)),
        }
    }
    Ok(applied)
}

/// The configuration with another value for one key.
pub(crate) fn with(
    config: &Config,
    key: &str,
    value: Option<Value>,
) -> Result<Option<Config>, String> {
    let Some(value) = value else { return Ok(None) };
    let mut table = Table::try_from(config).map_err(|error| error.to_string())?;
    keys::set(&mut table, key, value);
    let changed: Config = table.try_into().map_err(|error| error.message().to_owned())?;
    match (config.check_numbers(), changed.check_numbers()) {
        (Ok(()), Err(error)) => Err(error.to_string().replacen("config: ", "", 1)),
        _ => Ok(Some(changed)),
    }
}

pub(crate) fn as_is(value: &Value) -> Result<Option<Value>, String> {
    Ok(Some(value.clone()))
}

/// TiKV's default, `./`, puts its folders below the working directory, as the default here does.
fn folder(value: &Value) -> Result<Option<Value>, String> {
    Ok((!matches!(value.as_str(), Some("./" | "."))).then(|| value.clone()))
}

fn single_url(value: &Value) -> Result<Option<Value>, String> {
    match keys::text(value) {
        urls if urls.contains(',') => Err("a node has one address: name only one".to_owned()),
        url => Ok(Some(url.into())),
    }
}

pub(crate) fn number(value: &Value) -> Result<Option<Value>, String> {
    let number = keys::text(value).parse::<i64>().map_err(|_| "a whole number is needed")?;
    Ok(Some(number.into()))
}

fn size_unless_zero(value: &Value) -> Result<Option<Value>, String> {
    Ok((keys::text(value).parse() != Ok(ByteSize(0))).then(|| value.clone()))
}

fn mib(value: &Value) -> Result<Option<Value>, String> {
    let ByteSize(bytes) = keys::text(value).parse()?;
    Ok(Some(i64::try_from(bytes.div_ceil(1 << 20)).expect("at most 44 bits").into()))
}

fn ms(value: &Value) -> Result<Option<Value>, String> {
    let Interval(time) = keys::text(value).parse()?;
    Ok(Some(i64::try_from(time.as_millis()).unwrap_or(i64::MAX).into()))
}
