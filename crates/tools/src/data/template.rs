//! The template of `--key`, such as `user:{id}`, which makes a key from the cells of a row.

use std::borrow::Cow;

/// Text with the names of columns in braces. `{{` and `}}` stand for braces.
#[derive(Clone, Debug)]
pub(super) struct Template {
    /// Each column with the text before it. Never empty.
    parts: Vec<(String, String)>,
    tail: String,
}

impl Template {
    pub(super) fn parse(mut rest: &str) -> Result<Self, &'static str> {
        let (mut parts, mut text) = (Vec::new(), String::new());
        while let Some(at) = rest.find(['{', '}']) {
            text.push_str(&rest[..at]);
            let (brace, after) = rest[at..].split_at(1);
            if let Some(after) = after.strip_prefix(brace) {
                text.push_str(brace);
                rest = after;
                continue;
            }
            let closed = after.split_once('}').filter(|it| brace == "{" && !it.0.contains('{'));
            let (column, after) = closed.ok_or("a brace is unmatched; {{ and }} are literal")?;
            if column.trim().is_empty() {
                return Err("the braces need the name of a column");
            }
            parts.push((std::mem::take(&mut text), column.trim().to_owned()));
            rest = after;
        }
        match parts.is_empty() {
            true => Err("a column in braces is needed, as in 'user:{id}'"),
            false => Ok(Self { parts, tail: text + rest }),
        }
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(_, column)| column.as_str())
    }

    /// The key, given a cell for each of the [`columns`](Self::columns).
    pub(super) fn key<'a>(
        &self,
        cells: impl IntoIterator<Item = Cow<'a, str>>,
    ) -> Result<String, String> {
        let mut key = String::new();
        for ((text, column), cell) in self.parts.iter().zip(cells) {
            if cell.trim().is_empty() {
                return Err(format!("'{column}' is empty, and the key needs it"));
            }
            key.push_str(text);
            key.push_str(&cell);
        }
        key.push_str(&self.tail);
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_has_columns_and_literal_braces() {
        let template = Template::parse("{{{a}}}:{ b c }/ü").expect("it is well formed");
        assert_eq!(Vec::from_iter(template.columns()), ["a", "b c"]);
        assert_eq!(template.key(["1", "{2}"].map(Cow::from)).as_deref(), Ok("{1}:{2}/ü"));
        for bad in ["user", "{{id}}", "{id", "id}", "}id}", "{}", "{a{b}"] {
            assert!(Template::parse(bad).is_err(), "{bad}");
        }
    }
}
