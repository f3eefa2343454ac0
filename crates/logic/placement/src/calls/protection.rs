//! The part of a backup's state that decides how well a cluster protects its data: the number of
//! replicas, the rules, the places, and whether replicas are repaired.

use proto::kvrpcpb::KvPair;
use proto::pontoonpb::ControlResponse;

use super::Answer;
use crate::backup::{REPLICAS, Subject, row_subject};
use crate::labels::value_of;
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges};

type Page = Change<ControlResponse>;

const HAS_OWN: &str = "the cluster has its own";

impl Placement {
    /// Takes the backup's harmless `rows`, and names the rows that would do harm. `own` are the
    /// cluster's rows of the same kinds.
    pub(super) fn adopt_protection(
        &self,
        rows: &[KvPair],
        own: &[KvPair],
        plan: &mut Page,
    ) -> Answer<()> {
        let is_rule = |row: &&KvPair| row_subject(&row.key) == Some(Subject::Rules);
        let (rules, others): (Vec<_>, Vec<_>) = rows.iter().partition(is_rule);
        for row in others {
            let text = String::from_utf8_lossy(&row.value);
            let Some(RowKey::Setting(name)) = RowKey::parse(&row.key) else {
                self.adopt_replicas(replica_count(row)?, plan)?;
                continue;
            };
            let why = match own.iter().find(|own| own.key == row.key) {
                Some(known) if known.value == row.value => continue,
                Some(_) => Some(HAS_OWN.to_owned()),
                None => self.harm_of_setting(&name, &text),
            };
            match why {
                Some(why) => plan.reply.notices.push(left_out(&format!("{name} {text:?}"), &why)),
                None => plan.rows.put(&RowKey::Setting(name), row.value.clone()),
            }
        }
        let own_rules: Vec<_> = own.iter().filter(is_rule).collect();
        if rules.is_empty() || rules == own_rules {
            return Ok(());
        }
        let mut changes = RowChanges::default();
        rules.into_iter().for_each(|row| changes.put(&key_of(row), row.value.clone()));
        let why = match own_rules.is_empty() {
            true => self.rules.rulebook(&self.cluster).harm_of(&changes),
            false => Some(HAS_OWN.to_owned()),
        };
        match why {
            Some(why) => plan.reply.notices.push(left_out("placement rules", &why)),
            None => plan.rows.extend(changes),
        }
        Ok(())
    }

    /// Puts the backup's `rows` in the place of the cluster's `own`.
    pub(super) fn replace_protection(
        &self,
        rows: &[KvPair],
        own: &[KvPair],
        plan: &mut Page,
    ) -> Answer<()> {
        assert!(rows.is_sorted_by(|a, b| a.key < b.key), "the caller has sorted the rows");
        let Some(replicas) = rows.iter().find(|row| row.key == REPLICAS) else {
            return Err(PlacementError::refused("the page lacks the number of replicas"));
        };
        self.set_replicas(replica_count(replicas)?, plan)?;
        let is_gone = |own: &&KvPair| rows.binary_search_by(|row| row.key.cmp(&own.key)).is_err();
        own.iter().filter(is_gone).for_each(|own| plan.rows.delete(&key_of(own)));
        for row in rows.iter().filter(|row| row.key != REPLICAS) {
            plan.rows.put(&key_of(row), row.value.clone());
        }
        Ok(())
    }

    fn adopt_replicas(&self, count: u32, plan: &mut Page) -> Answer<()> {
        let now = self.cluster.replicas() as u32;
        if count > now && self.cluster.has_default_replicas() {
            self.set_replicas(count, plan)?;
        } else if count != now {
            let what = format!("max-replicas {count}");
            plan.reply.notices.push(left_out(&what, &format!("the cluster has {now}")));
        }
        Ok(())
    }

    fn set_replicas(&self, count: u32, plan: &mut Page) -> Answer<()> {
        let text = count.to_string();
        if count as usize != self.cluster.replicas() {
            plan.rows.extend(self.config.plan(self.cluster.meta(), &[("max-replicas", &text)])?);
            plan.reply.notices.push(format!("max-replicas is now {count}, as in the backup"));
        }
        Ok(())
    }

    /// Why a value would keep the cluster from repairing its regions.
    fn harm_of_setting(&self, name: &str, value: &str) -> Option<String> {
        match (name, value.trim()) {
            ("halt-scheduling", "true") => Some("no lost replica would be replaced".to_owned()),
            ("replica-schedule-limit", "0" | "0.0") => {
                Some("no replica would move to a safer place".to_owned())
            }
            ("isolation-level", level) if !level.is_empty() => {
                let names = &self.config.settings().location_labels;
                if !names.is_empty() && !names.iter().any(|it| it.eq_ignore_ascii_case(level)) {
                    return Some("the cluster has other location-labels".to_owned());
                }
                let mut stores = self.stores().filter(|store| !store.is_tombstone());
                let store = stores.find(|store| value_of(&store.meta.labels, level).is_none())?;
                Some(format!("store {} has no such label", store.meta.id))
            }
            _ => None,
        }
    }
}

fn key_of(row: &KvPair) -> RowKey {
    RowKey::parse(&row.key).expect("only the number of replicas has no row of its own")
}

fn replica_count(row: &KvPair) -> Answer<u32> {
    let count = std::str::from_utf8(&row.value).ok().and_then(|text| text.parse().ok());
    let count = count.filter(|count| *count > 0);
    count.ok_or_else(|| PlacementError::bad_row(REPLICAS, "not a number above 0"))
}

fn left_out(what: &str, why: &str) -> String {
    format!("not restored, as {why}: {what}; `restore --placement-only` overrules this")
}
