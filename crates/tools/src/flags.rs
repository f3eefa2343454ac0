//! Shared flags, and one-line error messages for a command line.

use std::path::PathBuf;

use clap::error::{ContextKind, ErrorKind};
use client::ApiVersion;
use net::{CertificateFiles, Certificates, Dialer, Use};

use super::CommandError;
use crate::login::with_login;

/// The error as one line that names the flag and, where there is a likely one, the flag that was
/// meant.
pub fn flag_error(error: &clap::Error) -> String {
    let text = error.to_string();
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        let usage = text.lines().find_map(|line| line.strip_prefix("Usage: ")).unwrap_or("pontoon");
        let words = usage.split(' ').take_while(|word| !word.starts_with(['[', '<']));
        let program = words.collect::<Vec<_>>().join(" ");
        let listed = text.lines().skip_while(|line| *line != "Commands:").skip(1);
        let rows = listed.take_while(|line| !line.is_empty()).filter(|row| !row.starts_with("   "));
        let names: Vec<_> = rows.filter_map(|row| row.split_whitespace().next()).collect();
        return format!("a command is missing: {} ({program} --help says more)", names.join(", "));
    }
    let message = text.split("\n\n").next().unwrap_or_default();
    let message = message.strip_prefix("error: ").unwrap_or(message);
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let meant = [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand]
        .iter()
        .find_map(|kind| error.get(*kind))
        .map_or_else(String::new, |name| format!(" (did you mean {name}?)"));
    format!("{message}{meant}")
}

/// Certificates, under the names that the tools of PD and TiKV have for them, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct TlsArgs {
    /// Certificate of the authority that the other side's must be from (PEM): switches TLS on.
    #[arg(long, value_name = "FILE", global = true, visible_alias = "cacert", alias = "ca-path")]
    pub ca: Option<PathBuf>,
    /// Certificate to show (PEM).
    #[arg(long, value_name = "FILE", global = true, alias = "cert-path")]
    pub cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(id = "cert-key", long = "key", value_name = "FILE", global = true, alias = "key-path")]
    pub key: Option<PathBuf>,
}

impl TlsArgs {
    /// How to connect to `addresses`, as the user wrote them.
    pub fn dialer<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a str>,
    ) -> Result<Dialer, CommandError> {
        let own = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => Some((cert.clone(), key.clone())),
            (None, None) => None,
            _ => return Err(CommandError::new("--cert and --key go together")),
        };
        let Some(ca) = self.ca.clone() else {
            if own.is_some() {
                return Err(CommandError::new("--cert and --key need --ca"));
            }
            let mut addresses = addresses.into_iter();
            return match addresses.find(|address| address.starts_with("https://")) {
                Some(address) => {
                    let text = "TLS needs --ca, and mostly --cert and --key";
                    Err(CommandError::new(format_args!("{address}: {text}")))
                }
                None => Ok(with_login(Dialer::default())),
            };
        };
        let certificates = Certificates::open(CertificateFiles { ca, own }, Use::Client);
        certificates.map(|files| with_login(Dialer::new(Some(files)))).map_err(CommandError::new)
    }
}

/// The version of the API that a server was started with, as flags have it.
pub(crate) fn api_version(text: &str) -> Result<ApiVersion, String> {
    match text {
        "1" => Ok(ApiVersion::V1),
        "1ttl" => Ok(ApiVersion::V1Ttl),
        "2" => Ok(ApiVersion::V2),
        _ => Err("1, 1ttl or 2".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{bench, shell};

    #[derive(Debug, Parser)]
    #[command(name = "pontoon", disable_help_subcommand = true)]
    enum Cli {
        Shell(shell::ShellArgs),
        Bench(bench::BenchArgs),
    }

    fn line(args: &str) -> String {
        let words = std::iter::once("pontoon").chain(args.split(' ').filter(|arg| !arg.is_empty()));
        let error = Cli::try_parse_from(words).expect_err(args);
        let line = flag_error(&error);
        assert!(!line.contains('\n') && !line.is_empty(), "{line}");
        line
    }

    #[test]
    fn a_missing_tls_file_is_named() {
        let dialer = |args: &str, address: &str| {
            let words = format!("pontoon shell {args}");
            let Ok(Cli::Shell(args)) = Cli::try_parse_from(words.split_whitespace()) else {
                panic!("{args} are flags of the shell");
            };
            args.tls.dialer([address]).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(dialer("", "db-1:2379"), Ok(()));
        assert!(dialer("", "https://db-1:2379").expect_err("no files").contains("--ca"));
        assert!(dialer("--cert a --key b", "x:1").expect_err("no authority").contains("--ca"));
        assert!(dialer("--cacert a --cert b", "x:1").expect_err("no key").contains("--key"));
        let error = dialer("--ca-path /none/ca.pem", "x:1").expect_err("there is no such file");
        assert!(error.starts_with("/none/ca.pem: "), "{error}");
    }

    #[test]
    fn the_flag_is_named() {
        assert_eq!(line(""), "a command is missing: shell, bench (pontoon --help says more)");
        assert!(line("frob").contains("'frob'"));
        assert_eq!(line("shel"), "unrecognized subcommand 'shel' (did you mean shell?)");
        assert!(line("shell --adr x").contains("'--adr'"));
        assert!(line("bench raw").contains("<WORKLOAD>"));
        assert!(line("bench raw put --clients 0").contains("at least 1 is needed"));
        assert!(line("bench raw put --ops 5 --duration 1s").contains("cannot be used with"));
        assert!(line("shell --api-version 3").contains("1, 1ttl or 2"));
    }
}
