//! Tokens for etcd's clients: `USER.ISSUED.SIGNATURE`.
//!
//! A token is signed with the table's secret, so every node takes it without having heard of the
//! login. The signature covers the user's hash: a new password ends the user's tokens. As in etcd,
//! a token lasts five minutes from its issue, or from its last use at the node.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use access::Table;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;

/// A connection's use of a token is noted this often. The logins of a user within this time get the
/// same token, so frequent logins take no memory.
pub(crate) const USE_GRAIN: Duration = Duration::from_secs(10);

/// etcd's five minutes, of which the grain takes nothing.
const LIFE_S: u64 = 300 + USE_GRAIN.as_secs();

#[derive(Default)]
pub(crate) struct Tokens {
    /// When each token was last used here, in seconds since 1970.
    used: Mutex<HashMap<String, u64>>,
}

impl Tokens {
    /// A token for a user of a table whose logins are on.
    pub(crate) fn issue(&self, table: &Table, name: &str) -> String {
        issue_at(table, name, now_s())
    }

    /// The user of a token that is good now.
    pub(crate) fn user_of(&self, table: &Table, token: &str) -> Option<String> {
        self.user_at(table, token, now_s())
    }

    fn user_at(&self, table: &Table, token: &str, now_s: u64) -> Option<String> {
        let [name, issued_s, signature] = token.split('.').collect::<Vec<_>>()[..] else {
            return None;
        };
        let name = String::from_utf8(URL_SAFE_NO_PAD.decode(name).ok()?).ok()?;
        let (issued_s, signature) =
            (issued_s.parse().ok()?, URL_SAFE_NO_PAD.decode(signature).ok()?);
        let signed = signed(table, &name, issued_s)?;
        hmac::verify(&key_of(table)?, &signed, &signature).ok()?;
        let is_fresh = |at_s: u64| now_s.saturating_sub(at_s) <= LIFE_S;
        // Not by the token's text: a number can be written in many ways.
        let key = format!("{issued_s}.{name}");
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_fresh(issued_s) && !used.get(&key).copied().is_some_and(is_fresh) {
            return None;
        }
        if used.len() == used.capacity() {
            used.retain(|_, at_s| is_fresh(*at_s));
        }
        used.insert(key, now_s);
        Some(name)
    }
}

/// The key that signs tokens and the proofs of nodes; `None` while the table has no secret.
pub(crate) fn key_of(table: &Table) -> Option<hmac::Key> {
    (!table.secret().is_empty()).then(|| hmac::Key::new(hmac::HMAC_SHA256, table.secret()))
}

fn issue_at(table: &Table, name: &str, now_s: u64) -> String {
    let issued_s = now_s - now_s % USE_GRAIN.as_secs();
    let signature = key_of(table).zip(signed(table, name, issued_s));
    let signature = signature.map(|(key, text)| URL_SAFE_NO_PAD.encode(hmac::sign(&key, &text)));
    format!("{}.{issued_s}.{}", URL_SAFE_NO_PAD.encode(name), signature.unwrap_or_default())
}

/// The text under a token's signature; `None` if the user does not exist.
fn signed(table: &Table, name: &str, issued_s: u64) -> Option<Vec<u8>> {
    let head = format!("token {issued_s} {} {name} ", name.len());
    Some([head.as_bytes(), &table.users().get(name)?.hash].concat())
}

fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use access::Edit;

    use super::*;

    fn edited(table: &Table, edit: Edit) -> Table {
        table.edited(edit, 1).unwrap().unwrap()
    }

    fn table() -> Table {
        let add = Edit::AddUser { name: "a.b".into(), hash: "1".into(), has_no_password: false };
        edited(&edited(&Table::default(), add), Edit::Prepare { secret: "secret".into() })
    }

    #[test]
    fn a_token_lasts_five_minutes_from_its_last_use_at_a_node() {
        let (table, here, there) = (table(), Tokens::default(), Tokens::default());
        let token = issue_at(&table, "a.b", 1_009);
        for at_s in [1_309, 1_609, 1_909] {
            assert_eq!(here.user_at(&table, &token, at_s).as_deref(), Some("a.b"), "{at_s}");
        }
        assert_eq!(there.user_at(&table, &token, 1_320), None);
        assert_eq!(here.user_at(&table, &token, 2_220), None);
    }

    #[test]
    fn a_token_ends_with_its_password_its_user_and_the_secret() {
        let (table, tokens) = (table(), Tokens::default());
        let token = issue_at(&table, "a.b", 1_000);
        for edit in [
            Edit::ChangePassword { name: "a.b".into(), hash: "2".into() },
            Edit::DeleteUser { name: "a.b".into() },
            Edit::Prepare { secret: "another".into() },
        ] {
            assert_eq!(tokens.user_at(&edited(&table, edit), &token, 1_000), None);
        }
        assert_eq!(tokens.user_at(&table, &token.replace(".1000.", ".2000."), 2_000), None);
        let later = edited(&table, Edit::AddRole { name: "r".into() });
        assert!(tokens.user_at(&later, &token, 1_000).is_some());
    }
}
