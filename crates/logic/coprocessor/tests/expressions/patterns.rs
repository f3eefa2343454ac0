//! LIKE beside its definition, on seeded texts and patterns.

use base::Prng;
use pontoon_coprocessor::collations::Collation;

use super::both_ways;

fn is_like(text: &[char], pattern: &[char], collation: Collation) -> bool {
    let begins = |wanted: Option<char>, rest: &[char]| {
        text.split_first().is_some_and(|(first, others)| {
            wanted.is_none_or(|wanted| collation.same_character(wanted, *first))
                && is_like(others, rest, collation)
        })
    };
    match pattern {
        [] => text.is_empty(),
        ['!', escaped, rest @ ..] => begins(Some(*escaped), rest),
        ['%', rest @ ..] => (0..=text.len()).any(|at| is_like(&text[at..], rest, collation)),
        ['_', rest @ ..] => begins(None, rest),
        [c, rest @ ..] => begins(Some(*c), rest),
    }
}

#[test]
fn like_agrees_with_its_definition() {
    let mut random = Prng::new(1);
    let mut matches = 0;
    for round in 0..6_000 {
        let mut some = |letters: &[char]| -> String {
            let length = random.below(6);
            (0..length).map(|_| letters[random.below(letters.len() as u64) as usize]).collect()
        };
        let text = some(&['e', 'E', 'é', '7', '7', '%', '😀']);
        let pattern = some(&['e', 'é', '7', '7', '%', '%', '%', '%', '_', '!']);
        let id = [63, 46, 45, 224][round % 4];
        let collation = Collation::from_id(-id).expect("it is served");
        let characters = |text: &str| -> Vec<char> {
            if id == 63 { text.bytes().map(char::from).collect() } else { text.chars().collect() }
        };
        let expected = u8::from(is_like(&characters(&text), &characters(&pattern), collation));
        let source = format!("LikeSig:int/{id}('{text}', '{pattern}', 33)");
        assert_eq!(both_ways(&source), expected.to_string(), "{source}");
        matches += u32::from(expected);
    }
    assert!(matches > 500, "only {matches} texts match");
}

#[test]
fn no_other_character_weighs_as_a_digit_in_general_ci() {
    let like_a_digit = |c: &char| ('0'..='9').any(|d| Collation::General.same_character(d, *c));
    assert_eq!(('\0'..='\u{10000}').filter(like_a_digit).collect::<String>(), "0123456789");
}
