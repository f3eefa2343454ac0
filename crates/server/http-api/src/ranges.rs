//! Pages of a range, bounded in items and in bytes, and the cursor that continues them.

use axum::Json;
use axum::response::{IntoResponse, Response};
use base::{KeyRange, TimeStamp};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, Bytes};
use client::Pair;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::cluster::Snapshot;
use crate::error::{ApiError, Code, check_limit};
use crate::json::{Data, Ts, weight};
use crate::limits;

/// The keys that begin with `prefix`.
pub(crate) fn of_prefix(prefix: Bytes) -> KeyRange {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let end = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
    KeyRange::new(prefix, end.unwrap_or_default())
}

/// A range as a request names it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bounds {
    prefix: Option<Data>,
    start: Option<Data>,
    end: Option<Data>,
}

impl Bounds {
    /// The range, if the user may read it.
    pub(crate) fn checked(self, call: &Call<'_>) -> Result<KeyRange, ApiError> {
        let range = match self {
            Self { prefix: Some(prefix), start: None, end: None } => of_prefix(prefix.0),
            Self { prefix: None, start, end } => {
                KeyRange::new(start.unwrap_or_default().0, end.unwrap_or_default().0)
            }
            _ => return Err(Code::Invalid.because("a range has a prefix, or start and end")),
        };
        // Taken for empty, swapped bounds would leave a commit's reads unchecked.
        if range.is_empty() && range.start != range.end {
            return Err(Code::Invalid.because("start must not be above end, also in reverse"));
        }
        call.user.check_range(&range)?;
        Ok(range)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScanRequest {
    prefix: Option<Data>,
    start: Option<Data>,
    end: Option<Data>,
    limit: Option<u64>,
    reverse: bool,
    keys_only: bool,
}

impl ScanRequest {
    pub(crate) fn checked(self, call: &Call<'_>) -> Result<Scan, ApiError> {
        let Self { prefix, start, end, limit, reverse, keys_only } = self;
        let limit = match limit {
            None => limits::PAGE_ITEMS_DEFAULT,
            Some(0) => return Err(Code::Invalid.because("limit must be at least 1")),
            Some(limit) => limit.try_into().unwrap_or(usize::MAX),
        };
        check_limit(limit, limits::ITEMS, "items in a page")?;
        Ok(Scan { left: Bounds { prefix, start, end }.checked(call)?, limit, reverse, keys_only })
    }
}

pub(crate) struct Scan {
    left: KeyRange,
    limit: usize,
    reverse: bool,
    keys_only: bool,
}

#[derive(Serialize)]
pub(crate) struct Page {
    items: Vec<Item>,
    more: bool,
    #[serde(skip)]
    pub(crate) bytes: usize,
}

#[derive(Serialize)]
struct Item {
    key: Data,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Data>,
}

impl Scan {
    pub(crate) async fn page(
        mut self,
        call: &mut Call<'_>,
        snapshot: &Snapshot,
    ) -> Result<Page, ApiError> {
        let snapshot = if self.keys_only { snapshot.clone().keys_only() } else { snapshot.clone() };
        let mut page = Page { items: Vec::new(), more: true, bytes: 0 };
        let mut step = Step::default();
        while page.more && page.items.len() < self.limit && page.bytes < limits::PAGE_BYTES {
            let (KeyRange { start, end }, before) = (&self.left, page.bytes);
            let rows = step.rows().min(self.limit - page.items.len());
            let found = match self.reverse {
                true => snapshot.scan_reverse(start, end, rows).await,
                false => snapshot.scan(start, end, rows).await,
            };
            let Some(pairs) = step.unless_too_large(found)? else { continue };
            page.more = pairs.len() == rows;
            for Pair { key, value } in pairs {
                if page.bytes >= limits::PAGE_BYTES {
                    page.more = true;
                    break;
                }
                page.bytes += weight(&key) + weight(&value);
                let value = (!self.keys_only).then_some(Data(value));
                page.items.push(Item { key: Data(key), value });
            }
            if let Some(last) = page.items.last() {
                self.pass(&last.key.0);
            }
            step.adapt(page.bytes - before);
            call.charge(page.bytes - before).await;
        }
        Ok(page)
    }

    /// Continues behind `key`. The range never grows, so a made-up cursor reads nothing forbidden.
    fn pass(&mut self, key: &Bytes) {
        self.left = self.left.intersect(&match self.reverse {
            // An empty end would be open, and no key is below the empty key.
            true if key.is_empty() => KeyRange::new("\0", "\0"),
            true => KeyRange::new("", key.clone()),
            false => KeyRange::new([key, &[0][..]].concat(), ""),
        });
    }
}

/// How many rows to ask a store for. Its calls are limited in rows, whose sizes are not known.
pub(crate) struct Step(usize);

impl Default for Step {
    fn default() -> Self {
        Self(8)
    }
}

impl Step {
    const WANTED_BYTES: usize = 1 << 20;
    const ROWS_MAX: usize = 1_024;
    const GROWTH_MAX: usize = 16;

    pub(crate) fn rows(&self) -> usize {
        self.0
    }

    /// The last step has found so many bytes.
    pub(crate) fn adapt(&mut self, bytes: usize) {
        let fitting = self.0 * Self::WANTED_BYTES / bytes.max(1);
        self.0 = fitting.clamp(1, Self::ROWS_MAX.min(Self::GROWTH_MAX * self.0));
    }

    /// `None`: the store had no memory for so many rows, and the next step is smaller.
    pub(crate) fn unless_too_large<T>(
        &mut self,
        found: Result<T, client::ClientError>,
    ) -> Result<Option<T>, ApiError> {
        match found.map_err(ApiError::from) {
            Err(error) if error.code == Code::TooLarge && self.0 > 1 => {
                self.0 = 1;
                Ok(None)
            }
            found => found.map(Some),
        }
    }
}

/// A page's snapshot, direction and last key.
struct Cursor {
    at: TimeStamp,
    reverse: bool,
    last: Bytes,
}

impl Cursor {
    fn encode(&self) -> String {
        let parts = [&self.at.0.to_be_bytes()[..], &[self.reverse.into()], &self.last];
        URL_SAFE_NO_PAD.encode(parts.concat())
    }

    fn decode(text: &[u8]) -> Option<Self> {
        let mut bytes = Bytes::from(URL_SAFE_NO_PAD.decode(text).ok()?);
        let (at, reverse) = (TimeStamp(bytes.try_get_u64().ok()?), bytes.try_get_u8().ok()? == 1);
        Some(Self { at, reverse, last: bytes })
    }
}

#[derive(Serialize)]
struct ScanResponse {
    snapshot: Ts,
    items: Vec<Item>,
    cursor: Option<String>,
}

pub(crate) async fn scan(call: &mut Call<'_>) -> Result<Response, ApiError> {
    let query = &call.query;
    let [prefix, start, end] = ["prefix", "start", "end"].map(|name| query.bytes(name).map(Data));
    let (reverse, keys_only) = (query.flag("reverse")?, query.flag("keys_only")?);
    let (limit, mut at) = (query.number("limit")?, query.timestamp("at")?);
    let mut scan = ScanRequest { prefix, start, end, limit, reverse, keys_only }.checked(call)?;
    if let Some(text) = query.bytes("cursor") {
        let fits = |it: &Cursor| {
            it.reverse == reverse && at.is_none_or(|at| at == it.at) && scan.left.contains(&it.last)
        };
        let foreign = || Code::Invalid.because("the cursor is not of a scan with these parameters");
        let cursor = Cursor::decode(&text).filter(fits).ok_or_else(foreign)?;
        scan.pass(&cursor.last);
        at = Some(cursor.at);
    }
    let now = call.db.timestamp().await?;
    let at = call.snapshot_ts(at, now)?;
    let snapshot = call.db.snapshot_at(at);
    let Page { items, more, .. } = scan.page(call, &snapshot).await?;
    let last = items.last().filter(|_| more).map(|item| item.key.0.clone());
    let cursor = last.map(|last| Cursor { at, reverse, last }.encode());
    Ok(Json(ScanResponse { snapshot: Ts(at), items, cursor }).into_response())
}
