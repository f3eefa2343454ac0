//! The two meanings of `pontoon import --key`: the template of keys, and, as in every command, the
//! private key of `--cert`. A command line may have both.

use std::path::{Path, PathBuf};

use super::flags::ImportArgs;
use super::form::Form;
use super::template::Template;

/// The default of `--key`, which a template on the command line must not displace.
const KEY_VARIABLE: &str = "PONTOON_KEY";

/// The flags with each `--key` in its place, and with the defaults that a template implies.
pub(super) fn resolve(args: &ImportArgs) -> Result<ImportArgs, String> {
    let mut resolved = args.clone();
    let ImportArgs { layout, shared, .. } = &mut resolved;
    let default = std::env::var_os(KEY_VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
    for value in args.key.iter().filter(|value| Some(*value) != default.as_ref()) {
        let is_repeated = match template_in(value)? {
            Some(template) => layout.template.replace(template).is_some(),
            None => shared.tls.key.replace(value.clone()).is_some(),
        };
        if is_repeated {
            return Err("--key takes one template, and one private key".to_owned());
        }
    }
    if shared.tls.key.is_none() && !args.key.is_empty() {
        shared.tls.key = default;
    }
    if layout.template.is_none() {
        return Ok(resolved);
    }
    let conflicts = [
        ("--key-column", layout.key_column.is_some()),
        ("--value-column", layout.value_column.is_some()),
        ("--no-header", layout.no_header),
        ("--null", layout.null.is_some()),
        ("--bytes", matches!(shared.bytes, Form::Hex | Form::Base64)),
        ("--expiry without --raw", layout.expiry && !shared.raw),
    ];
    if let Some((flag, _)) = conflicts.into_iter().find(|(_, is_given)| *is_given) {
        return Err(format!("--key stores whole rows as JSON, and cannot be used with {flag}"));
    }
    (shared.txn, shared.bytes) = (!shared.raw, Form::Text);
    Ok(resolved)
}

/// `None` for the name of a file, even of one that cannot be reached.
fn template_in(value: &Path) -> Result<Option<Template>, String> {
    let Some(text) = value.to_str().filter(|_| !value.exists()) else { return Ok(None) };
    match Template::parse(text) {
        Ok(template) => Ok(Some(template)),
        Err(_) if value.try_exists().is_err() => Ok(None),
        Err(why) => Err(format!("--key '{text}' is neither a file nor a template: {why}")),
    }
}
