//! Writes server-sent events. Watchers share the values of a commit, and each encodes them piece by
//! piece, so a watcher's own memory does not depend on the size of a commit.

use std::mem::take;

use base::{KeyRange, TimeStamp};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::Change;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::event::{Event, Kind};
use crate::error::{ApiError, Code};
use crate::json::{Data, Ts};
use crate::limits::WATCH_UNREAD;

/// A multiple of 3, so that base64 has no padding between pieces.
const PIECE_BYTES: usize = 12 << 10;

pub(super) struct Output {
    /// `None` once a piece is lost: nothing may follow half an event.
    client: Option<mpsc::Sender<Bytes>>,
    buffer: String,
}

impl Output {
    pub(super) fn new(client: mpsc::Sender<Bytes>) -> Self {
        Self { client: Some(client), buffer: String::new() }
    }

    /// `events` has all events of its timestamps. The last of each is a point to resume from.
    pub(super) async fn events(&mut self, events: Vec<Event>) -> Result<(), ApiError> {
        let mut events = events.into_iter().peekable();
        while let Some(Event { ts, kind }) = events.next() {
            let id = events.peek().is_none_or(|next| next.ts > ts).then_some(ts);
            match kind {
                Kind::Commit(changes) => self.commit(id, ts, &changes).await?,
                Kind::Reset(KeyRange { start, end }) => {
                    let data = json!({ "ts": Ts(ts), "start": Data(start), "end": Data(end) });
                    self.small("reset", id, data).await?;
                }
            }
        }
        self.flush_above(0).await
    }

    pub(super) async fn checkpoint(&mut self, ts: TimeStamp) -> Result<(), ApiError> {
        self.small("checkpoint", Some(ts), json!({ "ts": Ts(ts) })).await
    }

    pub(super) async fn failure(mut self, error: &ApiError) {
        // A client that does not read learns it from the end of the stream.
        let _ = self.small("failure", None, error.json()).await;
    }

    async fn small(
        &mut self,
        name: &str,
        id: Option<TimeStamp>,
        data: Value,
    ) -> Result<(), ApiError> {
        self.begin(name, id);
        self.buffer += &format!("{data}\n\n");
        self.flush_above(0).await
    }

    async fn commit(
        &mut self,
        id: Option<TimeStamp>,
        ts: TimeStamp,
        changes: &[Change],
    ) -> Result<(), ApiError> {
        self.begin("commit", id);
        self.buffer += &format!(r#"{{"commit_ts":"{}","changes":["#, ts.0);
        for (index, Change { key, value, .. }) in changes.iter().enumerate() {
            self.buffer += if index == 0 { r#"{"key":"# } else { r#",{"key":"# };
            self.data(key).await?;
            self.buffer += r#","value":"#;
            match value {
                Some(value) => self.data(value).await?,
                None => self.buffer += "null",
            }
            self.buffer += "}";
        }
        self.buffer += "]}\n\n";
        Ok(())
    }

    fn begin(&mut self, name: &str, id: Option<TimeStamp>) {
        let id = id.map(|id| format!("id: {}\n", id.0)).unwrap_or_default();
        self.buffer += &format!("event: {name}\n{id}data: ");
    }

    /// The JSON of a [`Data`]. It escapes line breaks, so no value can begin an event of its own.
    async fn data(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        if let Ok(mut text) = std::str::from_utf8(bytes) {
            self.buffer += "\"";
            while !text.is_empty() {
                let piece;
                (piece, text) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
                let quoted = serde_json::to_string(piece).expect("any text is JSON");
                self.buffer += &quoted[1..quoted.len() - 1];
                self.flush_above(PIECE_BYTES).await?;
            }
            self.buffer += "\"";
        } else {
            self.buffer += r#"{"base64":""#;
            for piece in bytes.chunks(PIECE_BYTES) {
                STANDARD.encode_string(piece, &mut self.buffer);
                self.flush_above(PIECE_BYTES).await?;
            }
            self.buffer += r#""}"#;
        }
        Ok(())
    }

    async fn flush_above(&mut self, bytes: usize) -> Result<(), ApiError> {
        if self.buffer.len() > bytes {
            let unread = || Code::Unavailable.because("the events were not read in time");
            let (client, piece) = (self.client.take().ok_or_else(unread)?, take(&mut self.buffer));
            client.send_timeout(piece.into(), WATCH_UNREAD).await.map_err(|_| unread())?;
            self.client = Some(client);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_values_leave_in_small_pieces_and_only_the_last_event_of_a_timestamp_has_an_id() {
        let values = [Bytes::from("\"鍵\n".repeat(50_000)), vec![0xff; 100_001].into()];
        let commit = |value: &Bytes| {
            let change = Change { key: "k".into(), value: Some(value.clone()), old_value: None };
            Event { ts: TimeStamp(7), kind: Kind::Commit(vec![change]) }
        };
        let (client, mut pieces) = mpsc::channel(1_000);
        Output::new(client).events(values.iter().map(commit).collect()).await.unwrap();
        let mut text = String::new();
        while let Some(piece) = pieces.recv().await {
            assert!(piece.len() < 3 * PIECE_BYTES);
            text += std::str::from_utf8(&piece).unwrap();
        }
        let [first, last] = values.map(|value| {
            let value = json!(Data(value));
            format!(r#"data: {{"commit_ts":"7","changes":[{{"key":"k","value":{value}}}]}}"#)
        });
        assert_eq!(text, format!("event: commit\n{first}\n\nevent: commit\nid: 7\n{last}\n\n"));
    }
}
