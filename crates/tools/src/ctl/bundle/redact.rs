//! Takes secrets, and the keys of users, out of a page.

use serde_json::Value;

/// As the log hides a key.
const HIDDEN: &str = "?";

/// The fields in which pages name borders. An empty border tells nothing, and stays.
const BORDERS: [&str; 4] = ["start_key", "end_key", "start", "end"];

/// No page is known to hold a secret, but users choose the names and values of labels.
const SECRET_NAMES: [&str; 4] = ["secret", "password", "token", "credential"];

pub(super) fn page(value: &mut Value, with_keys: bool) {
    match value {
        Value::String(text) => *text = net::secret::hide(text),
        Value::Array(items) => {
            // The overview lists a label as a pair.
            if let [Value::String(name), Value::String(text)] = &mut items[..]
                && is_secret(name)
            {
                HIDDEN.clone_into(text);
            }
            items.iter_mut().for_each(|item| page(item, with_keys));
        }
        Value::Object(fields) => {
            let is_request = fields.contains_key("call");
            let is_secret_label = fields.get("key").and_then(Value::as_str).is_some_and(is_secret);
            for (name, field) in fields {
                let is_key = BORDERS.contains(&&name[..]) || (is_request && name == "key");
                let is_hidden = (is_key && !with_keys)
                    || is_secret(name)
                    || (is_secret_label && name == "value");
                match field {
                    Value::String(text) if is_hidden && !text.is_empty() => HIDDEN.clone_into(text),
                    _ => page(field, with_keys),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_always_go_and_keys_unless_they_are_wanted() {
        let shape = |key: &str, secret: &str, password: &str| {
            json!({
                "regions": [{ "start_key": "", "end_key": key }],
                "slow": [{ "call": "raw_put", "key": key }],
                "labels": [{ "key": "zone", "value": "a" }, { "key": "Token", "value": secret }],
                "pairs": [["zone", "a"], ["token", secret]],
                "backup": { "secret-key": secret, "url": format!("s3://id:{password}@bucket") },
            })
        };
        for (with_keys, key) in [(false, "?"), (true, "6162")] {
            let mut value = shape("6162", "hush", "hush");
            page(&mut value, with_keys);
            assert_eq!(value, shape(key, "?", "***"));
        }
    }
}
