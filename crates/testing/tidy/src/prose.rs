//! Plain words in comments, pages and names of tests: a sentence names its subject. Where pronouns
//! stand for region, replica, store, leader or client, a reader has to guess the meaning.

use std::collections::BTreeSet;

use crate::Finding;
use crate::code_rules::Scanned;
use crate::tree::File;

/// A sentence is vague if at least so many percent of its words are pronouns.
const PRONOUNS_PERCENT: usize = 30;

/// Shorter sentences are headings.
const WORDS_MIN: usize = 3;

/// Words that stand for a thing without naming it.
const PRONOUNS: &str = "
    all another any anybody anyone anything both each either everybody everyone everything he her
    hers herself him himself his i it its itself me my myself neither nobody none nothing one ones
    oneself other others our ours ourselves same she some somebody someone something such that their
    theirs them themselves these they this those us we what whatever which whichever who whoever
    whom whomever whose you your yours yourself
";

/// Words with which no sentence and no name of a function begins.
const OPENINGS: [&str; 7] = ["What", "Whatever", "Who", "Whoever", "Whom", "Whose", "Nobody"];

/// Vague sentences in the comments of all programs; those of tests are left out.
pub fn vague_sentences(files: &[Scanned<'_>]) -> Vec<Finding> {
    let pronouns: BTreeSet<&str> = PRONOUNS.split_whitespace().collect();
    let mut found = Vec::new();
    for file in files {
        let comments = file.source.comments.iter().zip(&file.source.in_tests);
        let comments =
            comments.map(|(comment, in_tests)| if *in_tests { "" } else { comment.as_str() });
        for (line, sentence) in sentences(comments) {
            if is_vague(&sentence, &pronouns) {
                let why = format!("name the thing that is meant: {sentence}");
                let path = file.file.path.clone();
                found.push(Finding { path, line, rule: "vague-sentence", why });
            }
        }
    }
    found
}

/// Sentences of comments and pages, and names of functions, that begin with a word of `OPENINGS`.
pub fn pronoun_openings(files: &[File]) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files {
        let prose = sentences(file.text.lines().map(|line| prose_of(file, line)));
        let prose = prose.into_iter().filter(|(_, sentence)| opens_with_pronoun(sentence));
        let lines = file.text.lines().enumerate().filter(|_| file.is_rust());
        let names = lines.filter_map(|(at, line)| Some((at + 1, pronoun_name(line)?.to_owned())));
        for (line, text) in prose.chain(names) {
            let why = format!("begin with the thing that is meant: {text}");
            found.push(Finding { path: file.path.clone(), line, rule: "pronoun-opening", why });
        }
    }
    found
}

/// The part of a line that is written for people: a whole line of a page, or a comment.
fn prose_of<'a>(file: &File, line: &'a str) -> &'a str {
    let line = line.trim_start();
    let text = match file.path.rsplit('.').next() {
        Some("md") => Some(line).filter(|line| !line.starts_with('#')),
        Some("rs" | "go" | "proto") => line.strip_prefix("//"),
        _ => line.strip_prefix("# "),
    };
    text.unwrap_or_default()
}

fn opens_with_pronoun(sentence: &str) -> bool {
    let mut words = sentence.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    words.next().is_some_and(|first| OPENINGS.contains(&first))
}

/// The name of the function that a line declares, if that name is a sentence with such an opening.
fn pronoun_name(line: &str) -> Option<&str> {
    let declared = line.trim_start().trim_start_matches("async ").strip_prefix("fn ")?;
    let name = declared.split(['(', '<']).next()?;
    let (first, _) = name.split_once('_')?;
    OPENINGS.iter().any(|word| word.eq_ignore_ascii_case(first)).then_some(name)
}

/// The sentences of comments, each with the first line of its paragraph.
fn sentences<'a>(comments: impl Iterator<Item = &'a str>) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (line, paragraph) in paragraphs(comments) {
        let sentences = paragraph.split_inclusive(['.', '!', '?']);
        found.extend(sentences.map(|sentence| (line, sentence.trim().to_owned())));
    }
    found
}

/// The paragraphs of comments, each with the number of its first line. A cell of a table is a
/// paragraph; a drawing is none.
fn paragraphs<'a>(comments: impl Iterator<Item = &'a str>) -> Vec<(usize, String)> {
    let mut found: Vec<(usize, String)> = Vec::new();
    let mut is_open = false;
    let mut is_drawing = false;
    for (at, comment) in comments.enumerate() {
        let text = comment.trim().trim_start_matches(['/', '!']).trim();
        let is_fence = text.starts_with("```");
        is_drawing ^= is_fence;
        let begins = text.starts_with(|c: char| "-*#".contains(c) || c.is_numeric());
        match found.last_mut() {
            _ if text.is_empty() || is_fence || is_drawing => is_open = false,
            _ if text.starts_with('|') => {
                found.extend(text.split('|').map(|cell| (at + 1, cell.to_owned())));
                is_open = false;
            }
            Some((_, paragraph)) if is_open && !begins => {
                paragraph.push(' ');
                paragraph.push_str(text);
            }
            _ => {
                found.push((at + 1, text.to_owned()));
                is_open = true;
            }
        }
    }
    found.into_iter().map(|(line, text)| (line, without_code(&text))).collect()
}

/// The text with a word in the place of each piece of code: that is a name.
fn without_code(text: &str) -> String {
    let parts = text.split('`').enumerate();
    parts.map(|(at, part)| if at % 2 == 1 { "code" } else { part }).collect()
}

fn is_vague(sentence: &str, pronouns: &BTreeSet<&str>) -> bool {
    let words = sentence.split(|c: char| !c.is_alphabetic() && c != '\'');
    let words: Vec<String> = words.filter(|w| !w.is_empty()).map(str::to_lowercase).collect();
    let vague = words.iter().filter(|word| pronouns.contains(word.as_str())).count();
    words.len() >= WORDS_MIN && 100 * vague >= PRONOUNS_PERCENT * words.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::code_rules;

    fn vague(text: &str) -> Vec<(usize, String)> {
        let files = [File { path: "a.rs".to_owned(), text: text.to_owned() }];
        let found = vague_sentences(&code_rules::scan(&files));
        found.into_iter().map(|finding| (finding.line, finding.why)).collect()
    }

    #[test]
    fn a_vague_sentence_is_found_across_lines() {
        let text =
            "/// The leader drops the entry. Whoever wants it\n/// asks those who have it.\n";
        let why = "name the thing that is meant: Whoever wants it asks those who have it.";
        assert_eq!(vague(text), [(1, why.to_owned())]);
        assert_eq!(vague("fn a() {}\n\n// | a | what is it |\n").len(), 1);
    }

    #[test]
    fn pronoun_openings_are_found_in_comments_pages_and_names() {
        let count = |path: &str, text: &str| {
            pronoun_openings(&[File { path: path.to_owned(), text: text.to_owned() }]).len()
        };
        assert_eq!(count("a.rs", "/// The leader asks.\n/// Nobody answers.\n"), 1);
        assert_eq!(count("a.rs", "/// The leader asks\n/// who answers.\n"), 0);
        assert_eq!(count("a.rs", "async fn who_asks_waits() {}\nfn whole_batches() {}\n"), 1);
        assert_eq!(count("a.md", "## What a store keeps\n\n- **Whoever** asks, waits.\n"), 1);
        assert_eq!(count("a.sh", "# What must pass.\necho What\n"), 1);
    }

    #[test]
    fn names_code_drawings_and_tests_are_left_out() {
        for text in [
            "// The store tells the region's leader that the snapshot has arrived.\n",
            "// `Shard` asks `Replica` for it.\n",
            "//! ```text\n//!   who asks whom\n//! ```\n",
            "#[cfg(test)]\nmod tests {\n    // Who asks whom for it.\n}\n",
        ] {
            assert_eq!(vague(text), [], "{text}");
        }
    }
}
