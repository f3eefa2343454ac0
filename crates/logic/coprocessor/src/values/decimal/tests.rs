use super::*;

fn number(text: &str) -> Decimal {
    let (number, length) = Decimal::parse(text.as_bytes());
    assert_eq!(length, text.len(), "{text}");
    number
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn texts_come_back() {
    let whole = "1234567890123456789012345678901234567890123456789012345678901234.5";
    for text in ["0", "1", "-1", "12.34", "0.5", "-0.001", "1.50", "1000000000", whole] {
        assert_eq!(number(text).to_string(), text);
    }
    assert_eq!(number("1.5e3").to_string(), "1500");
    assert_eq!(number("-.5e-2").to_string(), "-0.005");
    assert_eq!(number("-0.0").to_string(), "0.0");
    assert_eq!(Decimal::parse(b"12abc").1, 2);
    assert_eq!(Decimal::parse(b"1e").1, 1);
    assert_eq!(Decimal::parse(b"abc").1, 0);
    assert_eq!(number("1e200"), Decimal::largest(81, 0, false));
}

#[test]
fn arithmetic_keeps_the_decimals_of_mysql() {
    let a = number("1.20");
    let b = number("1.2");
    assert_eq!(a.subtract(&b).unwrap().to_string(), "0.00");
    assert_eq!(a.multiply(&number("2.345")).unwrap().to_string(), "2.81400");
    assert_eq!(number("999999999").add(&number("1")).unwrap().to_string(), "1000000000");
    assert_eq!(number("1000000000").add(&number("-0.1")).unwrap().to_string(), "999999999.9");
    let third = number("1").divide(&number("3"), 4).unwrap().unwrap();
    assert_eq!(third.to_string(), "0.3333");
    assert_eq!(third, number("0.333333333"));
    assert!(number("1").divide(&number("0.0"), 4).is_none());
    assert_eq!(number("-5.5").remainder(&number("2")).unwrap().unwrap().to_string(), "-1.5");
    let nines = Decimal::largest(81, 0, false);
    assert_eq!(nines.add(&number("1")).unwrap_err(), Overflow);
}

#[test]
fn long_division_agrees_with_multiplication() {
    let mut seed = 7u64;
    let mut digits = |count: usize| {
        let next = |_| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            char::from(b'0' + (seed >> 40) as u8 % 10)
        };
        (0..count).map(next).collect::<String>()
    };
    for size in 1..40 {
        let a = number(&digits(40));
        let b = number(&format!("1{}", digits(size)));
        let rest = a.remainder(&b).unwrap().unwrap();
        let quotient = a.divide(&b, 0).unwrap().unwrap().round(0, Rounding::Cut).unwrap();
        assert_eq!(quotient.multiply(&b).unwrap().add(&rest).unwrap(), a, "{a} / {b}");
        assert!(rest < b);
    }
}

#[test]
fn rounding() {
    let to = |text: &str, scale, rounding| number(text).round(scale, rounding).unwrap().to_string();
    assert_eq!(to("2.5", 0, Rounding::HalfAway), "3");
    assert_eq!(to("-2.5", 0, Rounding::HalfAway), "-3");
    assert_eq!(to("1.005", 2, Rounding::HalfAway), "1.01");
    assert_eq!(to("155", -1, Rounding::HalfAway), "160");
    assert_eq!(to("5", -1, Rounding::HalfAway), "10");
    assert_eq!(to("4", -30, Rounding::HalfAway), "0");
    assert_eq!(to("1.999999999999", 9, Rounding::HalfAway), "2.000000000");
    assert_eq!(to("1.01", 0, Rounding::Ceiling), "2");
    assert_eq!(to("-1.01", 0, Rounding::Ceiling), "-1");
    assert_eq!(to("-1.01", 0, Rounding::Floor), "-2");
    assert_eq!(to("1.2", 3, Rounding::HalfAway), "1.200");
    assert_eq!(number("99.995").fit(4, 2).unwrap_err().to_string(), "99.99");
}

#[test]
fn bytes_are_those_of_the_format() {
    for (text, datum) in [
        ("1234567890.1234", "0e0481 0dfb38d2 04d2"),
        ("0", "010080"),
        ("1.50", "03028132"),
        ("-0.5", "01017a"),
        ("12.34", "04028c22"),
    ] {
        let mut out = Vec::new();
        number(text).write_datum(&mut out);
        assert_eq!(hex(&out), datum.replace(' ', ""), "{text}");
        assert_eq!(Decimal::read_datum(&out).unwrap(), (number(text), out.len()));
    }
    let wide = [0x0a, 2, 0x80, 0, 0, 0x0c, 0x22, 99];
    assert_eq!(Decimal::read_datum(&wide).unwrap(), (number("12.34"), 7));
    assert!(Decimal::read_datum(&[0x0a, 2, 0x80]).is_none());
    let mut out = Vec::new();
    number("12.34").write_chunk(&mut out);
    assert_eq!(hex(&out[..12]), "020202000c00000000fd4314");
}

#[test]
fn short_datums_are_read_as_all_others() {
    let mut random = base::Prng::new(5);
    let mut short = 0;
    for _ in 0..50_000 {
        let mut datum = vec![random.below(30) as u8, random.below(11) as u8];
        // Mostly small bytes, as few others are digits; with one of both signs.
        let flip = if random.one_in(2) { 0xff } else { 0 };
        let length = random.below(15);
        datum
            .extend((0..length).map(|_| flip ^ [0, 0, 0, 1, 2, 9, 0x3b][random.below(7) as usize]));
        datum.get_mut(2).into_iter().for_each(|first| *first ^= 0x80);
        let Some(number) = Decimal::read_short_datum(&datum) else { continue };
        let whole = Decimal::read_datum(&datum).map(|(number, _)| format!("{number:?}"));
        assert_eq!(Some(format!("{number:?}")), whole, "{datum:02x?}");
        short += 1;
    }
    assert!(short > 5_000, "{short}");
}
