//! Calls of tools that restore a whole cluster, and settings kept only for compatibility with PD.

use std::time::Duration;

use base::{StoreId, TimeStamp};
use pontoon_placement::{Placement, RecoveryMark, SettingValue, WINDOW_MS};

use crate::host::Host;

const HOUR_MS: u64 = 3_600_000;

fn raise(host: &mut Host, to: TimeStamp, force: bool) -> Result<(), String> {
    let time_ms = host.time_ms();
    let raised = host.write(|p| p.raise_timestamps(to, force, time_ms));
    let raised = raised.map_err(|error| error.to_string())?;
    raised.into_iter().for_each(|to| host.placement.skip_timestamps(to));
    Ok(())
}

#[test]
fn timestamps_go_on_above_those_of_a_backup() {
    let mut host = Host::bootstrapped();
    let first = host.timestamps(1);
    let wanted = TimeStamp::compose(first.physical_ms() + HOUR_MS, 7);
    raise(&mut host, wanted, false).unwrap();
    let next = host.timestamps(1);
    assert_eq!(next, TimeStamp(wanted.0 + 1));
    assert!(raise(&mut host, wanted, false).unwrap_err().contains("smaller than now"));
    raise(&mut host, wanted, true).unwrap();
    let far = TimeStamp::compose(first.physical_ms() + 26 * HOUR_MS, 0);
    assert!(raise(&mut host, far, false).unwrap_err().contains("larger than now"));
    assert!(raise(&mut host, TimeStamp(u64::MAX), true).unwrap_err().contains("year"));
    host.write(|p| p.change_settings(&[("pd-server.max-gap-reset-ts", "30h")])).unwrap();
    raise(&mut host, far, false).unwrap();
    assert!(host.timestamps(1) > far);
    // The next leader begins above them, too.
    host.restart();
    assert!(host.timestamps(1) > far);
}

/// Expiry must happen on time, and not a day early.
#[test]
fn the_time_does_not_jump_with_the_timestamps() {
    let mut host = Host::bootstrapped();
    host.timestamps(1);
    let before = host.time_ms();
    for hours in [20, 22, 23] {
        raise(&mut host, TimeStamp::compose(before + hours * HOUR_MS, 0), false).unwrap();
        host.timestamps(1);
        host.restart();
        assert!(host.time_ms().abs_diff(before) <= WINDOW_MS, "{}", host.time_ms() - before);
    }
    host.pass(Duration::from_secs(2 * 24 * 3_600));
    host.timestamps(1);
    host.restart();
    assert_eq!(host.time_ms(), before + 48 * HOUR_MS);
}

#[test]
fn ids_are_raised_only_while_stores_start_from_snapshots() {
    let mut host = Host::bootstrapped();
    let refusal = host.write(|p| p.raise_ids(5_000)).unwrap_err().to_string();
    assert_eq!(refusal, "can only recover alloc id when recovering mark marked");
    host.write(|p| Ok(p.mark(RecoveryMark::Snapshot, true))).unwrap();
    host.restart();
    assert!(host.placement.is_marked(RecoveryMark::Snapshot));
    assert!(!host.placement.is_marked(RecoveryMark::PointInTime));
    host.write(|p| p.raise_ids(5_000)).unwrap();
    assert_eq!(host.alloc(1), 5_001);
    // Never down.
    host.write(|p| p.raise_ids(70)).unwrap();
    assert_eq!(host.alloc(1), 5_002);
    assert!(
        host.write(|p| p.raise_ids(u64::MAX)).is_err() && host.write(|p| p.raise_ids(0)).is_err()
    );
    for _ in 0..2 {
        host.write(|p| Ok(p.mark(RecoveryMark::Snapshot, false))).unwrap();
    }
    assert!(!host.placement.is_marked(RecoveryMark::Snapshot));
}

#[test]
fn settings_without_effect_are_kept_and_shown() {
    let mut host = Host::bootstrapped();
    let shown = |p: &Placement, name: &str| {
        let all = p.all_settings().unwrap();
        all.into_iter().find(|(_, known, _)| *known == name).unwrap().2
    };
    let changes = [("schedule.patrol-region-interval", "20ms"), ("max-snapshot-count", "0")];
    host.write(|p| p.change_settings(&changes)).unwrap();
    host.restart();
    assert_eq!(
        shown(&host.placement, "patrol-region-interval"),
        SettingValue::Text("20ms".to_owned())
    );
    assert_eq!(shown(&host.placement, "max-snapshot-count"), SettingValue::Ratio(0.0));
    for (name, value, why) in [
        ("max-snapshot-count", "-1", "from 0 on"),
        ("enable-joint-consensus", "maybe", "true or false"),
        ("enable-placement-rules", "false", "cannot be off"),
        ("leader-schedule-policy", "mood", "count, size"),
        ("patrol-region-interval", "often", "is no time"),
    ] {
        let refusal = host.write(|p| p.change_settings(&[(name, value)])).unwrap_err().to_string();
        assert!(refusal.contains(name) && refusal.contains(why), "{refusal}");
    }

    let leaders = "balance-leader-scheduler";
    host.write(|p| p.change_scheduler(leaders, &[("batch", "9")])).unwrap();
    assert_eq!(host.placement.scheduler_settings(leaders), [("batch", SettingValue::Ratio(9.0))]);
    assert!(host.write(|p| p.change_scheduler(leaders, &[("colour", "9")])).is_err());
    assert!(host.write(|p| p.name_scattered_range("test/t", true)).unwrap());
    assert_eq!(host.placement.scattered_ranges(), ["test/t"]);
    assert!(host.write(|p| p.name_scattered_range("test/t", false)).unwrap());
    assert!(!host.write(|p| p.name_scattered_range("test/t", false)).unwrap());
    assert_eq!(host.placement.store_settings(StoreId(1)).leader_weight, 1.0);
}
