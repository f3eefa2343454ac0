//! Marks that a text picks up when it is copied from a page or a terminal, and that are easy to
//! overlook. Errors and the shell's warning (`shell/command.rs`) name them: curly quotes, for
//! example.

/// Names the first such mark in `text`.
pub(crate) fn mark_in(text: &str) -> Option<&'static str> {
    let begins_quoted = |word: &str| word.starts_with(['“', '„', '‘', '‚']);
    if text.lines().any(|line| ["```", "~~~"].iter().any(|it| line.trim_start().starts_with(it))) {
        Some("a fence of Markdown")
    } else if text.contains('\u{1b}') {
        Some("a terminal's colour codes")
    } else {
        text.split([' ', '\t', '{', '[', ':']).any(begins_quoted).then_some("typographic quotes")
    }
}

/// The error `why`, with the mark in `text` that may be its cause.
pub(crate) fn with_cause(why: &str, text: &str) -> String {
    let why = why.replace('\u{1b}', "\\x1b");
    match mark_in(text) {
        Some(mark) => format!("{why} (the text has {mark})"),
        None => why,
    }
}
