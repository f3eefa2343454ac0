//! Seeded damage to bytes.

use base::Prng;

/// Changes, adds, cuts or copies a few bytes.
pub fn mutate(data: &mut Vec<u8>, random: &mut Prng) {
    for _ in 0..1 + random.below(3) {
        let place = random.below(data.len() as u64 + 1) as usize;
        match random.below(5) {
            0 => data.truncate(place),
            1 => data.insert(place, random.next_u64() as u8),
            2 if place < data.len() => data[place] ^= 1 << random.below(8),
            3 if place < data.len() => {
                data[place] = [0, 1, 0x7f, 0x80, 0xff][random.below(5) as usize]
            }
            _ => {
                let part = data[place..].iter().copied().take(8).collect::<Vec<_>>();
                let at = random.below(data.len() as u64 + 1) as usize;
                data.splice(at..at, part);
            }
        }
    }
}
