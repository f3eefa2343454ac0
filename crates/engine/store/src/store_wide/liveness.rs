//! Signs of life between stores, for groups that sleep: such groups notice no failure themselves.
//!
//! Two stores that share sleeping groups (led on one store and followed on the other) periodically
//! send each other a sign of life, one small message for all groups. Any other message counts as a
//! sign of life too. A receiver that shares no sleeping group with the sender says so in its
//! answer.
//!
//! | news of a store | the groups asleep with that store |
//! | --- | --- |
//! | it lives | sleep on |
//! | nothing for an election timeout | those led there wake |
//! | nothing for three times as long | those led here wake too: placement hears who is missing |
//! | it lives, but it was started anew | all wake |
//! | the store shares no sleeping group | all wake: the store is unaware of their sleep |
//!
//! A group that fails to wake stays without a leader for ever. A needless wake-up costs a round of
//! heartbeats, and thousands of wake-ups load a busy machine so much that its signs of life come
//! late, which wakes the groups again. Countermeasures:
//!
//! - Few groups wake at first, and with each tick twice as many, up to a bound. A store that was
//!   only late is heard again by then, and the others sleep on.
//! - A store that was late is given more time: twice its longest silence of the last minute, and at
//!   most four election timeouts.
//! - A store that stands still, whose machine still takes connections, is given as much at once. A
//!   machine that is gone, or on which the process ended, takes none.

use std::collections::{BTreeMap, BTreeSet};

use base::{RegionId, StoreId};

use crate::messages::StoreAlive;

/// Groups that wake in the first tick ...
const WAKE_FIRST: usize = 64;

/// ... and in each of the later ones at most.
const WAKE_MOST: usize = 512;

/// Groups that are led here sleep on for so many times as long as those that are led there.
const LED_HERE_PATIENCE: u64 = 3;

/// A store may be silent for so many times as long as it was lately ...
const LATE_PATIENCE: u64 = 2;

/// ... but for no more than so many election timeouts.
const PATIENCE_MOST: u64 = 4;

/// A silence counts for so many ticks. At the usual tick that is a minute.
const LATELY: u64 = 1_200;

/// A store that is silent for so many times as long as it usually is may stand still.
const SILENT_INTERVALS: u64 = 2;

/// The known cause of a store's silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Silence {
    /// The silence is no longer than usual.
    New,
    /// The node tries to find out.
    Doubted,
    /// The store stands still.
    StandsStill,
    /// Messages to it are lost.
    Unreachable,
}

/// The state of a store that shares sleeping groups with this store.
#[derive(Debug)]
struct Pair {
    /// All sleeping groups with a replica on that store.
    asleep: BTreeSet<RegionId>,
    /// Sleeping groups that are led on that store.
    led_there: BTreeSet<RegionId>,
    /// Sleeping groups that must wake although the store lives.
    doubtful: BTreeSet<RegionId>,
    /// So many wake with the next tick, if any must.
    wake_next: usize,
    /// When it was last heard, ...
    heard: u64,
    /// ... and why nothing came since.
    why: Silence,
    /// The tick of the next sign of life to that store.
    tell_at: u64,
}

impl Pair {
    fn new(now: u64) -> Self {
        Self {
            asleep: BTreeSet::new(),
            led_there: BTreeSet::new(),
            doubtful: BTreeSet::new(),
            wake_next: WAKE_FIRST,
            heard: now,
            why: Silence::New,
            tell_at: now,
        }
    }

    /// Those that wake now, if the store may be silent for `patience` ticks.
    fn wake(&mut self, now: u64, patience: u64) -> BTreeSet<RegionId> {
        let silence = now.saturating_sub(self.heard);
        let nothing = BTreeSet::new();
        let led_there = if silence >= patience { &self.led_there } else { &nothing };
        let is_gone = silence >= LED_HERE_PATIENCE * patience;
        let others = if is_gone { &self.asleep } else { &self.doubtful };
        let first: BTreeSet<_> = led_there.iter().copied().take(self.wake_next).collect();
        let room = self.wake_next - first.len();
        let others = others.iter().filter(|region| !first.contains(region)).take(room);
        let woken: BTreeSet<_> = others.chain(&first).copied().collect();
        self.wake_next = match woken.is_empty() {
            true => WAKE_FIRST,
            false => (2 * self.wake_next).min(WAKE_MOST),
        };
        woken
    }
}

/// The history of a store, kept whether or not groups sleep with it.
#[derive(Debug, Default)]
struct Known {
    /// As last heard; `None` if it never was.
    incarnation: Option<u64>,
    /// Its longest silence lately, in ticks, ...
    silence: u64,
    /// ... and when that counts no more.
    forget_at: u64,
}

/// Signs of life of other stores. Time is in ticks of the store.
#[derive(Debug)]
pub(crate) struct Liveness {
    store_id: StoreId,
    incarnation: u64,
    /// A sign of life is given so often ...
    interval: u64,
    /// ... and a store that gave none for so long is taken for dead, if it was never late.
    patience: u64,
    pairs: BTreeMap<StoreId, Pair>,
    known: BTreeMap<StoreId, Known>,
}

impl Liveness {
    /// No group sleeps. `incarnation` differs from one start of the store to the next.
    pub(crate) fn new(store_id: StoreId, incarnation: u64, election_ticks: u32) -> Self {
        let patience = u64::from(election_ticks);
        Self {
            store_id,
            incarnation,
            interval: (patience / 3).max(1),
            patience,
            pairs: BTreeMap::new(),
            known: BTreeMap::new(),
        }
    }

    /// A group begins to sleep at tick `now`, together with `stores`: those of all other members if
    /// it is led here, else the leader's.
    pub(crate) fn sleeps(
        &mut self,
        region: RegionId,
        led_here: bool,
        stores: impl Iterator<Item = StoreId>,
        now: u64,
    ) {
        for store in stores {
            assert_ne!(store, self.store_id, "a store does not watch itself");
            let pair = self.pairs.entry(store).or_insert_with(|| Pair::new(now));
            pair.asleep.insert(region);
            if !led_here {
                pair.led_there.insert(region);
            }
        }
    }

    /// A group sleeps no more, or is gone.
    pub(crate) fn wakes(&mut self, region: RegionId) {
        self.pairs.retain(|_, pair| {
            pair.asleep.remove(&region);
            pair.led_there.remove(&region);
            pair.doubtful.remove(&region);
            !pair.asleep.is_empty()
        });
    }

    /// Some message of another store came at tick `now`.
    pub(crate) fn heard(&mut self, from: StoreId, now: u64) {
        let Some(pair) = self.pairs.get_mut(&from) else { return };
        let silence = now.saturating_sub(pair.heard);
        pair.heard = pair.heard.max(now);
        pair.why = Silence::New;
        let known = self.known.entry(from).or_default();
        if silence > 0 && (silence >= known.silence || now >= known.forget_at) {
            (known.silence, known.forget_at) = (silence, now + LATELY);
        }
    }

    /// Takes in what a sign of life says beside, and returns the answer.
    pub(crate) fn hear(&mut self, alive: StoreAlive) -> Option<StoreAlive> {
        let known = self.known.entry(alive.from).or_default();
        let before = known.incarnation.replace(alive.incarnation);
        let Some(pair) = self.pairs.get_mut(&alive.from) else {
            return alive.asks.then(|| self.say(alive.from, false));
        };
        let anew = before.is_some_and(|before| before != alive.incarnation);
        if anew || !alive.asks {
            pair.doubtful.clone_from(&pair.asleep);
        }
        None
    }

    /// Stores of which less is heard than usual, each once in a silence. The node then finds out
    /// whether such a store [stands still](Self::stands_still).
    pub(crate) fn take_silent(&mut self, now: u64) -> Vec<StoreId> {
        let after = SILENT_INTERVALS * self.interval;
        assert!(after > 0, "every store would be silent");
        let mut silent = Vec::new();
        for (store, pair) in &mut self.pairs {
            assert!(pair.heard <= now, "store {store} is heard before it speaks");
            if pair.why == Silence::New && now >= pair.heard + after {
                pair.why = Silence::Doubted;
                silent.push(*store);
            }
        }
        silent
    }

    /// The machine of a silent store takes connections: its process lives.
    pub(crate) fn stands_still(&mut self, store: StoreId) {
        // It may have been heard meanwhile.
        let pair = self.pairs.get_mut(&store).filter(|pair| pair.why == Silence::Doubted);
        if let Some(pair) = pair {
            pair.why = Silence::StandsStill;
        }
    }

    /// The way to a store broke: its process ended, or its machine is gone.
    pub(crate) fn unreachable(&mut self, store: StoreId) {
        if let Some(pair) = self.pairs.get_mut(&store) {
            pair.why = Silence::Unreachable;
        }
    }

    /// A tick passed. Returns which groups shall wake.
    pub(crate) fn tick(&mut self, now: u64, out: &mut Vec<StoreAlive>) -> BTreeSet<RegionId> {
        let mut wake = BTreeSet::new();
        let sign = self.say(self.store_id, true);
        for (to, pair) in &mut self.pairs {
            let silence = self.known.get(to).map_or(0, |known| known.silence);
            let most = PATIENCE_MOST * self.patience;
            let least = if pair.why == Silence::StandsStill { most } else { self.patience };
            wake.extend(pair.wake(now, (LATE_PATIENCE * silence).clamp(least, most)));
            if now >= pair.tell_at {
                pair.tell_at = now + self.interval;
                out.push(StoreAlive { to: *to, ..sign });
            }
        }
        wake
    }

    /// A sign of life for store `to`. A question (`asks`) wakes no group there, but an answer does.
    pub(crate) fn say(&self, to: StoreId, asks: bool) -> StoreAlive {
        StoreAlive {
            from: self.store_id,
            to,
            incarnation: self.incarnation,
            asks,
            is_disk_short: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: StoreId = StoreId(1);
    const OTHER: StoreId = StoreId(2);
    const REGION: RegionId = RegionId(7);

    fn sign(incarnation: u64, asks: bool) -> StoreAlive {
        StoreAlive { from: OTHER, to: US, incarnation, asks, is_disk_short: false }
    }

    /// A group that is led on another store, which was heard at tick 103.
    fn asleep() -> Liveness {
        let mut liveness = Liveness::new(US, 5, 10);
        liveness.sleeps(REGION, false, [OTHER].into_iter(), 100);
        liveness.heard(OTHER, 103);
        assert_eq!(liveness.hear(sign(1, true)), None);
        liveness
    }

    /// The ticks among `ticks` in which groups wake, and how many. Those sleep no more.
    fn wakes(liveness: &mut Liveness, ticks: std::ops::Range<u64>) -> Vec<(u64, usize)> {
        let mut wakes = Vec::new();
        for now in ticks {
            let woken = liveness.tick(now, &mut Vec::new());
            woken.iter().for_each(|region| liveness.wakes(*region));
            wakes.extend((!woken.is_empty()).then_some((now, woken.len())));
        }
        wakes
    }

    #[test]
    fn a_silent_store_wakes_groups_led_there_and_later_groups_led_here() {
        let mut liveness = asleep();
        let mut out = Vec::new();
        assert!(liveness.tick(112, &mut out).is_empty());
        assert_eq!(
            out,
            [StoreAlive { from: US, to: OTHER, incarnation: 5, asks: true, is_disk_short: false }]
        );
        liveness.sleeps(RegionId(8), true, [OTHER].into_iter(), 112);
        assert_eq!(wakes(&mut liveness, 113..150), [(113, 1), (133, 1)]);
    }

    #[test]
    fn a_store_that_was_started_anew_or_knows_of_nothing_wakes_all() {
        for sign in [sign(2, true), sign(1, false)] {
            let mut liveness = asleep();
            liveness.sleeps(RegionId(8), true, [OTHER].into_iter(), 103);
            assert_eq!(liveness.hear(sign), None);
            assert_eq!(wakes(&mut liveness, 104..106), [(104, 2)]);
        }
    }

    #[test]
    fn a_store_that_holds_nothing_asleep_with_the_sender_says_so() {
        let mut liveness = Liveness::new(US, 5, 10);
        let answer =
            StoreAlive { from: US, to: OTHER, incarnation: 5, asks: false, is_disk_short: false };
        assert_eq!(liveness.hear(sign(1, true)), Some(answer));
        assert_eq!(liveness.hear(sign(1, false)), None, "no answer to an answer");
    }

    #[test]
    fn many_groups_wake_little_by_little_until_the_store_is_heard() {
        let mut liveness = Liveness::new(US, 5, 10);
        (0..2_000).for_each(|id| liveness.sleeps(RegionId(id), false, [OTHER].into_iter(), 0));
        assert_eq!(wakes(&mut liveness, 1..13), [(10, 64), (11, 128), (12, 256)]);
        liveness.heard(OTHER, 13);
        assert_eq!(
            wakes(&mut liveness, 13..39),
            [],
            "it was silent for 13 ticks, and may be for 26"
        );
        let woken = [(39, 64), (40, 128), (41, 256), (42, 512), (43, 512), (44, 80)];
        assert_eq!(wakes(&mut liveness, 39..60), woken);
    }

    #[test]
    fn a_store_that_stands_still_is_given_more_time_and_one_that_is_gone_is_not() {
        for (reachable, wakes_at) in [(true, 143), (false, 113)] {
            let mut liveness = asleep();
            assert_eq!(liveness.take_silent(108), []);
            assert_eq!(liveness.take_silent(109), [OTHER]);
            assert_eq!(liveness.take_silent(110), [], "once is enough");
            if !reachable {
                liveness.unreachable(OTHER);
            }
            liveness.stands_still(OTHER);
            assert_eq!(wakes(&mut liveness, 110..200), [(wakes_at, 1)]);
        }
        let mut liveness = asleep();
        assert_eq!(liveness.take_silent(110), [OTHER]);
        liveness.heard(OTHER, 111);
        liveness.stands_still(OTHER);
        assert_eq!(
            wakes(&mut liveness, 111..200),
            [(127, 1)],
            "that was about an earlier silence, of 8 ticks"
        );
    }

    #[test]
    fn a_store_that_was_late_is_given_more_time_for_a_while() {
        let mut liveness = asleep();
        liveness.heard(OTHER, 203);
        assert_eq!(liveness.tick(242, &mut Vec::new()).len(), 0);
        assert_eq!(liveness.tick(243, &mut Vec::new()).len(), 1, "four election timeouts at most");
        (206..=1_406).step_by(3).for_each(|now| liveness.heard(OTHER, now));
        assert_eq!(wakes(&mut liveness, 1_407..1_430), [(1_416, 1)], "that is forgotten");
    }
}
