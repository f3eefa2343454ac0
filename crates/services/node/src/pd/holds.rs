//! The limits of holds that belong to a user ([`access::holds`]). A hold keeps the history of
//! everybody's keys, so such a hold ends a day after its timestamp, however often it is renewed.

pub use access::holds::OWNER_END;
use base::TimeStamp;
use placement::{Change, Placement, PlacementError};
use proto::pdpb::{GetGcStateRequest, RequestHeader};
use proto::pontoonpb::{ControlResponse, Hold};

const AGE_MAX_MS: u64 = 24 * 3_600_000;

/// Of one user's named watches, and likewise of exports. All holds share one bounded table.
const HOLDS_MAX: usize = 64;

/// Plans a hold within the limits of its owner, if it has one.
pub(super) fn plan(
    placement: &Placement,
    header: Option<RequestHeader>,
    hold: Hold,
    time_ms: u64,
) -> Result<Change<ControlResponse>, PlacementError> {
    let Some(end) = hold.name.find(OWNER_END).filter(|_| hold.seconds > 0) else {
        return placement.hold(&hold, time_ms);
    };
    let mut others = 0;
    if placement.held(&hold.name, time_ms).is_none() {
        let request =
            GetGcStateRequest { header, include_global_gc_barriers: true, ..<_>::default() };
        let all = placement.get_gc_state(&request, time_ms)?.global_gc_barriers.unwrap_or_default();
        let owner = &hold.name[..=end];
        others = all.barriers.iter().filter(|it| it.barrier_id.starts_with(owner)).count();
    }
    let seconds = granted_seconds(&hold, others, time_ms).map_err(|limit| {
        PlacementError::Invalid { message: format!("without the role pontoon:backup, {limit}") }
    })?;
    placement.hold(&Hold { seconds, ..hold }, time_ms)
}

/// How long a hold lasts beside so many `others` of its owner, or the limit that it exceeds.
fn granted_seconds(hold: &Hold, others: usize, time_ms: u64) -> Result<u32, String> {
    if others >= HOLDS_MAX {
        return Err(format!("a user has at most {HOLDS_MAX} named watches, and as many exports"));
    }
    let age_ms = time_ms.saturating_sub(TimeStamp(hold.timestamp).physical_ms());
    match AGE_MAX_MS.saturating_sub(age_ms) / 1_000 {
        0 => Err("a named watch or an export may be at most a day behind".to_owned()),
        left_s => Ok(hold.seconds.min(left_s as u32)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_renewal_takes_a_hold_past_a_day_after_its_timestamp() {
        let granted = |seconds, time_ms| {
            let timestamp = TimeStamp::compose(5_000, 0).0;
            granted_seconds(&Hold { name: String::new(), timestamp, seconds }, 0, time_ms).ok()
        };
        assert_eq!(granted(300, 5_000), Some(300));
        assert_eq!(granted(u32::MAX, 0), Some(86_400));
        assert_eq!(granted(u32::MAX, AGE_MAX_MS), Some(5));
        assert_eq!(granted(300, AGE_MAX_MS + 5_000), None);
    }
}
