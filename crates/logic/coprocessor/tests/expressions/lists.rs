//! IN and FIELD beside the comparisons that they stand for, on seeded lists.

use base::Prng;

use super::both_ways;

/// For each type its name in signatures, the type of a call, and values.
const TYPES: [(&str, &str, &[&str]); 8] = [
    ("Int", "int", &["0", "1", "-1", "1u", "18446744073709551615u"]),
    ("Real", "int", &["0e0", "UnaryMinusReal(0e0)", "1e0", "15e-1"]),
    ("Decimal", "int", &["1.5", "1.50", "-1.5", "0.0", "1000000000.0"]),
    ("String", "int/46", &["''", "'a'", "'a '", "'A'", "'ab'"]),
    ("String", "int/45", &["'e'", "'É '", "'ee'", "'eee and much more'"]),
    ("String", "int/224", &["'ss'", "'ß'", "'s'", r"'\x00\x00\x00\x00ss'", "'sss'"]),
    ("Time", "int", &["CastIntAsTime:date(240229)", "CastIntAsTime:datetime(240229)"]),
    (
        "Json",
        "int",
        &[
            "CastIntAsJson(9007199254740993)",
            "CastIntAsJson(9007199254740992)",
            "CastRealAsJson(9007199254740992e0)",
            r#"CastStringAsJson:parsed('[1, {"a": "b"}]')"#,
            r#"CastStringAsJson:parsed('[1.0, {"a": "b"}]')"#,
            r#"CastStringAsJson:parsed('[1, {"ab": ""}]')"#,
        ],
    ),
];

#[test]
fn a_list_finds_what_comparisons_find() {
    let mut random = Prng::new(1);
    for round in 0..1_600 {
        let (name, gives, values) = TYPES[round % TYPES.len()];
        let count = 2 + random.below(4);
        let mut value = |_| {
            let value = values.get(random.below(values.len() as u64 + 1) as usize);
            // COALESCE is not known to be a constant, so lists have both kinds of items.
            match value.copied().unwrap_or("null") {
                value if !value.ends_with('u') && name != "Time" && random.one_in(4) => {
                    format!("Coalesce{name}({value})")
                }
                value => value.to_owned(),
            }
        };
        let all: Vec<String> = (0..count).map(&mut value).collect();
        let equal = |item| both_ways(&format!("EQ{name}:{gives}({}, {item})", all[0]));
        let equal: Vec<String> = all[1..].iter().map(equal).collect();
        let first = equal.iter().position(|found| found == "1");
        let without = if equal.iter().any(|found| found == "NULL") { "NULL" } else { "0" };
        let list = all.join(", ");
        let is_in = both_ways(&format!("In{name}:{gives}({list})"));
        assert_eq!(is_in, first.map_or(without, |_| "1"), "{list}");
        if matches!(name, "Int" | "Real" | "String") {
            let place = both_ways(&format!("Field{name}:{gives}({list})"));
            assert_eq!(place, first.map_or(0, |first| first + 1).to_string(), "{list}");
        }
    }
}
