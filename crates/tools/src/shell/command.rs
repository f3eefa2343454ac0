//! The shell's commands: the command table, and the parser for a line. Also the default row limit
//! of scans, and the warning about pasted curly quotes (see `pasted.rs`).

use std::path::PathBuf;

use base::KeyRange;
use bytes::Bytes;
use client::{Expected, NewValue};

use super::escape::{Word, parse_hex, prefix_range, split, split_line};
use crate::{complain, pasted};

/// Rows or regions shown when the line names no limit.
pub(super) const LIMIT_DEFAULT: usize = 100;

/// A command, read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Values of keys.
    Get(Vec<Bytes>),
    /// Writes a value, to expire after so many seconds; 0 is never.
    Put(Bytes, Bytes, u64),
    /// Deletes keys.
    Delete(Vec<Bytes>),
    /// Pairs of a range, from one end.
    Scan {
        /// First key.
        start: Bytes,
        /// First key outside again; empty for none.
        end: Bytes,
        /// Rows at most.
        limit: usize,
        /// From the end on, backwards.
        reverse: bool,
    },
    /// Deletes a range.
    DeleteRange(Bytes, Bytes),
    /// Compares and swaps.
    Cas(Bytes, Expected, NewValue),
    /// Seconds that a value has left.
    Ttl(Bytes),
    /// Begins a transaction, a pessimistic one or not.
    Begin(bool),
    /// Commits it.
    Commit,
    /// Rolls the transaction back.
    Rollback,
    /// Locks keys in it, and shows their values.
    Lock(Vec<Bytes>),
    /// Everything that is stored about a key of transactions.
    Mvcc(Bytes),
    /// A number of rows of a table, by table id.
    Rows(i64, usize),
    /// Locks of transactions in a range, so many at most.
    Locks(Bytes, Bytes, usize),
    /// So many regions from the one of a key on.
    Regions(Bytes, usize),
    /// All stores.
    Stores,
    /// The cluster in short.
    Status,
    /// Members of the placement driver.
    Members,
    /// The table of commands, or one of them.
    Help(Option<String>),
    /// Ends the shell.
    Quit,
}

/// Any command. [`Command`] was released, and programs may match it, so later commands are here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Released(Command),
    Count(KeyRange),
    /// Writes a file's bytes as a value, to expire after so many seconds.
    PutFile(Bytes, PathBuf, u64),
    GetFile(Bytes, PathBuf),
    Keyspaces,
    Use(String),
}

/// Where a command belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// On raw keys, or on those of the transaction between `begin` and its end.
    Both,
    /// On raw keys, and so not within a transaction.
    Raw,
    /// On transactions.
    Transactions,
    /// On the cluster and the shell, at any time.
    Any,
}

impl Group {
    /// In the order of the table, with what is written above each.
    pub const ALL: [(Group, &str); 4] = [
        (Group::Both, "Raw keys; between begin and commit or rollback, the transaction's keys:"),
        (Group::Raw, "Raw keys only:"),
        (Group::Transactions, "Transactions:"),
        (Group::Any, "The cluster:"),
    ];
}

/// A row of the command table: name, arguments, description.
pub struct Usage {
    /// The command's group.
    pub group: Group,
    /// The name that is typed.
    pub name: &'static str,
    /// The command's arguments.
    pub arguments: &'static str,
    /// A one-line description of the command.
    pub about: &'static str,
    read: Reader,
}

#[derive(Clone, Copy)]
enum Reader {
    Released(Read),
    Later(ReadLater),
}

/// The commands that [`read`] knows.
pub const COMMANDS: [Usage; 21] = [
    both("get", "KEY...", "show the value of each key", |a| a.keys().map(Command::Get)),
    both("put", "KEY VALUE [ttl SECONDS]", "write a value; with ttl it expires (raw)", put),
    both("delete", "KEY...", "delete keys; missing ones are no error", |a| {
        a.keys().map(Command::Delete)
    }),
    both("scan", "FROM [TO] [LIMIT]", "show pairs from FROM up to TO, 100 by default", |a| {
        scan(a, false)
    }),
    both("rscan", "FROM [TO] [LIMIT]", "the same range, the last pair first", |a| scan(a, true)),
    raw("delete-range", "FROM TO", "delete all keys from FROM on, TO not included", |a| {
        a.between(2, 2)?;
        Ok(Command::DeleteRange(a.bytes(0)?, a.bytes(1)?))
    }),
    raw("cas", "KEY OLD|none NEW|none [ttl SECONDS]", "change KEY if it is OLD", cas),
    raw("ttl", "KEY", "seconds until the value expires", |a| {
        a.between(1, 1)?;
        a.bytes(0).map(Command::Ttl)
    }),
    txn("begin", "[pessimistic]", "begin a transaction; pessimistic: writes lock at once", begin),
    txn("commit", "", "make its writes visible, all of them or none", |a| a.alone(Command::Commit)),
    txn("rollback", "", "give it up", |a| a.alone(Command::Rollback)),
    txn("lock", "KEY...", "lock keys in it, and show their newest values", |a| {
        a.keys().map(Command::Lock)
    }),
    txn("mvcc", "KEY", "a key's lock and all its versions, at any time", |a| {
        a.between(1, 1)?;
        a.bytes(0).map(Command::Mvcc)
    }),
    txn("rows", "TABLE_ID [LIMIT]", "rows of a table of TiDB, column by column", rows),
    txn("locks", "[FROM] [TO] [LIMIT]", "locks of all transactions, at any time", locks),
    any("regions", "[KEY] [LIMIT]", "regions from the one that holds the raw KEY on", regions),
    any("stores", "", "stores, their addresses and states", |a| a.alone(Command::Stores)),
    any("status", "", "the cluster in short", |a| a.alone(Command::Status)),
    any("members", "", "members of the placement driver", |a| a.alone(Command::Members)),
    any("help", "[COMMAND]", "this table, or one row of it", |a| {
        a.between(0, 1)?;
        let name = a.words.first().map(|word| String::from_utf8_lossy(&word.bytes).into_owned());
        Ok(Command::Help(name))
    }),
    any("quit", "", "leave (also exit, Ctrl-D)", |a| a.alone(Command::Quit)),
];

/// The further commands of the shell.
const LATER: [Usage; 7] = [
    later(Group::Both, "prefix", "PREFIX [LIMIT]", "show pairs whose keys begin so", prefix),
    later(Group::Both, "count", "[FROM] [TO]", "count keys, all by default", |a| {
        a.between(0, 2)?;
        Ok(Action::Count(KeyRange::new(a.bound(0)?, a.bound(1)?)))
    }),
    later(Group::Both, "count-prefix", "PREFIX", "count keys that begin so", |a| {
        a.between(1, 1)?;
        Ok(Action::Count(prefix_range(&a.bytes(0)?)))
    }),
    later(Group::Both, "put-file", "KEY FILE [ttl SECONDS]", "write a file as the value", |a| {
        a.between(2, 4)?;
        Ok(Action::PutFile(a.bytes(0)?, a.text(1).into(), a.ttl(2)?))
    }),
    later(Group::Both, "get-file", "KEY FILE", "write the value into a file", |a| {
        a.between(2, 2)?;
        Ok(Action::GetFile(a.bytes(0)?, a.text(1).into()))
    }),
    later(Group::Any, "keyspaces", "", "keyspaces, in API version 2", |a| {
        a.between(0, 0).map(|()| Action::Keyspaces)
    }),
    later(Group::Any, "use", "KEYSPACE", "go on with the keys of another keyspace", |a| {
        a.between(1, 1).map(|()| Action::Use(a.text(0)))
    }),
];

type Read = fn(&Arguments<'_>) -> Result<Command, String>;
type ReadLater = fn(&Arguments<'_>) -> Result<Action, String>;
type Text = &'static str;

const fn later(group: Group, name: Text, arguments: Text, about: Text, read: ReadLater) -> Usage {
    Usage { group, name, arguments, about, read: Reader::Later(read) }
}

const fn both(name: Text, arguments: Text, about: Text, read: Read) -> Usage {
    Usage { group: Group::Both, name, arguments, about, read: Reader::Released(read) }
}

const fn raw(name: Text, arguments: Text, about: Text, read: Read) -> Usage {
    Usage { group: Group::Raw, name, arguments, about, read: Reader::Released(read) }
}

const fn txn(name: Text, arguments: Text, about: Text, read: Read) -> Usage {
    Usage { group: Group::Transactions, name, arguments, about, read: Reader::Released(read) }
}

const fn any(name: Text, arguments: Text, about: Text, read: Read) -> Usage {
    Usage { group: Group::Any, name, arguments, about, read: Reader::Released(read) }
}

/// The rows of all commands.
pub(super) fn usages() -> impl Iterator<Item = &'static Usage> {
    COMMANDS.iter().chain(&LATER)
}

/// The row of a command by its name, in any case.
pub fn find(name: &str) -> Option<&'static Usage> {
    let name = if name.eq_ignore_ascii_case("exit") { "quit" } else { name };
    usages().find(|usage| usage.name.eq_ignore_ascii_case(name))
}

/// Reads a line: none if it is blank or a comment. With `hex`, keys and values are hex digits.
pub fn read(line: &str, hex: bool) -> Result<Option<Command>, String> {
    match read_words(line, hex, split)? {
        None => Ok(None),
        Some(Action::Released(command)) => Ok(Some(command)),
        Some(_) => Err("this command has no form as a Command".to_owned()),
    }
}

/// The same for all commands, and with single quotes.
pub(super) fn read_action(line: &str, hex: bool) -> Result<Option<Action>, String> {
    let action = read_words(line, hex, split_line).map_err(|why| pasted::with_cause(&why, line))?;
    let words = action.as_ref().and_then(|_| split_line(line).ok()).unwrap_or_default();
    let mut bare = words.iter().filter(|word| !word.quoted);
    let found = bare.find_map(|word| {
        let word = std::str::from_utf8(&word.bytes).ok()?;
        Some((word, pasted::mark_in(word)?))
    });
    // Escapes are on purpose.
    if let Some((word, mark)) = found.filter(|_| pasted::mark_in(line).is_some()) {
        complain(format_args!("pontoon: {word:?} has {mark}, which count as a part of it"));
    }
    Ok(action)
}

fn read_words(
    line: &str,
    hex: bool,
    split: fn(&str) -> Result<Vec<Word>, String>,
) -> Result<Option<Action>, String> {
    if line.trim_start().starts_with('#') {
        return Ok(None);
    }
    let words = split(line)?;
    let Some((name, words)) = words.split_first() else { return Ok(None) };
    let name = String::from_utf8_lossy(&name.bytes).into_owned();
    let usage = find(&name).ok_or_else(|| format!("'{name}' is not a command: help lists them"))?;
    let arguments = Arguments { words, hex };
    let action = match usage.read {
        Reader::Released(read) => read(&arguments).map(Action::Released),
        Reader::Later(read) => read(&arguments),
    };
    action.map(Some).map_err(|why| {
        let space = if usage.arguments.is_empty() { "" } else { " " };
        format!("{why}: {}{space}{}", usage.name, usage.arguments)
    })
}

/// The words after the name.
struct Arguments<'a> {
    words: &'a [Word],
    hex: bool,
}

impl Arguments<'_> {
    fn between(&self, least: usize, most: usize) -> Result<(), String> {
        match self.words.len() {
            n if n < least => Err("too few arguments".to_owned()),
            n if n > most => Err("too many arguments".to_owned()),
            _ => Ok(()),
        }
    }

    fn alone(&self, command: Command) -> Result<Command, String> {
        self.between(0, 0).map(|()| command)
    }

    /// A key or a value.
    fn bytes(&self, at: usize) -> Result<Bytes, String> {
        let word = self.words.get(at).ok_or("too few arguments")?;
        if !self.hex {
            return Ok(word.bytes.clone().into());
        }
        let text = String::from_utf8_lossy(&word.bytes);
        parse_hex(&text).map(Bytes::from).ok_or_else(|| format!("'{text}' is not hex"))
    }

    /// A bound of a range, which is open if the line ends before.
    fn bound(&self, at: usize) -> Result<Bytes, String> {
        if at < self.words.len() { self.bytes(at) } else { Ok(Bytes::new()) }
    }

    /// A name.
    fn text(&self, at: usize) -> String {
        String::from_utf8_lossy(&self.words[at].bytes).into_owned()
    }

    fn limit(&self, at: usize) -> Result<usize, String> {
        if at < self.words.len() { self.number(at) } else { Ok(LIMIT_DEFAULT) }
    }

    fn keys(&self) -> Result<Vec<Bytes>, String> {
        self.between(1, usize::MAX)?;
        (0..self.words.len()).map(|at| self.bytes(at)).collect()
    }

    fn number<T: std::str::FromStr>(&self, at: usize) -> Result<T, String> {
        let text = String::from_utf8_lossy(&self.words[at].bytes);
        text.parse().map_err(|_| format!("'{text}' is not a number"))
    }

    /// The seconds of `ttl SECONDS` that may follow the first `at` words.
    fn ttl(&self, at: usize) -> Result<u64, String> {
        match self.words.get(at) {
            None => Ok(0),
            Some(word) if word.is("ttl") && self.words.len() == at + 2 => self.number(at + 1),
            Some(word) => Err(format!("'{}' is too much", String::from_utf8_lossy(&word.bytes))),
        }
    }
}

fn put(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(2, 4)?;
    Ok(Command::Put(arguments.bytes(0)?, arguments.bytes(1)?, arguments.ttl(2)?))
}

fn scan(arguments: &Arguments<'_>, reverse: bool) -> Result<Command, String> {
    arguments.between(1, 3)?;
    let (start, end, limit) = (arguments.bytes(0)?, arguments.bound(1)?, arguments.limit(2)?);
    Ok(Command::Scan { start, end, limit, reverse })
}

fn prefix(arguments: &Arguments<'_>) -> Result<Action, String> {
    arguments.between(1, 2)?;
    let (KeyRange { start, end }, limit) =
        (prefix_range(&arguments.bytes(0)?), arguments.limit(1)?);
    Ok(Action::Released(Command::Scan { start, end, limit, reverse: false }))
}

fn cas(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(3, 5)?;
    let ttl = arguments.ttl(3)?;
    let expected = match &arguments.words[1] {
        word if word.is("none") => Expected::Absent,
        _ => Expected::Value(arguments.bytes(1)?),
    };
    let new = match &arguments.words[2] {
        word if word.is("none") && ttl > 0 => return Err("what is deleted has no ttl".to_owned()),
        word if word.is("none") => NewValue::Absent,
        _ => NewValue::Value(arguments.bytes(2)?, ttl),
    };
    Ok(Command::Cas(arguments.bytes(0)?, expected, new))
}

fn begin(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(0, 1)?;
    match arguments.words.first() {
        None => Ok(Command::Begin(false)),
        Some(word) if word.is("pessimistic") => Ok(Command::Begin(true)),
        Some(word) if word.is("optimistic") => Ok(Command::Begin(false)),
        Some(word) => Err(format!("'{}' is no kind", String::from_utf8_lossy(&word.bytes))),
    }
}

fn locks(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(0, 3)?;
    Ok(Command::Locks(arguments.bound(0)?, arguments.bound(1)?, arguments.limit(2)?))
}

fn rows(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(1, 2)?;
    Ok(Command::Rows(arguments.number(0)?, arguments.limit(1)?))
}

fn regions(arguments: &Arguments<'_>) -> Result<Command, String> {
    arguments.between(0, 2)?;
    Ok(Command::Regions(arguments.bound(0)?, arguments.limit(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Command {
        read(line, false).expect(line).expect("the line is not blank")
    }

    #[test]
    fn lines_become_commands() {
        assert_eq!(command("get a b"), Command::Get(vec!["a".into(), "b".into()]));
        assert_eq!(command("PUT k \"\""), Command::Put("k".into(), Bytes::new(), 0));
        assert_eq!(command("put k v ttl 60"), Command::Put("k".into(), "v".into(), 60));
        let scan = |end: &'static str, limit, reverse| Command::Scan {
            start: "a".into(),
            end: end.into(),
            limit,
            reverse,
        };
        assert_eq!(command("scan a"), scan("", LIMIT_DEFAULT, false));
        assert_eq!(command("rscan a \"\" 7"), scan("", 7, true));
        assert_eq!(command("regions"), Command::Regions(Bytes::new(), LIMIT_DEFAULT));
        assert_eq!(command("begin"), Command::Begin(false));
        assert_eq!(command("BEGIN pessimistic"), Command::Begin(true));
        assert_eq!(command("locks"), Command::Locks("".into(), "".into(), LIMIT_DEFAULT));
        assert_eq!(command("locks a b 3"), Command::Locks("a".into(), "b".into(), 3));
        assert_eq!(command("rows 45 3"), Command::Rows(45, 3));
        assert_eq!(command("exit"), Command::Quit);
        assert_eq!(command("help put"), Command::Help(Some("put".into())));
        assert_eq!(read("  # a comment", false), Ok(None));
        assert_eq!(read("", false), Ok(None));
    }

    #[test]
    fn none_is_a_keyword_without_quotes() {
        let old = Expected::Absent;
        assert_eq!(
            command("cas k none v ttl 5"),
            Command::Cas("k".into(), old, NewValue::Value("v".into(), 5))
        );
        let old = Expected::Value("none".into());
        assert_eq!(command("cas k \"none\" none"), Command::Cas("k".into(), old, NewValue::Absent));
    }

    #[test]
    fn hex_is_for_keys_and_values() {
        let hex = |line| read(line, true);
        let put = Command::Put(b"\0\xff"[..].into(), Bytes::new(), 9);
        assert_eq!(hex("put 00ff \"\" ttl 9"), Ok(Some(put)));
        assert!(hex("get xyz").expect_err("not hex").contains("'xyz' is not hex"));
    }

    #[test]
    fn wrong_lines_show_the_usage() {
        for (line, why) in [
            ("get", "too few arguments: get KEY..."),
            ("put a", "too few arguments: put KEY VALUE [ttl SECONDS]"),
            ("put a b c", "'c' is too much"),
            ("put a b ttl", "'ttl' is too much"),
            ("put a b ttl x", "'x' is not a number"),
            ("scan a b -1", "'-1' is not a number"),
            ("cas a b none ttl 3", "what is deleted has no ttl"),
            ("begin slowly", "'slowly' is no kind: begin [pessimistic]"),
            ("quit now", "too many arguments: quit"),
            ("frob", "'frob' is not a command"),
        ] {
            let error = read(line, false).expect_err(line);
            assert!(error.contains(why), "{line}: {error}");
        }
    }

    #[test]
    fn every_row_can_be_found() {
        assert!(COMMANDS.iter().all(|row| find(row.name).is_some_and(|r| r.about == row.about)));
        let shown =
            Group::ALL.map(|(group, _)| COMMANDS.iter().filter(|row| row.group == group).count());
        assert_eq!(shown.iter().sum::<usize>(), COMMANDS.len());
    }
}
