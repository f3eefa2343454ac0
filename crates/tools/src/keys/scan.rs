//! `pontoon scan`: prints a range page by page, so memory does not grow with the range.

use std::ffi::OsString;

use base::KeyRange;
use client::remote::GrpcLink;
use client::{ClientError, Db, Pair, Snapshot};

use super::flags::ScanArgs;
use super::output::{Format, print};
use super::{run, way_to};
use crate::kind::Kind;
use crate::shell::prefix_range;
use crate::{CommandError, complain};

const PAGE_ROWS: usize = 256;

/// A store's words for an answer that exceeds its memory budget.
const TOO_LARGE: &str = "ask for fewer keys";

/// Prints the keys of a range with their values. An empty result is no error.
pub fn scan(args: &ScanArgs) -> Result<(), CommandError> {
    let (range, kind) = (range_of(args)?, args.shared.kind());
    run(&args.shared, async |db| {
        let snapshot = match kind {
            Kind::Raw => None,
            Kind::Transactional => Some(db.snapshot().await?),
        };
        let unread = Some(range.clone());
        let pages = Pages { db, snapshot, unread, reverse: args.reverse, rows: PAGE_ROWS };
        let has_keys = Box::pin(print_pages(pages, args)).await.map_err(with_hint)?;
        if !has_keys && kind.other().has_key_in(db, &range.start, &range.end).await {
            let other = way_to(kind.other());
            complain(format_args!("pontoon: nothing is found, but the range has {other}"));
        }
        Ok(())
    })
}

fn with_hint(error: CommandError) -> CommandError {
    if !error.to_string().contains("may not read") {
        return error;
    }
    CommandError::new(format!("{error}: give a prefix that the user may read"))
}

fn range_of(args: &ScanArgs) -> Result<KeyRange, CommandError> {
    let key = |what: &str, given: &Option<OsString>| {
        args.shared.bytes(what, given.as_deref().unwrap_or_default().as_encoded_bytes())
    };
    let bounds = KeyRange::new(key("--from-key", &args.from_key)?, key("--to-key", &args.to_key)?);
    let range = bounds.intersect(&prefix_range(&key("the prefix", &args.prefix)?));
    match range.is_empty() {
        true => Err(CommandError::new("no key fits the prefix, --from-key and --to-key")),
        false => Ok(range),
    }
}

/// Returns whether the range has any key.
async fn print_pages(mut pages: Pages<'_>, args: &ScanArgs) -> Result<bool, CommandError> {
    let format = Format { json: args.json, hex: args.shared.hex };
    let line =
        |pair: &Pair| format.row(&pair.key, (!args.keys_only).then_some(&pair.value[..])) + "\n";
    let (limit, mut printed) = (args.limit.unwrap_or(usize::MAX), 0_usize);
    loop {
        let room = limit - printed;
        // One more row shows whether the limit cuts the range short.
        let page = pages.next_page(room.saturating_add(1)).await?;
        if page.is_empty() {
            return Ok(printed > 0);
        }
        let lines: String = page.iter().take(room).map(line).collect();
        if print(lines.as_bytes())?.is_break() {
            return Ok(true);
        }
        if page.len() > room {
            complain("pontoon: more keys follow: give a larger --limit");
            return Ok(true);
        }
        printed += page.len();
    }
}

/// A scan in progress.
struct Pages<'a> {
    db: &'a Db<GrpcLink>,
    /// All pages of transactional keys are read from it. Raw keys have none.
    snapshot: Option<Snapshot<GrpcLink>>,
    unread: Option<KeyRange>,
    reverse: bool,
    /// The size of a page, which shrinks when values are large.
    rows: usize,
}

impl Pages<'_> {
    /// At most `limit` more pairs; none at the end.
    async fn next_page(&mut self, limit: usize) -> Result<Vec<Pair>, ClientError> {
        let Some(range) = self.unread.take() else { return Ok(Vec::new()) };
        self.rows = self.rows.min(limit);
        let page = loop {
            match self.read(&range).await {
                Err(error) if self.rows > 1 && error.to_string().contains(TOO_LARGE) => {
                    self.rows = self.rows.div_ceil(4);
                }
                page => break page?,
            }
        };
        self.unread = match page.get(self.rows - 1) {
            None => None,
            // An empty end would stand for no end.
            Some(last) if self.reverse && last.key.is_empty() => None,
            Some(last) if self.reverse => Some(KeyRange::new(range.start, last.key.clone())),
            Some(last) => Some(KeyRange::new([&last.key[..], &[0]].concat(), range.end)),
        };
        Ok(page)
    }

    async fn read(&self, KeyRange { start, end }: &KeyRange) -> Result<Vec<Pair>, ClientError> {
        match (&self.snapshot, self.reverse) {
            (Some(snapshot), false) => snapshot.scan(start, end, self.rows).await,
            (Some(snapshot), true) => snapshot.scan_reverse(start, end, self.rows).await,
            (None, false) => self.db.raw().scan(start, end, self.rows).await,
            (None, true) => self.db.raw().scan_reverse(start, end, self.rows).await,
        }
    }
}
