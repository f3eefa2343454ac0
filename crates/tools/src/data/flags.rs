//! The flags of imports and exports.

use std::path::{Path, PathBuf};

use base::KeyRange;
use encoding_rs::Encoding;

use super::form::Form;
use super::template::Template;
use crate::shell::{prefix_range, read_key};
use crate::{CommandError, TlsArgs};

const IMPORT_EXAMPLES: &str = "\
Examples:
  pontoon import users.csv --key 'user:{id}'  any table: each row becomes a JSON document
  pontoon import pairs.csv                    a file with the header key,value
  pontoon import --txn pairs.jsonl.gz         as keys of transactions
  pontoon import --key-column id --value-column name people.tsv
  pontoon export --addr db-1:2379 | pontoon import -

The whole file is checked before the first row is written. Keys that exist are overwritten.";

const EXPORT_EXAMPLES: &str = "\
Examples:
  pontoon export                            all raw keys as CSV, to standard output
  pontoon export --txn all.jsonl.gz         the keys of transactions, from one snapshot
  pontoon export --prefix user: --spreadsheet users.csv";

/// The layout of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    Csv,
    Tsv,
    #[value(alias = "ndjson")]
    Jsonl,
}

impl Format {
    /// The format that a file's name suggests.
    pub(super) fn of_name(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_string_lossy().to_lowercase();
        match name.strip_suffix(".gz").unwrap_or(&name).rsplit_once('.')?.1 {
            "csv" => Some(Self::Csv),
            "tsv" | "tab" => Some(Self::Tsv),
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// The ways with a value that is null.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Null {
    /// Leave the row out
    Skip,
    /// Store an empty value
    Empty,
}

/// Flags of `pontoon import`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = IMPORT_EXAMPLES, mut_arg("cert-key", as_key_path))]
pub struct ImportArgs {
    /// CSV, TSV or JSON lines, plain or gzip [default: -, standard input]
    pub(super) file: Option<PathBuf>,
    /// Store each row as JSON under a key such as 'user:{id}', with columns in braces; the keys are
    /// transactional unless --raw is given. Also takes the private key file of --cert
    #[arg(long, value_name = "TEMPLATE|FILE")]
    pub(super) key: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) layout: Layout,
    /// Character set of the file, such as windows-1252 [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// Refuse the file unless it has this number of rows
    #[arg(long, value_name = "N")]
    pub(super) rows: Option<u64>,
    /// Folder in which rows are sorted; needs room for all of them [default: $TMPDIR or /tmp]
    #[arg(long, value_name = "DIR")]
    pub(super) temp_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// Frees the name `--key`, which has two meanings in an import.
fn as_key_path(private_key: clap::Arg) -> clap::Arg {
    private_key.alias(None).long("key-path")
}

/// Where keys and values stand in an imported file.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Layout {
    /// From `--key`.
    #[arg(skip)]
    pub(super) template: Option<Template>,
    /// Format of the file [default: found from its content]
    #[arg(long, ignore_case = true)]
    pub(super) format: Option<Format>,
    /// Column or JSON field of the keys [default: key]
    #[arg(long, value_name = "NAME")]
    pub(super) key_column: Option<String>,
    /// Column or JSON field of the values [default: value]
    #[arg(long, value_name = "NAME")]
    pub(super) value_column: Option<String>,
    /// The file has no header: each line has a key and a value
    #[arg(long, conflicts_with_all = ["key_column", "value_column"])]
    pub(super) no_header: bool,
    /// The character between cells [default: a tab, comma, semicolon or bar, as the file has it]
    #[arg(long, value_name = "CHAR", value_parser = separator)]
    pub(super) separator: Option<char>,
    /// Quotes in CSV or TSV are characters like any other
    #[arg(long)]
    pub(super) no_quotes: bool,
    /// TSV as spreadsheets and `pontoon export` write it: quotes enclose cells, as in CSV
    #[arg(long, conflicts_with = "no_quotes")]
    pub(super) quotes: bool,
    /// Rows as PostgreSQL's COPY and MySQL write them: \t, \n and \\ are escapes, and \N is null
    #[arg(long, conflicts_with = "quotes")]
    pub(super) escapes: bool,
    /// The treatment of a row whose value is null [default: the file is refused]
    #[arg(long, value_name = "WAY", ignore_case = true)]
    pub(super) null: Option<Null>,
    /// Raw keys expire at the time in the column `expires`
    #[arg(long, conflicts_with = "txn")]
    pub(super) expiry: bool,
}

impl Layout {
    pub(super) fn key_column(&self) -> &str {
        self.key_column.as_deref().unwrap_or("key")
    }

    pub(super) fn value_column(&self) -> &str {
        self.value_column.as_deref().unwrap_or("value")
    }
}

/// Flags of `pontoon export`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = EXPORT_EXAMPLES)]
pub struct ExportArgs {
    /// File to write or replace [default: -, standard output]
    pub(super) file: Option<PathBuf>,
    /// Format of the file [default: by the file's name, else csv]
    #[arg(long, ignore_case = true)]
    pub(super) format: Option<Format>,
    /// Compress; a file named *.gz is always compressed
    #[arg(long)]
    pub(super) gzip: bool,
    /// Put an apostrophe before text that a spreadsheet would take for a formula, number or date
    #[arg(long)]
    pub(super) spreadsheet: bool,
    /// Add the column `expires`, with the time at which a raw key expires
    #[arg(long, conflicts_with = "txn")]
    pub(super) expiry: bool,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// The flags of both commands.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Shared {
    /// The keys of transactions, in place of raw keys
    #[arg(long)]
    pub(super) txn: bool,
    /// Raw keys, which is the default except for an import with a --key template
    #[arg(long, conflicts_with = "txn")]
    pub(super) raw: bool,
    /// Keyspace of the rows, in API version 2 [default: DEFAULT]
    #[arg(long, value_name = "NAME")]
    pub(super) keyspace: Option<String>,
    /// Only keys that begin like this; written as in the shell
    #[arg(long, value_name = "KEY")]
    prefix: Option<String>,
    /// Only keys from KEY on
    #[arg(long, value_name = "KEY")]
    from_key: Option<String>,
    /// Only keys below KEY
    #[arg(long, value_name = "KEY")]
    to_key: Option<String>,
    /// How keys and values are written in the file
    #[arg(long, value_name = "FORM", default_value = "auto", ignore_case = true)]
    pub(super) bytes: Form,
    /// Nodes of the cluster, with commas between them
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    pub(super) addr: String,
    /// How long a region or the placement driver may fail
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    pub(super) timeout: u32,
    /// The size of a page of rows. Tests reach many pages, runs and regions with few rows
    #[arg(long, hide = true, default_value_t = 8192,
          value_parser = clap::value_parser!(u16).range(1..=16_384))]
    page_kib: u16,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
}

impl Shared {
    pub(super) fn page_bytes(&self) -> usize {
        usize::from(self.page_kib) << 10
    }

    /// The user's keys that the flags select.
    pub(super) fn range(&self) -> Result<KeyRange, CommandError> {
        let key = |key: &Option<String>| match key.as_deref() {
            None | Some("") => Ok(Vec::new()),
            Some(key) => read_key(key, false),
        };
        let between = KeyRange::new(key(&self.from_key)?, key(&self.to_key)?);
        let range = between.intersect(&prefix_range(&key(&self.prefix)?));
        match range.is_empty() {
            true => Err(CommandError::new("no key fits --prefix, --from-key and --to-key")),
            false => Ok(range),
        }
    }
}

/// The path, unless it stands for standard input or output.
pub(super) fn named(file: Option<&Path>) -> Option<&Path> {
    file.filter(|path| *path != Path::new("-"))
}

fn separator(text: &str) -> Result<char, String> {
    match text {
        "tab" | "\\t" | "\t" => Ok('\t'),
        "," => Ok(','),
        ";" => Ok(';'),
        "|" => Ok('|'),
        _ => Err("tab, ',', ';' or '|' is needed".to_owned()),
    }
}

fn encoding(name: &str) -> Result<&'static Encoding, String> {
    let found = Encoding::for_label_no_replacement(name.as_bytes());
    found.ok_or_else(|| "a name such as windows-1252, shift_jis or gbk is needed".to_owned())
}
