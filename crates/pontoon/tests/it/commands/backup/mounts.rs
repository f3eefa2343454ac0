//! A backup on a mount that is dead. The mounts lie in namespaces of the processes under test.

use proto::backup::backup_client::BackupClient;
use proto::backup::storage_backend::Backend;
use proto::backup::{BackupRequest, Local, StorageBackend};

use super::*;

/// A FUSE whose server never answers, as a hard NFS mount whose server is away.
const DEAD: &str = "exec 9<>/dev/fuse; \
                    mount -i -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 dead \"$0\"";

/// The program, behind a script that mounts something on `folder`.
fn with_mount(script: &str, folder: &Path) -> Command {
    fs::create_dir_all(folder).expect("a folder can be made");
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", &format!("{script}; exec \"$@\"")]);
    command.arg(folder).arg(PONTOON);
    command
}

impl Cluster {
    /// Only the node has the mount, on the folder `mount`.
    async fn with_mount(script: &str, data: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let command = with_mount(script, &folder.path().join("mount"));
        let node = Node::start_by(command, &folder.path().join(data), &[], Stdio::inherit());
        let db = remote::connect(node.address(), ApiVersion::V1, 1).await.expect("it serves");
        Self { node, db, folder }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_and_stops_beside_a_dead_mount() {
    let mut cluster = Cluster::with_mount(DEAD, "data").await;
    cluster.put_raw(kilobytes("k", 10)).await;
    let mount = cluster.folder.path().join("mount");
    // More calls of BR than the node has threads of any kind.
    let client = BackupClient::connect(cluster.url()).await.expect("it serves");
    let backend = Some(Backend::Local(Local { path: text(&mount).to_owned() }));
    let request =
        BackupRequest { storage_backend: Some(StorageBackend { backend }), ..<_>::default() };
    for (mut client, request) in vec![(client, request); 100] {
        tokio::spawn(async move { client.backup(request).await.map(drop) });
    }
    let notices = cluster.notices(&["backup", "--to", text(&mount.join("b")), "--timeout", "5"]);
    assert!(notices.contains("through the command") && notices.contains("no answer"), "{notices}");
    assert_eq!(cluster.raw_rows("", "").await.len(), 10);
    assert!(cluster.node.stop());
}

#[test]
fn a_dead_mount_at_the_command_ends_with_the_time_out() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let below = folder.path().join("b");
    let (dead, alive) = (text(&below), "s3://b/x?endpoint=http://127.0.0.1:1");
    for args in [
        &["backup", "--to", dead][..],
        &["backup", "list", dead],
        &["restore", "--from", dead],
        &["backup", "verify", alive, "--key-file", dead],
    ] {
        let mut command = with_mount(DEAD, folder.path());
        command.args(["ctl", "--addr", "127.0.0.1:1", "--timeout", "1"]).args(args);
        let error = refusal(args, command.output().expect("it runs"));
        assert!(error.contains("gives no answer (tried for 1 s)"), "{args:?}: {error}");
    }
}
