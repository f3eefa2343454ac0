//! Imports, exports and named watches of users who have permissions on their own keys only.

use client::ApiVersion;
use proto::pontoonpb::backups_client::BackupsClient;
use proto::pontoonpb::{
    ControlRequest, Describe, Hold, Read, WorkRequest, control_request, work_request,
};
use tempfile::TempDir;
use tools::remote::{self, GrpcLink};

use super::{closed, run};
use crate::commands::node::Node;

/// A node with the users `shop` and `mail`, whose keys are selected by `flag` and their names.
fn two_teams(version: &str, flag: &str) -> (Node, TempDir) {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let node = Node::start(&directory.path().join("data"), &["--api-version", version]);
    for team in ["shop", "mail"].into_iter().filter(|_| version == "2") {
        run(&node, "", &format!("ctl keyspaces create {team}")).expect(team);
    }
    let grant = format!("ctl roles grant mail readwrite {flag} mail");
    for line in ["ctl roles add mail", &grant, "ctl users add mail --role mail"] {
        run(&node, "", line).expect(line);
    }
    closed(&node, &format!("{flag} shop"));
    (node, directory)
}

async fn link_of(node: &Node, user: &str) -> GrpcLink {
    let dialer = net::Dialer::default();
    dialer.log_in(user, user);
    remote::link_over(&dialer, node.address(), 1).await.expect("the node serves")
}

#[test]
fn a_team_imports_and_exports_its_own_keys_and_no_others() {
    for (version, flag, own) in [("1", "--prefix", ""), ("2", "--keyspace", " --keyspace shop")] {
        let (node, directory) = two_teams(version, flag);
        let shop = |line: String| run(&node, "shop", &line);
        let file = directory.path().join("rows.csv");
        std::fs::write(&file, "team,id\nshop,1\nmail,2\n").expect("the directory is there");
        let import = format!("import {}", file.display());
        for kind in ["--txn", "--raw"] {
            let error = shop(format!("{import} {kind} --key {{team}}")).expect_err("foreign keys");
            assert!(error.contains("may not write") && error.contains("nothing was"), "{error}");
            shop(format!("{import} {kind} --key shop/{{id}}{own}")).expect("its own keys");
            let rows = shop(format!("export {kind} {flag} shop")).expect("its own keys");
            let keys = rows.lines().filter_map(|row| Some(row.split_once(",\"{")?.0));
            assert_eq!(Vec::from_iter(keys), ["shop/1", "shop/2"], "{rows}");
            shop(format!("export {kind} {flag} mail")).expect_err("foreign keys");
        }
        let audit = run(&node, "root", "ctl audit").expect("root may");
        assert!(!audit.contains("Backups/"), "the commands ask for nothing forbidden: {audit}");
        let backup = format!("ctl backup --to {}", directory.path().join("backup").display());
        assert!(shop(backup).is_err_and(|it| it.contains("needs the role pontoon:backup")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn named_watches_belong_to_their_user_and_are_bounded() {
    let (node, _directory) = two_teams("2", "--keyspace");
    let db_of = async |user: &str| remote::client(link_of(&node, user).await, ApiVersion::V2);
    let (shop, root) = (db_of("shop").await.in_keyspace(1), db_of("root").await);
    let now = shop.timestamp().await.expect("a timestamp");
    shop.watch(b"", b"", now).named("index").save(now).await.expect("its own keys");

    let mail = |flags: &str| run(&node, "mail", &format!("watch --keyspace {flags}"));
    for (flags, cause) in [
        ("mail --name index --until now", "has no checkpoint"),
        ("mail --name shop:index --forget", "the name of a watch has"),
        ("shop --name index --from now --until now", "may not read"),
        ("mail --name index --from 2020-01-01T00:00:00Z --until now", "at most a day behind"),
    ] {
        let error = mail(flags).expect_err(flags);
        assert!(error.contains(cause), "{flags}: {error}");
    }
    for number in 2..=65 {
        let saved = shop.watch(b"", b"", now).named(&number.to_string()).save(now).await;
        assert_eq!(saved.is_ok(), number <= 64, "{number}: {saved:?}");
    }
    for flags in ["--from now --until now", "--until now", "--forget"] {
        mail(&format!("mail --name index {flags}")).expect(flags);
    }
    assert_eq!(shop.checkpoint_of("index").await, Ok(Some(now)));
    shop.watch(b"", b"", now).named("index").save(now).await.expect("a renewal at the limit");
    root.forget_watch("shop:index").await.expect("root may");
    assert_eq!(shop.checkpoint_of("index").await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_gets_no_task_of_backups_but_those_of_its_export() {
    use control_request::Task as Control;
    use work_request::Task as Work;
    let (node, _directory) = two_teams("1", "--prefix");
    let link = link_of(&node, "shop").await;
    let mut service = BackupsClient::new(link.placement().leader_channel());
    let own = |task| {
        let (kind, start, end) = ("raw".into(), "shop".into(), "shoq".into());
        WorkRequest { kind, start, end, task: Some(task), ..<_>::default() }
    };
    let read = own(Work::Read(Read::default()));
    service.work(read.clone()).await.expect("its own keys");
    for request in [
        WorkRequest { start: "mail".into(), ..read.clone() },
        WorkRequest { end: "".into(), ..read.clone() },
        WorkRequest { layers: vec![<_>::default()], ..read },
        own(Work::Read(Read { file: Some(<_>::default()), ..Read::default() })),
        own(Work::Check(<_>::default())),
        own(Work::Load(<_>::default())),
        own(Work::Fence(1)),
    ] {
        let answer = service.work(request.clone()).await;
        assert!(answer.is_err_and(|it| client::is_denied(&it)), "{request:?}");
    }
    let end_of = |name: &str| Control::Hold(Hold { name: name.into(), ..Hold::default() });
    for task in [
        end_of("pontoon-log"),
        end_of("pontoon-backup-mail:export-1"),
        Control::LookAtHold("pontoon-watch-mail:index".into()),
        Control::Export(<_>::default()),
        Control::Schedule(<_>::default()),
        Control::LookAtLog(Describe {}),
        Control::Tick(0),
    ] {
        let cluster_id = link.placement().cluster_id();
        let answer = service.control(ControlRequest { cluster_id, task: Some(task.clone()) }).await;
        assert!(answer.is_err_and(|it| client::is_denied(&it)), "{task:?}");
    }
}
