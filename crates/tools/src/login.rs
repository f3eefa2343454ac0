//! The user and password of a command. Also prompts for new passwords, whose maximum length the
//! server checks (`auth/passwords.rs`).
//!
//! The login belongs to the process, and not to a command's flags: their structs were released, and
//! programs may build them field by field.

use std::io::{BufRead, IsTerminal};
use std::sync::OnceLock;

use clap::Arg;
use console::Term;
use net::Dialer;

use crate::CommandError;

const PASSWORD_VARIABLE: &str = "PONTOON_PASSWORD";

static LOGIN: OnceLock<(String, String)> = OnceLock::new();

/// The flag `--user`, whose value goes to [`log_in`].
pub fn user_flag() -> Arg {
    let help = "Log in as this user; the password is PONTOON_PASSWORD, or is asked for";
    Arg::new("login").long("user").value_name("NAME[:PASSWORD]").global(true).help(help)
}

/// Has all later connections of this process show the user's password.
pub fn log_in(user: &str) -> Result<(), CommandError> {
    let (name, password) = match (user.split_once(':'), std::env::var(PASSWORD_VARIABLE)) {
        (Some((name, password)), _) => (name, password.to_owned()),
        (None, Ok(password)) => (user, password),
        (None, Err(_)) if std::io::stderr().is_terminal() => {
            (user, ask(&format!("Password of {user}"))?)
        }
        (None, Err(_)) => {
            let text = format!("--user needs a password: set {PASSWORD_VARIABLE}");
            return Err(CommandError::new(text));
        }
    };
    LOGIN.set((name.to_owned(), password)).map_err(|_| CommandError::new("a user is logged in"))
}

/// The dialer, with the login of this process.
pub(crate) fn with_login(dialer: Dialer) -> Dialer {
    if let Some((user, password)) = LOGIN.get() {
        dialer.log_in(user, password);
    }
    dialer
}

/// A new password: typed twice at a terminal, or else the first line of standard input.
pub(crate) fn new_password(user: &str) -> Result<String, CommandError> {
    let password = if std::io::stdin().is_terminal() {
        let password = ask(&format!("New password of {user}"))?;
        if password != ask("Once more")? {
            return Err(CommandError::new("the two passwords differ"));
        }
        password
    } else {
        let line = std::io::stdin().lock().lines().next().transpose();
        let line = line.map_err(|why| CommandError::new(format!("standard input: {why}")))?;
        line.unwrap_or_default().trim_start_matches('\u{feff}').to_owned()
    };
    match password.is_empty() {
        true => Err(CommandError::new("the password is empty: it is read from standard input")),
        false => Ok(password),
    }
}

fn ask(prompt: &str) -> Result<String, CommandError> {
    let terminal = Term::stderr();
    let typed =
        terminal.write_str(&format!("{prompt}: ")).and_then(|()| terminal.read_secure_line());
    typed.map_err(|why| CommandError::new(format!("no password was read: {why}")))
}
