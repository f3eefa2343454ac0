//! Who owns a hold on GC. Holds of users without the right to back up are named `USER:NAME`. The
//! server adds that prefix to every name that such a user sends, so no other hold can be named.

use crate::error::Denied;
use crate::grant::{Grant, Need, Use};
use crate::roles::Right;

/// Follows the owner in the name of a hold, and occurs nowhere else in the name.
pub const OWNER_END: char = ':';

/// The name under which the cluster keeps the user's hold `name`. Fails if the user reads no keys.
pub fn qualified_name(grant: &Grant, name: &str) -> Result<String, Denied> {
    match grant.meets(Need::Right(Right::Backup)) {
        Ok(()) => Ok(name.to_owned()),
        Err(Denied { user: Some(user), .. }) if !grant.ranges(Use::Read).all().is_empty() => {
            Ok(format!("{}{OWNER_END}{name}", escaped(&user)))
        }
        Err(denied) => Err(denied),
    }
}

/// Percent-encodes a user's name, which may contain any separator.
fn escaped(user: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    user.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use proto::authpb::Permission;

    use super::*;

    #[test]
    fn no_user_name_looks_like_another_owner() {
        let reads = [Permission { key: "a".into(), ..Permission::default() }];
        let name = |user| qualified_name(&Grant::of_user(Some(user), &[], reads.iter()), "n");
        assert_eq!(name("shop"), Ok("shop:n".to_owned()));
        assert_eq!(name("shop:n@%"), Ok("shop%3An%40%25:n".to_owned()));
        assert_eq!(qualified_name(&Grant::everything(), "n"), Ok("n".to_owned()));
        assert!(qualified_name(&Grant::of_user(Some("idle"), &[], [].iter()), "n").is_err());
    }
}
