//! Users and roles as an administrator makes them, and the tools with a login.

mod teams;

use std::io::Write;
use std::process::{Command, Stdio};

use proto::etcdserverpb::SnapshotRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::commands::node::{Node, PONTOON};

/// Runs a command as a user whose password is its name. An underscore stands for a blank, and
/// the fourth word is standard input: the name in `ctl users add NAME`.
fn run(node: &Node, user: &str, line: &str) -> Result<String, String> {
    let mut child = Command::new(PONTOON)
        .args(line.split(' ').map(|word| word.replace('_', " ")))
        .envs([
            ("PONTOON_ADDR", node.address()),
            ("PONTOON_USER", user),
            ("PONTOON_PASSWORD", user),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary was built for this test");
    let words: Vec<_> = line.split(' ').collect();
    // A command that needs no password may have ended already.
    let _ = writeln!(child.stdin.take().expect("a pipe"), "{}", words.get(3).unwrap_or(&""));
    let output = child.wait_with_output().expect("it is our child");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn closed(node: &Node, keys: &str) {
    let grant = format!("ctl roles grant shop readwrite {keys}");
    for line in [
        "ctl users add root --role root",
        "ctl roles add shop",
        &grant,
        "ctl users add shop --role shop",
        "ctl auth enable",
    ] {
        run(node, "", line).expect(line);
    }
}

/// As `etcdctl snapshot save` writes it.
#[tokio::main(flavor = "current_thread")]
async fn snapshot(node: &Node) -> Vec<u8> {
    let channel = net::Dialer::default().signed_channel(node.address(), |it| it).await;
    let mut client = MaintenanceClient::new(channel.expect("the node serves"));
    let mut stream = client.snapshot(SnapshotRequest {}).await.expect("a stream").into_inner();
    let mut file = Vec::new();
    while let Some(message) = stream.message().await.expect("a piece") {
        file.extend_from_slice(&message.blob);
    }
    file
}

#[test]
fn the_tools_work_within_a_role_and_name_what_it_lacks() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    closed(&node, "--prefix shop/");
    run(&node, "root", "ctl users add looker --role pontoon:monitor").expect("root may");
    assert_eq!(run(&node, "shop", "shell -e put_shop/a_1 -e get_shop/a"), Ok("ok\n\"1\"\n".into()));
    for (user, line, said) in [
        ("shop", "shell -e put_a_1", r#"user "shop" may not write the key "a""#),
        ("shop", "shell -e scan_a_z", r#"may not read all keys from "a" to "z""#),
        ("shop", "ctl stores", "needs the role pontoon:monitor"),
        ("shop", "ctl users remove root", r#"user "shop" needs the role root"#),
        ("", "shell -e get_a", "the call names no user"),
        ("", "shell -e begin -e get_a", "the call names no user"),
        ("", "ctl health", "the call names no user"),
        ("nobody", "ctl stores", r#"the password of user "nobody" is wrong"#),
        ("root", "ctl users add ann --role monitor", r#"there is no role "monitor""#),
        ("looker", "import /dev/null", "needs the role pontoon:restore"),
        ("root", "ctl roles grant pontoon:monitor read --all", "is ready-made"),
        ("root", "ctl roles grant shop read --prefix \"\"", "a key is empty"),
        ("root", "ctl roles grant shop read --prefix=", "a key is empty"),
        ("root", "ctl roles grant root read --all", "is ready-made"),
        ("looker", "ctl compact 2", r#"refused: permission denied: user "looker" needs the role"#),
        ("looker", "ctl check 2", r#"refused: permission denied: user "looker" needs the role"#),
    ] {
        let error = run(&node, user, line).expect_err(line);
        assert!(error.contains(said) && error.lines().count() == 1, "{user}: {line}: {error}");
    }
    let export = run(&node, "shop", "export").expect_err("all keys are more than its own");
    assert!(export.contains("may not read all of these keys"), "{export}");
    let export = run(&node, "looker", "export").expect_err("the role reads no keys");
    assert!(export.contains("needs the role pontoon:backup"), "{export}");
    let roles = run(&node, "root", "ctl roles").expect("root may");
    assert!(
        roles.contains(r#"readwrite --prefix "shop/""#) && roles.contains("pontoon:tidb"),
        "{roles}"
    );
    let added = run(&node, "root", "ctl users add a:b_").expect("root may");
    assert!(added.contains(r#""a:b ""#) && added.contains("with a colon"), "{added}");
    let audit = run(&node, "root", "ctl audit").expect("root may");
    assert!(audit.contains(r#"add user "shop""#) && audit.contains("RawPut"), "{audit}");
    assert!(run(&node, "root", "ctl users remove root").is_err_and(|it| it.contains("root stays")));
    run(&node, "root", "ctl users grant shop root").expect("root may");
    let resigned = run(&node, "shop", "ctl users revoke shop root");
    assert_eq!(resigned, Ok("user \"shop\" is changed\n".into()));
}

#[test]
fn a_backup_brings_users_with_their_passwords_and_keyspaces() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let start = |name| Node::start(&folder.path().join(name), &["--api-version", "2"]);
    let (source, place) = (start("source"), folder.path().join("backup"));
    run(&source, "", "ctl keyspaces create shop").expect("logins are off");
    closed(&source, "--keyspace shop");
    run(&source, "shop", "shell --keyspace shop -e put_a_1").expect("its own keyspace");
    run(&source, "shop", "shell -e put_a_1").expect_err("the default keyspace");
    run(&source, "root", "ctl users add saver --role pontoon:backup").expect("root may");
    let place = place.display();
    run(&source, "saver", &format!("ctl backup --to {place}")).expect("its role");
    run(&source, "saver", "shell -e put_a_1").expect_err("the role only reads");

    let target = start("target");
    let said = run(&target, "", &format!("ctl restore --from {place}")).expect("logins are off");
    assert!(said.contains("logins were on in the backup"), "{said}");
    run(&target, "", "ctl auth enable").expect("root is there");
    assert_eq!(run(&target, "shop", "shell --keyspace shop -e get_a"), Ok("\"1\"\n".into()));
}

#[test]
fn a_restored_role_never_gets_the_keyspace_of_another_name() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let start = |name| Node::start(&folder.path().join(name), &["--api-version", "2"]);
    let (source, place, file) =
        (start("source"), folder.path().join("backup"), folder.path().join("etcd.db"));
    run(&source, "", "ctl keyspaces create shop").expect("logins are off");
    closed(&source, "--keyspace shop");
    run(&source, "root", "ctl roles grant shop read --prefix etcd/").expect("root may");
    run(&source, "root", "ctl roles add wide").expect("root may");
    run(&source, "root", "ctl roles grant wide read --from m").expect("root may");
    run(&source, "root", &format!("ctl backup --to {}", place.display())).expect("root may");
    run(&source, "root", "ctl auth disable").expect("root may");
    std::fs::write(&file, snapshot(&source)).expect("the folder is there");
    let users_only = format!("ctl restore --from {} --users-only", place.display());

    let taken = start("taken");
    run(&taken, "", "ctl keyspaces create mine").expect("logins are off");
    let refusal = run(&taken, "", &users_only).expect_err("the id is taken");
    assert!(refusal.contains(r#"that id belongs to "mine""#), "{refusal}");
    assert!(!run(&taken, "", "ctl users").expect("logins are off").contains("shop"));
    let said = run(&taken, "", &format!("ctl etcd-restore {}", file.display())).expect("no keys");
    assert!(said.contains("without its permissions on keyspaces"), "{said}");
    assert!(said.contains(r#""wide" has a range that also holds keys of keyspaces"#), "{said}");
    let roles = run(&taken, "", "ctl roles").expect("logins are off");
    assert!(roles.contains(r#"read --prefix "etcd/""#) && !roles.contains("readwrite"), "{roles}");

    let free = start("free");
    run(&free, "", &users_only).expect("the id is free");
    run(&free, "", "ctl keyspaces create later").expect("logins are off");
    run(&free, "", "ctl auth enable").expect("root is there");
    run(&free, "shop", "shell --keyspace shop -e put_a_1").expect("its own keyspace");
    run(&free, "shop", "shell --keyspace later -e get_a").expect_err("another id");
}

#[test]
fn grants_among_keyspaces_are_shown_as_given_and_say_how_far_they_reach() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &["--api-version", "2"]);
    run(&node, "", "ctl keyspaces create shop").expect("logins are off");
    run(&node, "", "ctl roles add a").expect("logins are off");
    for (keys, notice) in [
        ("--keyspace shop", ""),
        (r#"--keyspace shop --prefix "a/""#, ""),
        (r#"--keyspace shop --only "a""#, ""),
        (r#"--keyspace shop --from "a""#, ""),
        (r#"--keyspace shop --to "a""#, ""),
        (r#"--keyspace DEFAULT --from "a" --to "c""#, ""),
        (r#"--prefix "reports/""#, "is for etcd's keys"),
        (r#"--prefix "r\x00\x00\x01""#, "reaches into keyspaces"),
        (r#"--from "m""#, "reaches into keyspaces"),
    ] {
        let said = run(&node, "", &format!("ctl roles grant a read {keys}")).expect(keys);
        let rows: Vec<_> = said.lines().filter(|line| line.starts_with("a ")).collect();
        assert!(rows.len() == 1 && rows[0].trim_end().ends_with(&format!("read {keys}")), "{said}");
        assert!(said.contains(notice) && said.contains("pontoon: ") != notice.is_empty(), "{said}");
        run(&node, "", &format!("ctl roles revoke a {keys}")).expect(keys);
    }
}

#[test]
fn root_adds_the_users_that_another_users_restore_left_out() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let start = |name| Node::start(&folder.path().join(name), &[]);
    let (source, target, place) = (start("source"), start("target"), folder.path().join("backup"));
    closed(&source, "--prefix shop/");
    run(&source, "root", "shell -e put_shop/a_1 -e put_secret_2").expect("root may");
    run(&source, "root", "ctl users add ann --role shop").expect("root may");
    run(&source, "root", &format!("ctl backup --to {}", place.display())).expect("root may");

    closed(&target, "--prefix secret");
    run(&target, "root", "ctl users add loader --role pontoon:restore").expect("root may");
    let restore = format!("ctl restore --from {}", place.display());
    assert!(run(&target, "loader", &restore).expect("its role").contains("--users-only"));
    let restore = restore + " --users-only";
    assert!(run(&target, "loader", &restore).expect_err("not root").contains("only root"));
    let said = run(&target, "root", &restore).expect("root may");
    assert!(said.contains(r#"user "ann" is restored without the role "shop""#), "{said}");
    let audit = run(&target, "root", "ctl audit").expect("root may");
    assert!(said.contains(r#"users added: "ann""#), "{said}");
    assert_eq!(audit.matches(r#"add users of a backup: "ann""#).count(), 1, "{audit}");
    let refusal = run(&target, "ann", "shell -e get_secret").expect_err("another role's key");
    assert!(refusal.contains("may not read"), "{refusal}");
}

#[test]
fn a_root_without_a_password_is_not_locked_out() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    run(&node, "", "ctl users add root --role root --no-password").expect("logins are off");
    assert!(run(&node, "", "ctl auth enable").expect_err("no TLS").contains("has no password"));

    // As etcdctl would.
    crate::commands::settings::ask(&node, "POST /v3/auth/enable HTTP/1.1\r\nHost: 127.0.0.1", "{}");
    run(&node, "root", "ctl users").expect_err("logins are on");
    let spare = folder.path().join("ROOT-PASSWORD");
    std::fs::write(&spare, "root\n").expect("the folder is there");
    run(&node, "root", "ctl users password root").expect("the way back");
    std::fs::remove_file(spare).expect("it is there");
    run(&node, "root", "ctl users").expect("root has a password now");
}

#[test]
fn authentication_without_tls_warns_of_the_clients_that_it_refuses() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    run(&node, "", "ctl users add root --role root").expect("logins are off");
    let warns = || run(&node, "", "ctl auth enable").expect("root is there").contains("TiKV's");
    assert!(warns());
    run(&node, "root", "ctl auth disable").expect("root may");
    run(&node, "", "ctl users add pontoon:anonymous --no-password").expect("logins are off");
    assert!(!warns());
}
