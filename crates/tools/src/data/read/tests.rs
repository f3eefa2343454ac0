//! Files as people save them, and broken files.

use std::io::Write;

use clap::Parser;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;
use crate::data::ImportArgs;
use crate::data::lines::FAILED;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: ImportArgs,
}

/// The rows as `key=value`, then the notices; or the error.
fn outcome(flags: &str, file: &[u8]) -> Result<(Vec<String>, Vec<String>), String> {
    let Line { args } = Line::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
    let args = crate::data::key_flag::resolve(&args)?;
    let mut rows = Vec::new();
    let mut sink = |record: &Record<'_>| {
        rows.push(format!("{}={}", record.key, record.value));
        Ok(())
    };
    let lines = Lines::open(file, args.encoding);
    let notices = lines.and_then(|lines| read(lines, &args.layout, false, &mut sink));
    Ok((rows, notices.map_err(|bad| bad.to_string())?))
}

fn gzip(text: &str) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(text.as_bytes()).expect("memory takes it");
    packed.finish().expect("memory takes it")
}

const CLEAN: &str = "key,value\n007,\"a, \"\"b\"\"\"\nü,\n";

#[test]
fn files_as_people_save_them_have_the_rows_of_the_clean_file() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let json = r#"{"key":"007","Value":"a, \"b\""}

                  {"value":"","key":"\u00fc"}"#;
    for (flags, file) in [
        ("", CLEAN.into()),
        ("", format!("\u{feff}{}", CLEAN.replace('\n', "\r\n")).into_bytes()),
        ("", CLEAN.replace('\n', "\r").into()),
        ("", [gzip("key,va"), gzip(&CLEAN[6..]), vec![0; 10_000]].concat()),
        ("", format!("```csv\n{CLEAN}```\n\n").into()),
        ("", format!("Here are the rows:\n\n```\n{CLEAN}```").into()),
        ("", format!("```json\n{json}\n```\n").into()),
        ("", CLEAN.replace('\n', "\r\r\n").into()),
        ("", CLEAN.trim_end().into()),
        ("", utf16(&format!("\u{feff}{CLEAN}"))),
        ("", [gzip(&CLEAN[..12]), gzip(&CLEAN[12..])].concat()),
        ("", "sep=;\nMy \"data\";;\n\nKEY;Value;\n007;a, \"b\";\n;;\n \nü;;\n".into()),
        ("", "n\tvalue\tkey\n1\ta, \"b\"\t007\n2\t\tü\n".into()),
        ("", "key , value\n007 , \"a, \"\"b\"\"\"\nü,  \n".into()),
        ("", "'key,'value\n'007,\"a, \"\"b\"\"\"\nü,\n".into()),
        ("", "\u{feff}key,value\n007,\"a, \"\"b\"\"\"\n\u{feff}key,value\nü,\n".into()),
        ("", json.into()),
        ("--no-header", CLEAN[10..].into()),
        ("--key-column id", CLEAN.replace("key", "Id").into()),
        ("--encoding latin1", CLEAN.chars().map(|letter| letter as u8).collect()),
    ] {
        let rows = outcome(flags, &file).map(|(rows, _)| rows.join("|"));
        assert_eq!(rows.as_deref(), Ok("007=a, \"b\"|ü="), "{}", file.escape_ascii());
    }
}

#[test]
fn cells_keep_their_blanks_line_ends_and_json() {
    let rows = |flags, file: &str| outcome(flags, file.as_bytes()).expect("it is whole").0;
    assert_eq!(rows("", "key,value\n a,\"1\r\n\n2\"\n"), [" a=1\r\n\n2"]);
    assert_eq!(rows("--no-quotes", "key\tvalue\na\t\"1\" 2\n"), ["a=\"1\" 2"]);
    assert_eq!(rows("", r#"{"key":1.50,"value":{"b": 1,"a":[]}}"#), [r#"1.50={"b": 1,"a":[]}"#]);
}

#[test]
fn a_tsv_file_that_can_be_read_in_two_ways_needs_a_flag() {
    let read = |flags: &str, rows: &str| {
        let read = outcome(flags, format!("key\tvalue\n{rows}\n").as_bytes());
        read.map(|(rows, _)| rows.join("|"))
    };
    for (row, [quotes, escapes, plain]) in [
        ("a\t\"abc\"", ["a=abc", "a=\"abc\"", "a=\"abc\""]),
        ("a\t1\\t2\\n\\\\", ["a=1\\t2\\n\\\\", "a=1\t2\n\\", "a=1\\t2\\n\\\\"]),
        ("a\t\\N", ["a=\\N", "a=", "a=\\N"]),
    ] {
        assert!(
            read("", row).is_err_and(|why| why.contains("line 2") && why.contains("--escapes"))
        );
        let found = ["--quotes", "--escapes --null empty", "--no-quotes"].map(|it| read(it, row));
        assert_eq!(found, [quotes, escapes, plain].map(|rows| Ok(rows.to_owned())));
    }
    assert_eq!(read("", "a\t\"\"\"\"\nb\t\"c\"\nd\t\\n"), Ok("a=\"|b=c|d=\\n".to_owned()));
    assert_eq!(read("", "a\t\\x00ff\nb\tC:\\Users"), Ok("a=\\x00ff|b=C:\\Users".to_owned()));
    let unused = outcome("", b"key\tvalue\tpath\na\t1\tC:\\temp\n");
    assert_eq!(unused.expect("the last column is left out").0, ["a=1"]);
    assert!(read("", "a\t\"hello \"\nb\tx\\ty").is_err_and(|why| why.contains("line 3")));
    let of_mysql = "a\t1\\\t2\\\n3\\0\nb\t\\N\n\\.";
    assert_eq!(read("--escapes --null skip", of_mysql), Ok("a=1\t2\n3\0".to_owned()));
    assert!(
        read("--escapes", of_mysql).is_err_and(|why| why.contains("line 4: the value is null"))
    );
}

#[test]
fn csv_of_databases_keeps_its_values_and_its_nulls() {
    let rows = |flags, file: &str| outcome(flags, file.as_bytes()).map(|it| it.0.join("|"));
    let of_mysql = "\"a\",\"say \\\"hi\\\", 1\\\n2\"\n\"b\",\"\"\n\"c\",\\N\n";
    let read = rows("--no-header --escapes --null skip", of_mysql);
    assert_eq!(read, Ok("a=say \"hi\", 1\n2|b=".to_owned()));
    assert!(
        rows("--no-header --escapes", "a,\"1\nb,2\n").is_err_and(|it| it.contains("not closed"))
    );
    let of_postgres = "key,value\na,\nb,\"\"\nc,\\N\n";
    assert_eq!(rows("--null skip", of_postgres), Ok("b=".to_owned()));
    assert_eq!(rows("", of_postgres), Ok("a=|b=|c=\\N".to_owned()));
}

#[test]
fn a_quoted_carriage_return_ends_no_line_and_json_names_its_faults() {
    let rows = outcome("--no-header", b"a,\"1\r2\"\nb,3\n").expect("it is whole").0;
    assert_eq!(rows, ["a=1\r2", "b=3"]);
    let rows = outcome("--no-header", b"a,5\" disk\nb,\"x\ry\"\n").expect("it is whole").0;
    assert_eq!(rows, ["a=5\" disk", "b=x\ry"]);
    let rows = outcome("--no-header --escapes", b"a\tx\r\\\ny\nb\t2\n").expect("it is whole").0;
    assert_eq!(rows, ["a=x\r\ny", "b=2"]);
    for (line, cause) in [
        (r#"{"key":"a","value":null}"#, "the value is null, which no key can have: give --null"),
        (r#"{"key":"a","value":NaN}"#, "JSON has no NaN"),
        (r#"{"key":"a","value":-Infinity}"#, "JSON has no Infinity"),
        (r#"{"key":"a","value":True}"#, "'True}' is not expected"),
    ] {
        let error = outcome("", line.as_bytes()).expect_err(line);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn parts_that_are_left_out_are_named() {
    let (_, notices) =
        outcome("", b"Title\nkey,value,expires\nkey,value,expires\na ,1,2").expect("it has a row");
    let expected = [
        "columns left out: 'expires' (--expiry reads the expiry times)",
        "lines above the header in line 2 are left out",
        "line 4 has no line end: check that the file is not cut off",
        "line 3: this repeats the header, and is taken for a row",
        "line 4: blanks around a cell are kept as a part of it",
    ];
    assert_eq!(notices, expected);
}

#[test]
fn rows_that_may_be_misread_are_named() {
    for (flags, file, notice) in [
        ("", "key\tvalue\na\t\"5 inch\nb\tfoo\nc\t7\"\n", "line 2: quotes make one cell"),
        ("--no-header", "Key,Value\na,1\n", "line 1: this looks like a header"),
        ("", "key,value\na,\"[\n1,\n2]\"\n", ""),
    ] {
        let told = outcome(flags, file.as_bytes()).expect(file).1.concat();
        assert!(told.starts_with(notice) && told.is_empty() == notice.is_empty(), "{told}");
    }
}

#[test]
fn a_failed_export_is_refused_however_it_is_read() {
    for (flags, rows) in [
        ("", ""),
        ("", "key,value\na,1\n"),
        ("", "key,value\na,\"1\n"),
        ("", "{\"key\":1,\"value\":2}\n"),
        ("--no-quotes", "key,value\na,1\n"),
        ("--no-quotes --no-header", ""),
    ] {
        let error = outcome(flags, &[rows.as_bytes(), FAILED].concat()).expect_err(rows);
        assert!(error.contains("the export that wrote this file has failed"), "{error}");
    }
    let as_a_key = [b"key,value\n", FAILED, b"\",1\n"].concat();
    assert_eq!(outcome("", &as_a_key).expect("it is a row").0.len(), 1);
}

#[test]
fn a_bad_file_is_refused_with_its_line_and_the_cause() {
    let long = format!("key,value\n{}", "a,1234\n".repeat(200));
    let packed = gzip(&long);
    for (flags, file, error) in [
        ("", &b""[..], "line 1: the file is empty"),
        ("", b"a,1\nb,2\n", "line 1: no header has the columns 'key' and 'value'"),
        ("--format tsv", CLEAN.as_bytes(), "line 1: no TSV header"),
        ("--format jsonl", CLEAN.as_bytes(), "line 1: 'key,value' is no JSON object"),
        ("--format csv", b"{\"key\":1}", "line 1: this is JSON"),
        ("", b"key,value,Key\n", "line 1: the header has two columns 'key'"),
        ("", b"key,value\na,\"1\n2\"\nb", "line 4: the row has 1 of 2 cells"),
        ("", b"key,value\na,1,2\n", "line 2: the row has 3 cells in place of 2"),
        ("", b"key,value\n\na,\"1\n2", "line 3: a quote is not closed"),
        ("", b"key,value\na,\"1\"2\n", "line 2: text follows a closing quote"),
        ("", b"key,value\n,1\n", "line 2: the row has no key"),
        ("", b"key,value\na,\xfc\n", "line 2: the text is not UTF-8"),
        ("", b"\xff\xfek\0\n\0e", "line 2: the text is not UTF-16LE"),
        ("", &long.as_bytes()[..long.len() - 2], "line 201: the file seems cut off"),
        ("", &packed[..packed.len() - 4], "line 202: the gzip file is cut off"),
        ("", b"PK\x03\x04....", "line 1: the file is a ZIP archive"),
        ("", b"{\"key\":1,\"value\":2}\n{\"key\":\"a", "line 2: the JSON object is cut off"),
        ("", b"{\"key\":1,\"value\":null}", "line 1: the value is null"),
        ("", b"[{\"key\":1,\"value\":2}]", "line 1: an array"),
    ] {
        let found = outcome(flags, file).expect_err(error);
        assert!(found.starts_with(error), "{found}, not {error}");
    }
}

#[test]
fn tables_as_people_save_them_become_the_same_documents() {
    let document = r#"{"Name":"Zoë, \"Z\"","ID":"007","note":""}"#;
    for file in [
        "Name,ID,note\n\"Zoë, \"\"Z\"\"\",007,\n",
        "\u{feff}sep=;\r\nUsers;;\r\n\r\nName;ID;note;\r\nZoë, \"Z\";007;;\r\n;;\r\n",
        "Name\tID\tnote\nZoë, \"Z\"\t007\t",
        "Name | ID | note\nZoë, \"Z\" | 007 | \n",
        ";Name;ID;note\n0;Zoë, \"Z\";007;\n",
        document,
    ] {
        let (rows, _) = outcome("--key user:{id}", file.as_bytes()).expect(file);
        assert_eq!(rows, [format!("user:007={document}")], "{file}");
    }
    let rows = |flags, file: &str| outcome(flags, file.as_bytes()).expect(file).0;
    assert_eq!(rows("--key {a} --escapes", "a\tb\n1\t\\N\n"), [r#"1={"a":"1","b":null}"#]);
    assert_eq!(rows("--key {b}/{a}", r#"{"b":1.50,"a":"x"}"#), [r#"1.50/x={"b":1.50,"a":"x"}"#]);
}

#[test]
fn a_table_that_does_not_fit_the_template_is_refused_with_the_cause() {
    for (flags, file, cause) in [
        ("", "Users\nuid;name\n1;a\n", "line 2: --key names 'id', which is not among ['uid', 'n"),
        ("", "uid,country\n1,ID\n2,NL\n", "line 1: --key names 'id'"),
        ("", "id,name\n1,a\n,b\n", "line 3: 'id' is empty"),
        ("", "id,a,a\n1,2,3\n", "two columns 'a'"),
        ("", "id,name\n1,a,b\n", "line 2: the row has 3 cells"),
        ("", "{\"id\":1}\n{\"uid\":2}\n", "line 2: --key names 'id'"),
        ("", "{\"id\":null}\n", "'id' is empty"),
        ("", "{\"id\":[1]}\n", "'id' must be a string or a number"),
        ("--value-column value", "", "cannot be used with --value-column"),
        ("--key {name}", "", "one template"),
        ("--key id", "", "neither a file nor a template"),
    ] {
        let error = outcome(&format!("--key u:{{id}} {flags}"), file.as_bytes()).expect_err(file);
        assert!(error.contains(cause), "{file}: {error}");
    }
}
