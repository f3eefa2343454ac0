//! Plans of the coprocessor: plans that TiDB sent, with their rows, and with wild numbers put in.

use std::path::Path;

use base::Prng;
use bytes::Bytes;
use serde_json::Value as Json;

use crate::requests::values::{Dice, pick};
use crate::requests::wire::{Tree, Value};

/// Rows that are written of a table.
const ROWS_MAX: usize = 100;

/// A recorded request.
#[derive(Clone)]
pub struct Plan {
    pub kind: u64,
    data: Bytes,
    pub range: [Vec<u8>; 2],
}

/// The rows of a recorded table, and the plans that read these rows.
pub struct Plans {
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
    pub all: Vec<Plan>,
}

fn unhex(text: &Json) -> Vec<u8> {
    let text = text.as_str().unwrap_or_default();
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex digits");
    (0..text.len()).step_by(2).map(byte).collect()
}

impl Plans {
    pub fn choose(prng: &mut Prng) -> Self {
        let folder = Path::new("../../logic/coprocessor/tests/recorded/cases");
        let files = folder.read_dir().expect("the recorded cases");
        let mut files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
        files.sort();
        let text = std::fs::read_to_string(pick(prng, &files)).expect("the cases are text");
        let lines: Vec<Json> =
            text.lines().filter_map(|it| serde_json::from_str(it).ok()).collect();
        let cases: Vec<&Json> = lines.iter().filter(|line| line["data"].is_string()).collect();
        let table = &pick(prng, &cases)["rows"];
        let pairs = lines.iter().filter(|line| line["rows"] == *table);
        let pairs = pairs.filter_map(|line| line["pairs"].as_array()).flatten().take(ROWS_MAX);
        let plan = |case: &&Json| Plan {
            kind: case["tp"].as_u64().unwrap_or(103),
            data: unhex(&case["data"]).into(),
            range: [0, 1].map(|side| unhex(&case["ranges"][0][side])),
        };
        Self {
            rows: pairs.map(|pair| (unhex(&pair[0]), unhex(&pair[1]))).collect(),
            all: cases.iter().filter(|case| case["rows"] == *table).map(plan).collect(),
        }
    }
}

impl Plan {
    pub fn data(&self, dice: &mut Dice<'_>) -> Value {
        Value::Bytes(disturb(&self.data, dice))
    }
}

/// Replaces a few numbers of a message, and of the bytes in it that look like messages.
fn disturb(bytes: &Bytes, dice: &mut Dice<'_>) -> Bytes {
    let Some(mut tree) = Tree::decode(bytes.clone()) else { return bytes.clone() };
    for field in &mut tree.0 {
        let is_wild = dice.is_wild() && dice.prng.one_in(4);
        match &mut field.value {
            Value::Varint(number) if is_wild => *number = dice.wild_number(),
            // A constant of a plan is a number of eight bytes.
            Value::Bytes(constant) if is_wild && constant.len() == 8 => {
                *constant = Bytes::copy_from_slice(&dice.wild_number().to_be_bytes());
            }
            Value::Bytes(inner) => *inner = disturb(inner, dice),
            _ => {}
        }
    }
    tree.encode()
}
