//! Thins a message of `BatchCommands` that is too large for the node's memory, while it arrives.
//!
//! TiKV's Go client puts up to 128 commands into a message, whatever their size. A refusal of the
//! message would end the stream with all its commands, and the client would send the same again. So
//! the commands that do not fit lose their contents here, and the service refuses each by itself.

use node::memory::LeftOut;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// The field of the message that holds its commands.
const COMMANDS: u32 = 1;

/// Room for the ids, and for what remains of the commands that are left out.
pub(crate) const SPARE_BYTES: usize = 1 << 20;

/// A key and a length, and the key of the command's kind.
const HEAD_BYTES_MAX: usize = 20;

pub(crate) struct Thinning {
    /// The first command is kept if the message stays below so many bytes ...
    room: usize,
    /// ... and further commands while it stays below so many.
    together: usize,
    /// The beginning of the current field.
    head: Vec<u8>,
    /// The bytes that the current field lacks behind its head, and whether they are kept.
    missing: usize,
    keeps: bool,
    commands: usize,
    left_out: Vec<LeftOut>,
    has_failed: bool,
}

impl Thinning {
    pub(crate) fn new(room: usize, together: usize) -> Self {
        let (head, left_out) = (Vec::new(), Vec::new());
        Self {
            room,
            together,
            head,
            missing: 0,
            keeps: true,
            commands: 0,
            left_out,
            has_failed: false,
        }
    }

    /// Appends what is kept of the next `piece` of the message.
    pub(crate) fn take(&mut self, mut piece: &[u8], kept: &mut Vec<u8>) {
        while !piece.is_empty() && !self.has_failed {
            let (part, rest) = piece.split_at(piece.len().min(self.missing.max(1)));
            piece = rest;
            if self.missing == 0 {
                self.head.extend_from_slice(part);
                self.has_failed = self.head.len() > HEAD_BYTES_MAX;
                if self.begin_field(kept).is_some() {
                    self.head.clear();
                }
            } else {
                self.missing -= part.len();
                kept.extend_from_slice(if self.keeps { part } else { &[] });
            }
        }
    }

    /// The commands that were left out. `None`: the message is damaged, or too large without them.
    pub(crate) fn finish(self) -> Option<Vec<LeftOut>> {
        (!self.has_failed && self.missing == 0 && self.head.is_empty()).then_some(self.left_out)
    }

    /// `None` while the head is not whole.
    fn begin_field(&mut self, kept: &mut Vec<u8>) -> Option<()> {
        let mut rest = &self.head[..];
        let (field, wire_type) = decode_key(&mut rest).ok()?;
        let length = match wire_type {
            WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::StartGroup | WireType::EndGroup => 0,
        };
        let is_first = self.left_out.len() == self.commands;
        let room = if is_first { self.room } else { self.together };
        self.keeps = field != COMMANDS || length <= room.saturating_sub(kept.len());
        if self.keeps {
            kept.extend_from_slice(&self.head);
            self.missing = length;
        } else {
            let seen = rest.len();
            let (kind, _) = decode_key(&mut rest).ok()?;
            self.missing = length.checked_sub(seen)?;
            write_empty_command(kind, kept);
            let is_too_large = length > self.room;
            self.left_out.push(LeftOut { command: self.commands, bytes: length, is_too_large });
        }
        self.commands += usize::from(field == COMMANDS);
        let coming = if self.keeps { length } else { 0 };
        let bytes = (kept.len() + size_of_val(&self.left_out[..])).saturating_add(coming);
        self.has_failed = bytes > self.room + SPARE_BYTES;
        Some(())
    }
}

fn write_empty_command(kind: u32, message: &mut Vec<u8>) {
    let mut command = Vec::new();
    encode_key(kind, WireType::LengthDelimited, &mut command);
    encode_varint(0, &mut command);
    prost::encoding::bytes::encode(COMMANDS, &command, message);
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::kvrpcpb::RawPutRequest;
    use proto::tikvpb::BatchCommandsRequest;
    use proto::tikvpb::batch_commands_request::Request;
    use proto::tikvpb::batch_commands_request::request::Cmd;

    use super::*;

    fn puts(lengths: [usize; 5]) -> BatchCommandsRequest {
        let put = |length| RawPutRequest { value: vec![7; length].into(), ..Default::default() };
        let requests = lengths.map(|length| Request { cmd: Some(Cmd::RawPut(put(length))) });
        let request_ids = vec![5, 6, 7, 8, 900];
        BatchCommandsRequest { requests: requests.into(), request_ids, ..Default::default() }
    }

    #[test]
    fn commands_that_do_not_fit_keep_only_their_kind() {
        let message = puts([600, 2_000, 600, 0, 100]).encode_to_vec();
        for piece_bytes in [1, 7, message.len()] {
            let (mut thinning, mut kept) = (Thinning::new(1_000, 1_000), Vec::new());
            message.chunks(piece_bytes).for_each(|piece| thinning.take(piece, &mut kept));
            assert_eq!(BatchCommandsRequest::decode(&kept[..]), Ok(puts([600, 0, 0, 0, 100])));
            let left_out = thinning.finish().expect("the message is whole");
            let left_out: Vec<_> =
                left_out.iter().map(|it| (it.command, it.is_too_large)).collect();
            assert_eq!(left_out, [(1, true), (2, false)]);
        }
    }

    #[test]
    fn only_the_first_command_may_take_more_than_all_together() {
        for (sent, wanted) in [
            ([300, 300, 300, 100, 0], [300, 300, 0, 0, 0]),
            ([2_000, 900, 50, 0, 0], [0, 900, 0, 0, 0]),
        ] {
            let (mut thinning, mut kept) = (Thinning::new(1_000, 700), Vec::new());
            thinning.take(&puts(sent).encode_to_vec(), &mut kept);
            assert_eq!(BatchCommandsRequest::decode(&kept[..]), Ok(puts(wanted)));
        }
    }

    #[test]
    fn a_message_that_is_damaged_or_large_beside_its_commands_fails() {
        let request_ids = vec![1; 2 * SPARE_BYTES];
        let ids = BatchCommandsRequest { request_ids, ..Default::default() }.encode_to_vec();
        for message in [&ids[..], &[0xff; 100], &puts([600; 5]).encode_to_vec()[..900]] {
            let (mut thinning, mut kept) = (Thinning::new(1_000, 1_000), Vec::new());
            thinning.take(message, &mut kept);
            assert!(thinning.finish().is_none() && kept.len() < 1_000);
        }
    }
}
