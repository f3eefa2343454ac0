//! Placement rules and labels of regions: which copies of which keys lie where, as TiDB's placement
//! policies, TiFlash and people ask for it.
//!
//! ```text
//!   rows rule/.., rule_group/.., region_label/.. ──> Rules ── compile ──> Ranges
//!                                                    (calls, labels)      from each key on: Demand
//!                                                                              │ fit
//!                                             schedulers: does a region have what it asks for?
//! ```
//!
//! A rule asks for replicas of the keys in its range: their number, their role, and the labels of
//! their stores. Rules apply in the order of their groups and ids. Unless a user sets rules, only
//! the *default rule* applies: `max-replicas` voters anywhere. The default rule is not stored: it
//! is derived from the settings, and changing the rule changes the settings.
//!
//! There may be many rules, and timestamps wait while the placement driver is locked. A host
//! therefore lists rules, plans their changes and compiles them on a copy (`copy`).
//!
//! Invariant: every key has a rule that asks for a voter, and at most one leader. A change after
//! which this would not hold is refused as a whole.

pub(crate) mod calls;
pub(crate) mod copy;
pub(crate) mod labels;
pub(crate) mod tell;
