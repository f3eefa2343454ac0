//! Our consensus core beside the crate `raft` (the one that TiKV uses), in one process.
//!
//! In `bench/raft`:
//!
//! ```text
//!   cargo run --release                          both tables
//!   cargo run --release ours 3 256 256 1000000   one side alone, for a profiler: voters, size of a
//!   cargo run --release theirs 1 16 1 1000000    command, depth of the pipeline, commands
//! ```
//!
//! | module | purpose |
//! | --- | --- |
//! | `group` | nodes in memory and the turns in which they run, the same for both sides |
//! | `ours`, `theirs` | a node with its storage in memory, driven as its authors recommend |
//! | `entries` | processor time and allocations of a committed entry |
//! | `idle` | memory of idle groups |
//! | `measure` | the clock and the counting allocator |
//!
//! # Method
//!
//! An entry counts when all nodes of its group have applied it; the figures are sums over the
//! nodes, the storages in memory included. Depth 256 keeps 256 commands in flight, depth 1 waits
//! for each command. Logs are compacted at the same pace. Rounds of the two sides alternate, so
//! that a slowdown of the machine affects both sides; the ratio is the median of the rounds'
//! ratios. Processor time is the thread's, and is measured while allocations are not counted;
//! allocations are counted in a separate round, and do not differ from run to run. The payload is
//! counted for neither side: one command in memory, shared by all entries.
//!
//! The program fails if our core costs more than raft-rs in any row. The goals are printed beside
//! each row: half the cost of raft-rs for an entry, and a number of bytes for an idle member.

mod entries;
mod group;
mod idle;
mod measure;
mod ours;
mod theirs;

use std::process::ExitCode;

use crate::group::Load;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match (args.is_empty(), parse(&args)) {
        (true, _) => tables(),
        (false, Some((load, commands))) if args[0] == "theirs" => {
            entries::run_alone::<theirs::Theirs>(load, commands);
            ExitCode::SUCCESS
        }
        (false, Some((load, commands))) if args[0] == "ours" => {
            entries::run_alone::<ours::Ours>(load, commands);
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("usage: cargo run --release [ours|theirs VOTERS SIZE DEPTH COMMANDS]");
            ExitCode::from(2)
        }
    }
}

/// Parses the arguments after the side's name: the load and the number of commands.
fn parse(args: &[String]) -> Option<(Load, u64)> {
    let numbers: Vec<u64> = args.iter().skip(1).map_while(|word| word.parse().ok()).collect();
    let &[voters, size, depth, commands] = numbers.as_slice() else { return None };
    let sound = voters > 0 && size > 0 && depth > 0 && args.len() == numbers.len() + 1;
    let size = usize::try_from(size).ok()?;
    sound.then_some((Load { voters, size, depth }, commands))
}

fn tables() -> ExitCode {
    entries::print_head();
    let mut is_worse = false;
    for load in entries::loads() {
        let row = entries::measure(load);
        entries::print(&row);
        is_worse |= row.is_worse();
    }
    let idle = idle::measure();
    idle::print(&idle);
    if is_worse || idle.iter().any(idle::Row::is_worse) {
        eprintln!("\nours costs more than theirs somewhere");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
