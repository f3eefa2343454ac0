//! `pontoon shell`: reads and writes by hand.
//!
//! ```text
//!   line ── escape ──▶ words ── command ──▶ Action ── execute, keys ──▶ client, output
//! ```
//!
//! Keys are raw, but between `begin` and `commit` or `rollback` they are those of the transaction;
//! the prompt says which. In a cluster of API version 1 raw keys and those of transactions share
//! one key space and should not be mixed; in version 2 they lie apart.
//!
//! With `-e` it carries out the commands given and ends; otherwise it reads lines, with history and
//! completion of command names on a terminal. After an error it goes on, unless a script is within
//! a transaction or `--strict`.

mod command;
mod escape;
mod execute;
mod keys;
mod output;
mod script;
mod tables;
mod transactions;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use client::ApiVersion;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{Context, Editor};

pub use command::{COMMANDS, Command, Group, Usage, find, read};
pub(crate) use escape::{HEX_MARK, marked_digits, prefix_range, read_border, text_or_hex};
pub use escape::{Word, parse_hex, quote, read_key, split, to_hex};

use super::connection::Connection;
use super::flags::api_version;
use super::{CommandError, TlsArgs, complain};
use command::Action;
use execute::{Next, Session};
use output::{Output, Style};
use script::Script;

/// Lines of history that are kept.
const HISTORY_MAX: usize = 1000;

const NOT_SWAPPED: &str = "cas has not swapped";

/// Flags of `pontoon shell`.
#[derive(Clone, Debug, clap::Args)]
pub struct ShellArgs {
    /// Address of the server (of its placement driver).
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    pub addr: String,
    /// Certificates.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Version of the API to speak: 1, 1ttl or 2 [default: what the server says].
    #[arg(long, value_name = "VERSION", value_parser = api_version)]
    pub api_version: Option<ApiVersion>,
    /// Carry out this command and end; may be given several times.
    #[arg(short = 'e', long = "execute", value_name = "COMMAND", allow_hyphen_values = true)]
    pub execute: Vec<String>,
    /// Read and write keys and values as hex digits.
    #[arg(long)]
    pub hex: bool,
}

const EXAMPLES: &str = r#"Examples:
  pontoon shell                             type commands; help lists them
  pontoon shell -e 'put user:1 Ada' -e 'prefix user:' -e 'count-prefix user:'
  pontoon shell -e begin -e 'put a 1' -e 'put b 2' -e commit
  pontoon shell --json -e 'scan "" "" 1000'
  pontoon shell --strict < commands.txt

scan, prefix, locks and regions show 100 rows unless a LIMIT is given."#;

/// All flags of `pontoon shell`. [`ShellArgs`] was released, and programs may build it from its
/// fields, so later flags are here.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ShellLine {
    #[command(flatten)]
    args: ShellArgs,
    /// Keyspace to begin in, in API version 2 [default: DEFAULT].
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Print a line of JSON for each answer or row.
    #[arg(long)]
    json: bool,
    /// Print keys and values as they are, with a tab between them.
    #[arg(long, conflicts_with_all = ["json", "hex"])]
    plain: bool,
    /// Stop a script at its first error; stop with exit code 2 at a cas that does not swap.
    #[arg(long)]
    strict: bool,
}

/// Runs the shell to its end.
pub fn run(args: &ShellArgs) -> Result<(), CommandError> {
    let args = args.clone();
    run_line(&ShellLine { args, keyspace: None, json: false, plain: false, strict: false })
}

/// Runs the shell with the later flags too.
pub fn run_line(flags: &ShellLine) -> Result<(), CommandError> {
    let args = &flags.args;
    // Lines given are checked before anything is sent: a mistake in the last must not leave half
    // done.
    let lines = args.execute.iter().map(|line| command::read_action(line, args.hex));
    let actions: Vec<_> = lines.collect::<Result<_, _>>().map_err(CommandError::new)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(|e| CommandError::new(format!("cannot start a thread: {e}")))?;
    let connection =
        &runtime.block_on(Connection::open(&args.tls, &args.addr, args.api_version, 1))?;
    let style = match (flags.json, flags.plain) {
        (true, _) => Style::Json,
        (_, true) => Style::Plain,
        _ => Style::Quoted,
    };
    let out = Output { to: &mut io::stdout().lock(), style, hex: args.hex };
    let mut session =
        Session { connection, keyspace: (0, None), txn: None, has_writes: false, out };
    if let Some(name) = flags.keyspace.clone() {
        runtime.block_on(connection.explain(session.enter(name)))?;
    }
    let is_typed = args.execute.is_empty() && io::stdin().is_terminal();
    let outcome = match (is_typed, args.execute.is_empty()) {
        (true, _) => interact(&runtime, &mut session, args),
        (_, true) => run_script(&runtime, &mut session, flags),
        _ => execute_all(&runtime, &mut session, actions.into_iter().flatten(), flags.strict),
    };
    let lost_writes = runtime.block_on(async move {
        let lost_writes = session.end().await;
        drop(session);
        connection.db.link().finish_tasks().await;
        lost_writes
    });
    match outcome.and(lost_writes)? && !is_typed {
        true => Err(CommandError::new("the transaction has no commit, so its writes are lost")),
        false => Ok(()),
    }
}

fn execute_all(
    runtime: &tokio::runtime::Runtime,
    session: &mut Session<'_>,
    actions: impl Iterator<Item = Action>,
    is_strict: bool,
) -> Result<(), CommandError> {
    for action in actions {
        match runtime.block_on(session.execute(action))? {
            Next::NotSwapped if is_strict => return Err(CommandError::unmet(NOT_SWAPPED)),
            Next::Line | Next::NotSwapped => {}
            Next::End => break,
        }
    }
    Ok(())
}

/// Reads lines from a terminal.
fn interact(
    runtime: &tokio::runtime::Runtime,
    session: &mut Session<'_>,
    args: &ShellArgs,
) -> Result<(), CommandError> {
    let mut editor = open_editor().map_err(CommandError::new)?;
    let history = history_file();
    // The first time there is none.
    let _ = history.as_ref().map(|path| editor.load_history(path));
    let cluster = session.placement().cluster_id();
    session.out.remark(&format!("cluster {cluster} at {}; help lists the commands", args.addr))?;
    loop {
        let line = match editor.readline(&session.prompt()) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(CommandError::new(format!("cannot read a line: {error}"))),
        };
        if !line.trim().is_empty() {
            // A line that is not remembered is no reason to stop.
            let _ = editor.add_history_entry(&line);
        }
        match one_line(runtime, session, command::read_action(&line, args.hex)) {
            Ok(Next::Line | Next::NotSwapped) => {}
            Ok(Next::End) => break,
            Err(error) => eprintln!("error: {error}"),
        }
    }
    if let Some(path) = history {
        save_history(&mut editor, &path);
    }
    Ok(())
}

/// Reads the lines of a file or of another program.
fn run_script(
    runtime: &tokio::runtime::Runtime,
    session: &mut Session<'_>,
    flags: &ShellLine,
) -> Result<(), CommandError> {
    let mut script = Script::new(io::stdin().lock());
    let (mut number, mut failed) = (0, false);
    while let Some(line) = script.next_line().map_err(CommandError::new)? {
        number += 1;
        let action = command::read_action(&line, flags.args.hex);
        // The later lines would run outside of the transaction or the keyspace that they are for.
        // That holds for a misspelt name too, and for the names of SQL and Redis.
        let name = line.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        let is_meant = |meant: &&str| strsim::damerau_levenshtein(meant, &name) <= 1;
        let opens = ["begin", "start", "multi", "use"].iter().any(is_meant);
        match one_line(runtime, session, action) {
            Ok(Next::NotSwapped) if flags.strict => {
                return Err(CommandError::unmet(format_args!("line {number}: {NOT_SWAPPED}")));
            }
            Ok(Next::Line | Next::NotSwapped) => {}
            Ok(Next::End) => break,
            Err(error) => {
                failed = true;
                complain(format_args!("error: line {number}: {error}"));
                // A transaction is atomic: stop at its first error.
                if flags.strict || opens || session.txn.is_some() {
                    break;
                }
            }
        }
    }
    match failed {
        true => Err(CommandError::new("not all lines could be carried out")),
        false => Ok(()),
    }
}

fn one_line(
    runtime: &tokio::runtime::Runtime,
    session: &mut Session<'_>,
    action: Result<Option<Action>, String>,
) -> Result<Next, CommandError> {
    let action = action.map_err(CommandError::new)?;
    action.map_or(Ok(Next::Line), |action| runtime.block_on(session.execute(action)))
}

fn open_editor() -> rustyline::Result<Editor<CommandNames, FileHistory>> {
    let config = rustyline::Config::builder().max_history_size(HISTORY_MAX)?.build();
    let mut editor = Editor::with_config(config)?;
    editor.set_helper(Some(CommandNames));
    Ok(editor)
}

/// `pontoon/history` in the user's folder of states.
fn history_file() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/state"));
    Some(state.or_else(home)?.join("pontoon/history"))
}

fn save_history(editor: &mut Editor<CommandNames, FileHistory>, path: &std::path::Path) {
    let folder = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    if let Err(error) = folder.map_err(ReadlineError::from).and_then(|()| editor.save_history(path))
    {
        eprintln!("history not saved in {}: {error}", path.display());
    }
}

/// Completes the names of commands.
struct CommandNames;

impl Completer for CommandNames {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = &line[..position];
        if typed.contains(char::is_whitespace) {
            return Ok((position, Vec::new()));
        }
        let names = command::usages().map(|row| row.name).filter(|name| name.starts_with(typed));
        Ok((0, names.map(|name| format!("{name} ")).collect()))
    }
}

impl Hinter for CommandNames {
    type Hint = String;
}

impl Highlighter for CommandNames {}

impl Validator for CommandNames {}

impl rustyline::Helper for CommandNames {}
