use super::*;

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}

#[test]
fn bytes_are_those_of_the_format() {
    let array =
        hex("03 03000000 21000000 09 17000000 0c 1f000000 04 00000000 0100000000000000 0178");
    assert_eq!(Json::parse(br#"[1,"x",null]"#).unwrap().0, array);
    let object = hex("01 03000000 44000000 29000000 0100 2a000000 0100 2b000000 0200 03 2d000000
         09 3a000000 0c 42000000 61 62 6363 01000000 0d000000 04 01000000 0100000000000000 017a");
    assert_eq!(Json::parse(br#"{"b":1,"a":[true],"cc":"z"}"#).unwrap().0, object);
    let text = JsonRef::new(&object).to_text().unwrap();
    assert_eq!(text, r#"{"a": [true], "b": 1, "cc": "z"}"#);
    assert_eq!(JsonRef::length(&[&object[..], b"more"].concat()), Some(object.len()));
}

#[test]
fn damaged_documents_are_errors() {
    let whole = Json::parse(br#"{"b":[1,{"c":"text"}],"a":[true]}"#).unwrap().0;
    for cut in 1..whole.len() {
        assert!(JsonRef::new(&whole[..cut]).tree().is_err(), "{cut}");
    }
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 0x55;
        let _ = JsonRef::new(&changed).tree();
    }
    // An array whose only item is the array itself.
    let endless = hex("03 01000000 0d000000 03 00000000");
    assert!(JsonRef::new(&endless).tree().is_err());
}

#[test]
fn numbers_as_text() {
    for (number, text) in [(100.0, "100.0"), (1e15, "1e15"), (1e-16, "1e-16"), (0.5, "0.5")] {
        assert_eq!(JsonRef::new(&Tree::Real(number).to_json().0).to_text().unwrap(), text);
    }
}

#[test]
fn order() {
    let sorted = ["null", "-1", "1.5", "2", r#""a""#, r#""b""#, "{}", "[]", "[1]", "false", "true"];
    let order = |a: &str, b: &str| {
        let [a, b] = [a, b].map(|text| Json::parse(text.as_bytes()).unwrap().0);
        JsonRef::new(&a).root().unwrap().compare(JsonRef::new(&b).root().unwrap()).unwrap()
    };
    assert!(sorted.windows(2).all(|pair| order(pair[0], pair[1]).is_lt()));
    assert!(order("1", "1.0").is_eq() && order(r#"{"a": [-0.0]}"#, r#"{"a": [0]}"#).is_eq());
}

#[test]
fn each_member_is_found_by_its_name() {
    let members: Vec<_> = (0..100).map(|number| format!(r#""{number}": {number}"#)).collect();
    let Json(bytes) = Json::parse(format!("{{{}}}", members.join(",")).as_bytes()).unwrap();
    let Ok(View::Object(object)) = JsonRef::new(&bytes).view() else { panic!("an object") };
    let find = |name: &str| object.member(name.as_bytes()).unwrap().map(|m| m.tree().unwrap());
    assert!((0..100).all(|number| find(&number.to_string()) == Some(Tree::Int(number))));
    assert_eq!([find(""), find("100"), find("a")], [None, None, None]);
}

#[test]
fn the_beginning_of_a_text_is_that_of_the_whole_text() {
    let Json(bytes) = Json::parse(r#"{"ééé": ["ü€ü€ü€", 12, {"b": null}]}"#.as_bytes()).unwrap();
    let whole = JsonRef::new(&bytes).to_text().unwrap();
    for most in 0..whole.len() {
        let text = JsonRef::new(&bytes).text_up_to(most).unwrap();
        assert!(text.len() > most && text.as_bytes()[..most] == whole.as_bytes()[..most], "{text}");
    }
}
