//! The table's rules, and permissions beside a plain model.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

use base::Prng;
use bytes::Bytes;
use pontoon_access::tikv::{Verdict, judge};
use pontoon_access::{AccessError, Edit, Grant, Need, ROOT, Right, Table, Use, etcd, keyspaces};
use proto::authpb::Permission;
use proto::calls::StoreRequest;
use proto::{coprocessor, kvrpcpb};

fn edited(table: &Table, edits: impl IntoIterator<Item = Edit>) -> Table {
    let edit = |table: Table, edit| table.edited(edit, 1).unwrap().unwrap_or(table);
    edits.into_iter().fold(table.clone(), edit)
}

fn user(name: &str, role: &str) -> [Edit; 2] {
    let add = Edit::AddUser { name: name.into(), hash: "hash".into(), has_no_password: false };
    [add, Edit::GrantRole { user: name.into(), role: role.into() }]
}

fn permit(role: &str, perm_type: i32, key: &[u8], end: &[u8]) -> Edit {
    let (key, range_end) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(end));
    let permission = Some(Permission { perm_type, key, range_end });
    Edit::GrantPermission { role: role.into(), permission }
}

/// Logins are on, and the user `u` has the role `r`.
fn table() -> Table {
    let secret = || Bytes::from_static(b"secret");
    let switch = [Edit::Prepare { secret: secret() }, Edit::Enable { secret: secret() }];
    let edits = user(ROOT, ROOT).into_iter().chain([Edit::AddRole { name: "r".into() }]);
    edited(&Table::default(), edits.chain(user("u", "r")).chain(switch))
}

fn reader_of(key: &[u8], end: &[u8]) -> Grant {
    edited(&table(), [permit("r", 0, key, end)]).grant(Some("u"))
}

/// Keys of one letter, and a key between each two of them.
#[test]
fn a_range_is_allowed_if_the_permissions_hold_each_of_its_keys() {
    let letters = b'a'..=b'h';
    let keys: Vec<Vec<u8>> = letters.flat_map(|a| [vec![a], vec![a, b'-']]).collect();
    let holds = |key: &[u8], end: &[u8], it: &[u8]| match end {
        [] => it == key,
        [0] => it >= key,
        _ => key <= it && it < end,
    };
    for seed in 0..300 {
        let mut prng = Prng::new(seed);
        let bounds = |prng: &mut Prng| {
            let key = b'a' + prng.below(7) as u8;
            let above = key + 1 + prng.below(u64::from(b'h' - key)) as u8;
            (vec![key], [vec![], vec![0], vec![above], vec![above]][prng.below(4) as usize].clone())
        };
        let (mut table, mut model) = (table(), std::collections::BTreeMap::new());
        for _ in 0..prng.below(6) {
            let ((key, end), kind) = (bounds(&mut prng), prng.below(3) as i32);
            table = edited(&table, [permit("r", kind, &key, &end)]);
            model.insert((key, end), kind);
        }
        let grant = Table::from_message(table.to_message()).unwrap().grant(Some("u"));
        let may = |not: i32, it: &[u8]| {
            model.iter().any(|((key, end), kind)| *kind != not && holds(key, end, it))
        };
        for key in &keys {
            assert_eq!(grant.may(Use::Write, key), may(0, key), "seed {seed}: {key:?}");
        }
        for _ in 0..30 {
            let (key, end) = bounds(&mut prng);
            let wanted = keys.iter().filter(|it| holds(&key, &end, it)).all(|it| may(1, it));
            let judged = etcd::judge_read(&grant, &key.clone().into(), &end.clone().into());
            assert_eq!(judged.is_ok(), wanted, "seed {seed}: {key:?} to {end:?} by {model:?}");
        }
    }
}

#[test]
fn a_scan_without_an_end_stops_where_its_permission_ends() {
    let grant = reader_of(b"b", b"d");
    let end_of = |start: &'static str, end: &'static str, reverse| {
        let (start_key, end_key) = (start.into(), end.into());
        let scan = kvrpcpb::RawScanRequest { start_key, end_key, reverse, ..<_>::default() };
        let mut request = StoreRequest::RawScan(scan);
        judge(&grant, &mut request).ok()?;
        let StoreRequest::RawScan(scan) = request else { unreachable!() };
        Some(scan.end_key)
    };
    assert_eq!(end_of("c", "", false).unwrap(), "d");
    assert_eq!(end_of("d", "", true).unwrap(), "b");
    for (start, end, reverse) in
        [("a", "", false), ("d", "", false), ("c", "e", false), ("", "b", true), ("b", "", true)]
    {
        assert_eq!(end_of(start, end, reverse), None, "{start} {end} {reverse}");
    }
}

#[test]
fn the_border_of_a_keyspace_counts_as_no_end() {
    let grant = reader_of(b"r\0\0\0b", b"r\0\0\0d");
    let end_of = |api: kvrpcpb::ApiVersion, end: &'static str, reverse| {
        let context = Some(kvrpcpb::Context { api_version: api.into(), ..<_>::default() });
        let (start_key, end_key) = ("r\0\0\0c".into(), end.into());
        let scan = kvrpcpb::ScanRequest { context, start_key, end_key, reverse, ..<_>::default() };
        let mut request = StoreRequest::KvScan(scan);
        judge(&grant, &mut request).ok()?;
        let StoreRequest::KvScan(scan) = request else { unreachable!() };
        Some(scan.end_key)
    };
    assert_eq!(end_of(kvrpcpb::ApiVersion::V2, "r\0\0\x01", false).unwrap(), "r\0\0\0d");
    assert_eq!(end_of(kvrpcpb::ApiVersion::V2, "r\0\0\0", true).unwrap(), "r\0\0\0b");
    assert_eq!(end_of(kvrpcpb::ApiVersion::V2, "r\0\0\0e", false), None);
    assert_eq!(end_of(kvrpcpb::ApiVersion::V1, "r\0\0\x01", false), None);
}

#[test]
fn a_plan_needs_all_tables_of_its_keyspace() {
    let plan = |grant: &Grant, prefix: &[u8]| {
        let key = |end: &[u8]| Bytes::from([prefix, end].concat());
        let ranges = vec![coprocessor::KeyRange { start: key(b"t1"), end: key(b"t2") }];
        let request = coprocessor::Request { ranges, ..Default::default() };
        judge(grant, &mut StoreRequest::Coprocessor(request)).ok()
    };
    assert_eq!(plan(&reader_of(b"t1", b"t2"), b""), None);
    assert_eq!(plan(&reader_of(b"t", b"u"), b""), Some(Verdict::Allowed));
    assert_eq!(plan(&reader_of(b"x001", b"x002"), b"x001"), Some(Verdict::Allowed));
    assert_eq!(plan(&reader_of(b"x001", b"x002"), b"x002"), None);
}

#[test]
fn a_refusal_names_the_user_and_the_lack() {
    let table = edited(&table(), [permit("r", 2, b"a", b"b")]);
    let said = |name, need| table.grant(name).meets(need).unwrap_err().to_string();
    let operate = Need::Right(Right::Operate);
    assert!(said(Some("u"), operate).ends_with(r#"user "u" needs the role pontoon:operator"#));
    assert!(said(Some("v"), Need::User).ends_with(r#"user "v" does not exist"#));
    assert!(said(None, Need::User).ends_with("the call names no user"));
    assert!(said(Some(ROOT), Need::Right(Right::Node)).ends_with("pontoon:node"));
    assert!(said(Some("u"), Need::AllKeys(Use::Read)).ends_with("may not read all keys"));
    let anonymous = edited(&table, user(pontoon_access::ANONYMOUS, "r"));
    assert!(anonymous.grant(None).may(Use::Write, b"a"));
    assert!(!anonymous.grant(Some("v")).may(Use::Write, b"a"));
}

#[test]
fn root_stays_while_logins_are_on() {
    let revoke = Edit::RevokeRole { user: ROOT.into(), role: ROOT.into() };
    for edit in [Edit::DeleteUser { name: ROOT.into() }, revoke] {
        assert_eq!(table().edited(edit.clone(), 9), Err(AccessError::Management));
        let off = edited(&table(), [Edit::Disable, edit]);
        assert!(off.edited(Edit::Enable { secret: "secret".into() }, 9).is_err());
    }
    let off = edited(&table(), [Edit::Disable]);
    assert!(off.edited(Edit::Enable { secret: "not spread".into() }, 9).is_err());
}

#[test]
fn a_restore_adds_free_names_and_leaves_the_switch_and_the_secret() {
    let source = edited(&table(), [permit("r", 2, b"a", b"b")]);
    let backup = Table::from_message(source.for_backup()).unwrap();
    assert!(backup.secret().is_empty());
    let own = edited(&Table::default(), [Edit::AddRole { name: "r".into() }]);
    let (next, notices) = own.adopted(&backup, 9).unwrap();
    let next = next.unwrap();
    assert!(next.users().keys().eq(source.users().keys()));
    assert!(next.roles() == own.roles() && !next.is_on());
    let holders =
        |table: &Table| table.users().values().filter(|it| it.roles.contains("r")).count();
    assert_eq!((holders(&source), holders(&next)), (1, 0), "the cluster's r is another role");
    assert_eq!(notices[0], r#"users added: "root" (root), "u""#);
    assert!(notices[1].ends_with(r#"role "r""#) && notices[2].contains("without the role"));
    assert!(notices[3].contains("auth enable"));
    assert_eq!(next.adopted(&backup, 10).unwrap().0, None);
}

#[test]
fn a_restore_names_the_mightiest_of_many_users_first() {
    let many = (0..30).flat_map(|number| user(&format!("a{number:02}"), "r"));
    let source =
        edited(&table(), many.chain(user("z", ROOT)).chain(user("pontoon:anonymous", "r")));
    let notice = table().adopted(&source, 9).unwrap().1.remove(0);
    let first = r#"users added: "pontoon:anonymous", "z" (root), "a00", "#;
    assert!(notice.starts_with(first) && notice.ends_with(r#""a17", and 12 more"#), "{notice}");
}

#[test]
fn a_permission_reaches_no_keyspace_or_one_or_many() {
    let cases: [(&[u8], &[u8], _, _); 15] = [
        (b"a", b"b", None, false),
        (b"reports/", b"reports0", Some(0x65_706f), false),
        (b"s", b"x", None, false),
        (b"r", b"", None, false),
        (b"y", b"\0", None, false),
        (b"r\0\0\x01", b"r\0\0\x02", Some(1), true),
        (b"x\0\0\xff", b"x\0\x01", Some(255), true),
        (b"x\xff\xff\xff", b"y", Some(0xff_ffff), false),
        (b"x\0\0\x07key", b"", Some(7), true),
        (b"r\0\0\x01", b"r\0\0\x02a", None, true),
        (b"x\0\0\x01", b"\0", None, true),
        (b"r", b"s", None, true),
        (b"reports/", b"y", None, true),
        (b"m", b"\0", None, true),
        (b"\0", b"\0", None, true),
    ];
    for (key, end, id, reaches_any) in cases {
        let permission = Permission { perm_type: 0, key: key.into(), range_end: end.into() };
        let found = (keyspaces::holding(&permission), keyspaces::reaches_any(&permission));
        assert_eq!(found, (id, reaches_any), "{permission:?}");
    }
}

#[test]
fn a_keyspace_with_an_id_like_text_is_told_from_a_prefix_by_its_two_modes() {
    let only = |key: &'static str| Permission { key: key.into(), ..Permission::default() };
    let mut permissions = ["rabc", "reports/", "x\0\0\x01", "xabc"].map(only).to_vec();
    assert!(keyspaces::take_out(&mut permissions));
    assert_eq!(permissions, [only("reports/")]);
    assert!(!keyspaces::take_out(&mut permissions));
}

#[test]
fn a_full_table_refuses_growth_and_can_shrink() {
    let key = vec![b'k'; pontoon_access::TABLE_BYTES_MAX / 2];
    let table = edited(&table(), [permit("r", 0, &key, b"")]);
    let refusal = table.edited(permit("r", 0, &key, b"z"), 9).unwrap_err();
    assert!(refusal.to_string().contains("more than 2 MiB"), "{refusal}");
    assert!(table.edited(Edit::DeleteRole { name: "r".into() }, 9).is_ok());
}

#[test]
fn etcd_gets_the_built_in_roles_of_users_as_permissions_on_keys() {
    let users = [user("a", "pontoon:restore"), user("b", "pontoon:backup")];
    let roles = edited(&table(), users.into_iter().flatten()).for_etcd().roles;
    let of = |name: &str| Some(roles.iter().find(|it| it.name == name)?.key_permission.clone());
    let all = |perm_type| Permission { perm_type, key: "\0".into(), range_end: "\0".into() };
    assert_eq!(of("pontoon:restore"), Some(vec![all(2)]));
    assert_eq!(of("pontoon:backup"), Some(vec![all(0)]));
    assert_eq!(of("pontoon:tidb"), None);
}
