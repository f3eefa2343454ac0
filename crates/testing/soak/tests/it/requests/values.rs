//! Numbers, keys and texts: tame values that a client might send, and wild values.

use base::Prng;
use base::limits::{KEY_SIZE_MAX, RAFT_ENTRY_SIZE_MAX};

/// Limits of keys, names and short values.
const SMALL_SIZES: [usize; 6] = [8, 20, 252, 255, 4 << 10, KEY_SIZE_MAX];

/// Limits of groups of writes, of etcd's requests, of gRPC's default, and of entries of the log.
const LARGE_SIZES: [usize; 7] =
    [256 << 10, 1 << 20, 3 << 19, 2 << 20, 4 << 20, 6 << 20, RAFT_ENTRY_SIZE_MAX];

/// The limit of a request to the placement driver. Only runs that name `SEEDS` have this size.
const HUGE_SIZE: usize = 64 << 20;

/// Limits of the items of a request.
const COUNTS: [usize; 7] = [16, 64, 128, 256, 1024, 4096, 10_000];

/// No text is a path or an address: see `places`.
const WILD_TEXTS: [&str; 16] = [
    "",
    " ",
    "\0",
    "a\r\nb",
    "é‹𝄞",
    "-1",
    "%",
    "*",
    "18446744073709551615",
    "9223372036854775807",
    "1e308",
    "NaN",
    "inf",
    "18446744073709551615s",
    "5124095576030431h",
    "99999999999999999999GiB",
];

pub fn pick<T: Clone>(prng: &mut Prng, items: &[T]) -> T {
    items[prng.below(items.len() as u64) as usize].clone()
}

/// The choices for one request.
pub struct Dice<'a> {
    pub prng: &'a mut Prng,
    /// One value in so many is wild. Most requests have few wild values, and so pass the first
    /// checks.
    tame: u64,
    /// A request has at most one large value or long list.
    may_be_large: bool,
}

impl<'a> Dice<'a> {
    pub fn new(prng: &'a mut Prng) -> Self {
        Self { tame: pick(prng, &[3, 6, 12, 40]), may_be_large: prng.one_in(8), prng }
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        pick(self.prng, items)
    }

    pub fn is_wild(&mut self) -> bool {
        self.prng.one_in(self.tame)
    }

    fn is_large(&mut self) -> bool {
        let is_large = self.may_be_large && self.prng.one_in(3);
        self.may_be_large &= !is_large;
        is_large
    }

    fn around(&mut self, limits: &[usize]) -> usize {
        let limit = self.pick(limits);
        // Limits count the keys and the framing of a value too.
        let below = if limit > 1 << 16 && self.prng.one_in(2) { self.prng.below(100) } else { 0 };
        limit + self.prng.below(3) as usize - 1 - below as usize
    }

    /// A number at the edge of a type, or whose product with a unit of time or size is there.
    pub fn wild_number(&mut self) -> u64 {
        let edge = match self.prng.below(4) {
            0 => u64::MAX,
            1 => i64::MAX as u64,
            2 => 1 << self.pick(&[0, 16, 18, 24, 31, 32, 40, 46, 53, 62]),
            _ => {
                let unit = self.pick(&[2, 1000, 1 << 18, 1 << 20, 1_000_000, 1_000_000_000]);
                (u64::MAX >> self.prng.below(2)) / unit
            }
        };
        edge.wrapping_add(self.pick(&[0, 0, 1, u64::MAX]))
    }

    pub fn number(&mut self) -> u64 {
        if self.is_wild() { self.wild_number() } else { self.pick(&[0, 1, 1, 2, 3, 10, 100, 3000]) }
    }

    pub fn float(&mut self) -> f64 {
        let wild = [f64::MAX, f64::MIN, 1e19, 1e-300, -1.0, f64::INFINITY, f64::NAN];
        if self.is_wild() { self.pick(&wild) } else { self.pick(&[0.0, 0.5, 1.0, 100.0]) }
    }

    /// The length of a list.
    pub fn count(&mut self) -> usize {
        if self.is_large() { self.around(&COUNTS) } else { self.pick(&[1, 1, 1, 2, 3]) }
    }

    /// The size of a value that is not to be short.
    pub fn size(&mut self) -> Option<usize> {
        if self.is_large() {
            let is_huge = self.prng.one_in(50) && std::env::var_os("SEEDS").is_some();
            return Some(self.around(if is_huge { &[HUGE_SIZE] } else { &LARGE_SIZES }));
        }
        (self.is_wild() && self.prng.one_in(3)).then(|| self.around(&SMALL_SIZES))
    }

    /// `tame`, or the same with another length or ending.
    pub fn bytes(&mut self, mut tame: Vec<u8>) -> Vec<u8> {
        if let Some(size) = self.size() {
            let mut long = vec![self.pick(&[0, b'k', 0xff]); size];
            let kept = size.min(tame.len());
            long[..kept].copy_from_slice(&tame[..kept]);
            return long;
        }
        if self.is_wild() {
            match self.prng.below(5) {
                0 => tame.truncate(self.prng.below(tame.len() as u64 + 1) as usize),
                1 => tame.extend(self.wild_number().to_be_bytes()),
                2 => tame.push(0),
                3 => tame = vec![0xff; self.pick(&[1, 4, 9, 17])],
                _ => tame = vec![self.pick(b"rx"), 0xff, 0xff, 0xff],
            }
        }
        tame
    }

    /// One of `tame`, or a wild text.
    pub fn text(&mut self, tame: &[&str]) -> String {
        match self.size() {
            // A limit in bytes must not cut a character.
            Some(size) if self.prng.one_in(2) => "a".repeat(size % 2) + &"é".repeat(size / 2),
            Some(size) => "a".repeat(size),
            None if self.is_wild() => self.pick(&WILD_TEXTS).to_owned(),
            None => self.pick(tame).to_owned(),
        }
    }
}
