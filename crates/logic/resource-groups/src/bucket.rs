//! Token buckets, one for each resource group, which limit the spending of the group's clients.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Instant;
use proto::resource_manager::TokenLimitSettings;

/// Tokens in a new bucket, if its burst limit allows that.
const FIRST_TOKENS: f64 = 100_000.0;

/// Fill rate of a group whose settings give none.
const FILL_RATE: u64 = 10_000;

/// A client that requests no tokens for this long loses its share.
const CLIENT_TIME: Duration = Duration::from_secs(10 * 60);

/// Maximum number of clients with a share in a group; the longest idle clients lose theirs first.
const CLIENTS_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Bucket {
    /// Negative while more is lent than there is.
    tokens: f64,
    filled_at: Instant,
    clients: BTreeMap<u64, Client>,
}

#[derive(Clone, Copy, Debug)]
struct Client {
    asked_at: Instant,
    /// The client's share of the refill is already spent up to this time.
    lent_until: Instant,
}

/// An answer to a client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Grant {
    pub(super) tokens: f64,
    /// The time over which they are spread; zero: at once.
    pub(super) over: Duration,
}

impl Bucket {
    pub(super) fn new(settings: &TokenLimitSettings, now: Instant) -> Self {
        let tokens = cut(FIRST_TOKENS, settings);
        Self { tokens, filled_at: now, clients: BTreeMap::new() }
    }

    /// The number of clients with a share.
    pub(super) fn clients(&self) -> usize {
        self.clients.len()
    }

    pub(super) fn grant(
        &mut self,
        settings: &TokenLimitSettings,
        client: u64,
        period: Duration,
        needed: f64,
        now: Instant,
    ) -> Grant {
        let rate = if settings.fill_rate == 0 { FILL_RATE } else { settings.fill_rate } as f64;
        let filled = rate * now.since(self.filled_at).as_secs_f64();
        self.tokens = cut(self.tokens + filled, settings);
        self.filled_at = now;
        self.clients.retain(|_, client| now.since(client.asked_at) < CLIENT_TIME);
        if needed == 0.0 {
            self.clients.remove(&client);
            return Grant { tokens: 0.0, over: Duration::ZERO };
        }
        let lent_until = self.clients.get(&client).map_or(now, |client| client.lent_until.max(now));
        self.clients.insert(client, Client { asked_at: now, lent_until });
        self.forget_clients();
        if settings.burst_limit < 0 {
            return Grant { tokens: needed, over: Duration::ZERO };
        }
        let parts = self.clients.len() as f64;
        let free = self.tokens.max(0.0) / parts;
        if needed <= free {
            self.tokens -= needed;
            return Grant { tokens: needed, over: Duration::ZERO };
        }
        let share = rate / parts;
        let end = now + period;
        let lent = (needed - free).min(share * end.since(lent_until).as_secs_f64());
        let lent_until = lent_until + Duration::from_secs_f64(lent / share);
        self.clients.insert(client, Client { asked_at: now, lent_until });
        self.tokens -= free + lent;
        assert!(free + lent <= needed * 1.000_001, "more is granted than was asked for");
        // A client takes no time at all for no limit.
        let over = lent_until.since(now).max(Duration::from_millis(1));
        Grant { tokens: free + lent, over }
    }

    fn forget_clients(&mut self) {
        while self.clients.len() > CLIENTS_MAX {
            let oldest = self.clients.iter().min_by_key(|(_, client)| client.asked_at);
            let oldest = *oldest.expect("there are many").0;
            self.clients.remove(&oldest);
        }
    }
}

/// Caps `tokens` at the bucket's burst limit.
fn cut(tokens: f64, settings: &TokenLimitSettings) -> f64 {
    match settings.burst_limit {
        limit if limit > 0 => tokens.min(limit as f64),
        _ => tokens,
    }
}
