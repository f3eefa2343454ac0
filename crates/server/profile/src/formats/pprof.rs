//! The messages of pprof's `profile.proto`, as far as a profile of processor time needs them.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use prost::Message;

/// All texts are places in `string_table`, which begins with the empty text.
#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    sample: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    string_table: Vec<String>,
    #[prost(uint64, tag = "9")]
    time_nanos: u64,
    #[prost(uint64, tag = "10")]
    duration_nanos: u64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(uint64, tag = "12")]
    period: u64,
}

#[derive(Clone, Copy, Message)]
struct ValueType {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    unit: u64,
}

#[derive(Message)]
struct Sample {
    /// The innermost first.
    #[prost(uint64, repeated, tag = "1")]
    location_id: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    value: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    label: Vec<Label>,
}

#[derive(Message)]
struct Label {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(uint64, tag = "2")]
    text: u64,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    line: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    name: u64,
}

/// A function and its location have the place of the function's name as their id.
pub(super) fn encode<'a>(profile: &'a super::Profile) -> Vec<u8> {
    let mut string_table = vec![String::new()];
    let mut places = BTreeMap::new();
    let mut place = |text: &'a str| -> u64 {
        *places.entry(text).or_insert_with(|| {
            string_table.push(text.to_owned());
            string_table.len() as u64 - 1
        })
    };
    let count = ValueType { kind: place("samples"), unit: place("count") };
    let time = ValueType { kind: place("cpu"), unit: place("nanoseconds") };
    let samples = profile.stacks.iter().map(|(stack, weight)| Sample {
        location_id: stack[1..].iter().rev().map(|name| place(name)).collect(),
        value: vec![weight.samples, weight.ns],
        label: vec![Label { key: place("thread"), text: place(&stack[0]) }],
    });
    let sample: Vec<Sample> = samples.collect();
    let mut ids: Vec<u64> = sample.iter().flat_map(|it| &it.location_id).copied().collect();
    ids.sort_unstable();
    ids.dedup();
    let location = |&id: &u64| Location { id, line: vec![Line { function_id: id }] };
    let message = Profile {
        sample_type: vec![count, time],
        sample,
        location: ids.iter().map(location).collect(),
        function: ids.iter().map(|&id| Function { id, name: id }).collect(),
        string_table,
        time_nanos: profile.began.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64,
        duration_nanos: profile.duration.as_nanos() as u64,
        period_type: Some(time),
        period: profile.period.as_nanos() as u64,
    };
    message.encode_to_vec()
}
