//! Takes secrets out of a message that quotes a user's input.

/// Stands for the hidden text.
const HIDDEN: &str = "***";

/// The beginning of PEM, and the same in base64, as a secret of Kubernetes holds a file.
const BEGIN: &str = "-----BEGIN";
const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJTi";

/// Parts of the names under which S3, GCS, Azure and BR have secrets in a URL.
const SECRET_NAMES: [&str; 6] = ["secret", "token", "password", "sig", "credential", "key"];

/// The text without PEM sections, and without passwords and secret settings in its URLs.
pub fn hide(text: &str) -> String {
    let text = without_pem(text);
    let words = text.split_inclusive(ends_word).map(|piece| {
        let word = piece.trim_end_matches(ends_word);
        let hidden = match word.find(BEGIN_IN_BASE64) {
            Some(at) => format!("{}{HIDDEN}", &word[..at]),
            None => without_settings(&without_password(word)),
        };
        hidden + &piece[word.len()..]
    });
    words.collect()
}

/// Whether the text holds a PEM file, plain or in base64.
pub(crate) fn is_pem(text: &str) -> bool {
    text.contains(BEGIN) || text.contains(BEGIN_IN_BASE64)
}

fn ends_word(letter: char) -> bool {
    letter.is_whitespace() || "\"'`".contains(letter)
}

fn without_pem(text: &str) -> String {
    let Some((before, section)) = text.split_once(BEGIN) else { return text.to_owned() };
    let end = section.rsplit_once("-----END").and_then(|(_, end)| end.split_once("-----"));
    format!("{before}{HIDDEN}{}", end.map_or("", |(_, after)| after))
}

/// A secret key of S3 may hold slashes, so the password ends only at the last `@`.
fn without_password(word: &str) -> String {
    let hidden = word.split("://").enumerate().map(|(number, part)| {
        let place = part.split('?').next().unwrap_or_default();
        let user = place.rfind('@').and_then(|at| Some((place[..at].split_once(':')?.0, at)));
        match user.filter(|_| number > 0) {
            Some((user, at)) => format!("{user}:{HIDDEN}{}", &part[at..]),
            None => part.to_owned(),
        }
    });
    hidden.collect::<Vec<_>>().join("://")
}

fn without_settings(word: &str) -> String {
    let Some((place, query)) = word.split_once('?') else { return word.to_owned() };
    let is_secret = |name: &str| {
        let name = name.to_ascii_lowercase();
        SECRET_NAMES.iter().any(|part| name.contains(part))
    };
    let settings = query.split('&').map(|setting| match setting.split_once('=') {
        Some((name, _)) if is_secret(name) => format!("{name}={HIDDEN}"),
        Some((name, value)) => format!("{name}={}", without_settings(value)),
        None => setting.to_owned(),
    });
    format!("{place}?{}", settings.collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_the_rest_of_a_message_stays() {
        for (text, hidden) in [
            ("s3://id:se/cr+et@b/x: no bucket", "s3://id:***@b/x: no bucket"),
            ("'s3://b?endpoint=http://u:p@h:1' is", "'s3://b?endpoint=http://u:***@h:1' is"),
            ("s3://b?region=r&Secret-Access-Key=a/b=", "s3://b?region=r&Secret-Access-Key=***"),
            ("\"azure://c?endpoint=https://h?sig=x\"", "\"azure://c?endpoint=https://h?sig=***\""),
            ("a '-----BEGIN EC KEY-----\nAA\n-----END EC KEY-----' b", "a '***' b"),
            ("found '-----BEGIN EC KEY----- AA", "found '***"),
            ("key-path=LS0tLS1CRUdJTiBQUk: no file", "key-path=*** no file"),
        ] {
            assert_eq!(hide(text), hidden);
        }
        for plain in ["", "key user:a@example.com  is locked", "http://h:1/a?b=c (did you mean x?)"]
        {
            assert_eq!(hide(plain), plain);
        }
    }
}
