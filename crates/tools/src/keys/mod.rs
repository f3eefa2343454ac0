//! `pontoon get`, `put`, `delete` and `scan`: one operation on transactional or raw keys.
//!
//! Arguments are checked before a connection is made. Hints go to standard error, so that standard
//! output holds data alone.

mod flags;
mod output;
mod scan;

use std::io::{self, IsTerminal, Read};

use base::limits::RAFT_ENTRY_SIZE_MAX;
use bytes::Bytes;
use client::remote::GrpcLink;
use client::{ApiVersion, ClientError, Db};

use self::flags::Shared;
pub use self::flags::{DeleteArgs, GetArgs, PutArgs, ScanArgs};
use self::output::{Format, print};
pub use self::scan::scan;
use crate::connection::Connection;
use crate::kind::Kind;
use crate::shell::{quote, to_hex};
use crate::{CommandError, complain, keyspaces, say};

/// Prints a key's value. The error for a missing key has exit code 2.
pub fn get(args: &GetArgs) -> Result<(), CommandError> {
    let flags = &args.shared;
    let (key, kind) = (flags.key(&args.key)?, flags.kind());
    let (value, has_other) = run(flags, async |db| {
        let value = match kind {
            Kind::Raw => db.raw().get(&key).await?,
            Kind::Transactional => db.snapshot().await?.get(&key).await?,
        };
        let has_other = value.is_none() && kind.other().has_key(db, &key).await;
        Ok((value, has_other))
    })?;
    let Some(value) = value else {
        let hint = if has_other {
            format!(", but exists as {}", way_to(kind.other()))
        } else {
            String::new()
        };
        return Err(CommandError::unmet(format!("{} is not found{hint}", quote(&key))));
    };
    let mut line = match (args.json, flags.hex) {
        (true, hex) => Format { json: true, hex }.row(&key, Some(&value[..])).into_bytes(),
        (false, true) => to_hex(&value).into_bytes(),
        (false, false) => value.to_vec(),
    };
    line.extend((!args.no_newline).then_some(b'\n'));
    print(&line).map(drop)
}

/// Writes a key. A transaction is retried after a conflict.
pub fn put(args: &PutArgs) -> Result<(), CommandError> {
    let flags = &args.shared;
    if args.ttl.is_some() && flags.kind() != Kind::Raw {
        return Err(CommandError::new("--ttl needs --raw: transactional keys do not expire"));
    }
    let (key, value) = (flags.key(&args.key)?, read_value(args)?);
    run(flags, async |db| {
        if flags.kind() == Kind::Raw {
            return Ok(db.raw().put(&key, value, args.ttl.unwrap_or(0)).await?);
        }
        let written = db.transact(async |txn| {
            txn.put(&key, value.clone());
            Ok::<_, ClientError>(())
        });
        Ok(Box::pin(written).await?)
    })?;
    say("ok");
    Ok(())
}

/// Deletes keys: transactional keys all or none, raw keys one by one.
pub fn delete(args: &DeleteArgs) -> Result<(), CommandError> {
    let flags = &args.shared;
    let keys: Vec<_> = args.keys.iter().map(|key| flags.key(key)).collect::<Result<_, _>>()?;
    run(flags, async |db| {
        if flags.kind() == Kind::Raw {
            for key in &keys {
                db.raw().delete(key).await?;
            }
        } else {
            let deleted = db.transact(async |txn| {
                keys.iter().for_each(|key| txn.delete(key));
                Ok::<_, ClientError>(())
            });
            Box::pin(deleted).await?;
        }
        let other = flags.kind().other();
        for key in &keys {
            if other.has_key(db, key).await {
                complain(format_args!("pontoon: {} still exists as {}", quote(key), way_to(other)));
            }
        }
        Ok(())
    })?;
    say("ok");
    Ok(())
}

/// The end of a hint about a key of this kind.
fn way_to(kind: Kind) -> &'static str {
    match kind {
        Kind::Raw => "a raw key: add --raw",
        Kind::Transactional => "a transactional key: leave out --raw",
    }
}

fn read_value(args: &PutArgs) -> Result<Bytes, CommandError> {
    let missing =
        || CommandError::new("the value is missing: give it after the key, or pipe it in");
    let given = match &args.value {
        Some(value) if value != "-" => value.as_encoded_bytes().to_vec(),
        None if io::stdin().is_terminal() => return Err(missing()),
        _ => read_input(RAFT_ENTRY_SIZE_MAX * if args.shared.hex { 2 } else { 1 })?,
    };
    // `put KEY $UNSET` in a script must not erase the value.
    if args.value.is_none() && given.is_empty() {
        return Err(missing());
    }
    args.shared.bytes("the value", &given).map(Bytes::from)
}

fn read_input(limit: usize) -> Result<Vec<u8>, CommandError> {
    let mut input = Vec::new();
    match io::stdin().take(limit as u64).read_to_end(&mut input) {
        Ok(length) if length < limit => Ok(input),
        Ok(_) => Err(CommandError::new("standard input: a value must be below 8 MiB")),
        Err(why) => Err(CommandError::new(format!("standard input: {why}"))),
    }
}

/// Connects, and runs `work` in the keyspace that the flags name.
fn run<T>(
    flags: &Shared,
    work: impl AsyncFnOnce(&Db<GrpcLink>) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    // The worker keeps the connection alive while this thread waits for the output's reader.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|why| CommandError::new(format!("cannot start: {why}")))?;
    let connection = Connection::open(&flags.tls, &flags.addr, flags.api_version, 1);
    let connection = runtime.block_on(connection).map_err(without_call)?;
    if connection.version == ApiVersion::V1Ttl && flags.kind() != Kind::Raw {
        return Err(CommandError::new(
            "a cluster of API version 1ttl has only raw keys: add --raw",
        ));
    }
    let keyspace = match &flags.keyspace {
        Some(name) => runtime.block_on(connection.explain(keyspaces::id_of(&connection, name)))?,
        None => 0,
    };
    let db = connection.db.in_keyspace(keyspace);
    let outcome = runtime.block_on(connection.explain(Box::pin(work(&db))));
    // A commit releases its last locks in the background.
    runtime.block_on(db.link().finish_tasks());
    outcome.map_err(without_call)
}

/// Drops the RPC's name from a permission error, which already says what the user may not do.
fn without_call(error: CommandError) -> CommandError {
    match error.to_string().split_once(" was refused: ") {
        Some((_, why)) if why.contains("permission denied") => CommandError::new(why),
        _ => error,
    }
}
