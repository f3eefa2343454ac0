//! Makes HTTP requests: from an example of `examples.txt` with wild values put in, or from the
//! words of the route's file.

use serde_json::{Value, json};

use crate::requests::calls::Page;
use crate::requests::facts::Facts;
use crate::requests::places::{Places, is_place};
use crate::requests::routes::Route;
use crate::requests::values::Dice;

/// Lines of method, path and body, which the node takes. A route needs no example.
const EXAMPLES: &str = include_str!("examples.txt");

/// Bytes of a text in a URL. The server refuses a longer head unread.
const URL_TEXT_MAX: usize = 10_000;

/// A line of [`EXAMPLES`].
#[derive(Clone, Copy)]
pub struct Example {
    pub method: &'static str,
    pub path: &'static str,
    body: Option<&'static str>,
}

impl Example {
    pub fn all() -> impl Iterator<Item = Self> {
        EXAMPLES.lines().map(|line| {
            let mut parts = line.splitn(3, ' ');
            let mut part = || parts.next().expect("a line has a method and a path");
            Self { method: part(), path: part(), body: parts.next() }
        })
    }

    /// The request as it is written.
    pub fn page(self) -> Page {
        let body = self.body.unwrap_or_default().to_owned();
        Page { method: self.method, path: self.path.to_owned(), body }
    }
}

/// The source of one request.
pub struct Maker<'a> {
    pub dice: Dice<'a>,
    pub facts: &'a Facts,
    pub places: &'a Places,
    pub route: &'static Route,
}

fn fits(pattern: &str, path: &str) -> bool {
    let (pattern, path) = (pattern.split('/'), path.split('?').next().unwrap_or(path).split('/'));
    pattern.clone().count() == path.clone().count()
        && pattern.zip(path).all(|(wanted, part)| wanted == part || wanted.starts_with('{'))
}

fn escape(text: &str) -> String {
    let byte = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().take(URL_TEXT_MAX).map(byte).collect()
}

impl Maker<'_> {
    pub fn request(&mut self) -> Page {
        let route = self.route;
        let examples = Example::all().filter(|it| it.method == route.method);
        let examples = examples.filter(|it| fits(&route.path, it.path));
        let examples: Vec<_> = examples.map(|it| (it.path, it.body.unwrap_or("null"))).collect();
        let (example, body) = match examples.is_empty() || self.dice.prng.one_in(6) {
            true => (&route.path[..], "{}"),
            false => self.dice.pick(&examples),
        };
        let (path, query) = example.split_once('?').unwrap_or((example, ""));
        let parts = route.path.split('/').zip(path.split('/'));
        let parts: Vec<String> = parts.map(|(pattern, part)| self.part(pattern, part)).collect();
        let path = format!("{}?{}", parts.join("/"), self.query(query));
        let body = self.json("", serde_json::from_str(body).expect("an example is JSON"));
        let body = if route.method == "GET" { String::new() } else { body.to_string() };
        Page { method: route.method, path, body }
    }

    fn word(&mut self) -> String {
        self.dice.pick(&self.route.words)
    }

    /// A part of the path.
    fn part(&mut self, pattern: &str, example: &str) -> String {
        if !pattern.starts_with('{') || example != pattern && !self.dice.is_wild() {
            return example.to_owned();
        }
        let is_number = ["id", "store", "keyspace"].iter().any(|it| pattern.contains(it));
        let tame = match is_number {
            true if self.route.path.contains("store") => {
                self.facts.regions[0].1.store_id.to_string()
            }
            true => self.dice.pick(&self.facts.regions).0.id.to_string(),
            false => self.word(),
        };
        escape(&self.text(pattern, &tame))
    }

    fn query(&mut self, example: &str) -> String {
        let pairs = example.split('&').filter_map(|pair| pair.split_once('='));
        let mut pairs: Vec<_> =
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        for _ in 0..self.dice.prng.below(4) {
            let value =
                if self.dice.prng.one_in(3) { self.word() } else { self.dice.number().to_string() };
            pairs.push((self.word(), value));
        }
        let pair = |(name, value): (String, String)| {
            format!("{name}={}", escape(&self.text(&name, &value)))
        };
        pairs.into_iter().map(pair).collect::<Vec<_>>().join("&")
    }

    fn text(&mut self, name: &str, tame: &str) -> String {
        if is_place(name) {
            self.places.own(name)
        } else if tame.parse::<u64>().is_ok() && self.dice.is_wild() {
            self.dice.wild_number().to_string()
        } else {
            self.dice.text(&[tame])
        }
    }

    /// The value of the field `name`, changed here and there.
    fn json(&mut self, name: &str, example: Value) -> Value {
        match example {
            Value::String(text) => self.text(name, &text).into(),
            Value::Array(items) if !items.is_empty() => {
                let count = if self.dice.is_wild() { self.dice.count() - 1 } else { items.len() };
                items.iter().cycle().take(count).map(|item| self.json(name, item.clone())).collect()
            }
            Value::Object(mut fields) => {
                fields.retain(|_, _| !(self.dice.is_wild() && self.dice.prng.one_in(4)));
                let more =
                    if fields.is_empty() || self.dice.is_wild() { self.dice.count() } else { 0 };
                for _ in 0..more.min(20) {
                    let word = self.word();
                    let value =
                        self.dice.pick(&[json!(1), json!(1), json!(word), json!(true), json!([1])]);
                    fields.insert(self.word(), value);
                }
                let field =
                    |(name, value): (String, Value)| (name.clone(), self.json(&name, value));
                Value::Object(fields.into_iter().map(field).collect())
            }
            // Bodies have few numbers, and a body with tame numbers alone shows little.
            Value::Number(_) if self.dice.is_wild() || self.dice.prng.one_in(4) => {
                match self.dice.prng.below(5) {
                    0 => json!(self.dice.wild_number() as i64),
                    1 => json!(self.dice.pick(&[0.0, 1e-300, 1e19, f64::MAX, f64::MIN])),
                    _ => json!(self.dice.wild_number()),
                }
            }
            other => other,
        }
    }
}
