//! A backup on a mount that is dead or small. The mounts lie in namespaces of the processes under
//! test.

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

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_leaves_the_reserve_of_the_disk() {
    let cluster =
        Cluster::with_mount("mount -t tmpfs -o size=1000m disk \"$0\"", "mount/data").await;
    cluster.put_raw(kilobytes("k", 30_000)).await;
    // The command sees the node's disk.
    let (mount, pid) = (cluster.folder.path().join("mount"), cluster.node.process());
    let (seen, place) =
        (pid.join("root").join(mount.strip_prefix("/").expect("whole")), mount.join("b"));
    let backup = |left_mib: u64, more: &[&str]| {
        let ballast = fs::File::create(seen.join("ballast")).expect("a file can be made");
        let space = rustix::fs::statvfs(&seen).expect("it is mounted");
        let bytes = space.f_bavail * space.f_frsize - (left_mib << 20);
        rustix::fs::fallocate(ballast, rustix::fs::FallocateFlags::empty(), 0, bytes)
            .expect("room");
        let mut command = Command::new("nsenter");
        command.args(
            ["user", "mnt"]
                .map(|it| format!("--{}={}/ns/{it}", it.replace("mnt", "mount"), pid.display())),
        );
        command.args(["--preserve-credentials", PONTOON, "ctl", "--addr", cluster.node.address()]);
        refusal(
            more,
            command.args(["backup", "--to", text(&place)]).args(more).output().expect("it runs"),
        )
    };
    // The backup would fit. A flush may free as much again, which is still below the reserve.
    let error = backup(102, &[]);
    assert!(error.contains("are kept for the store's data"), "{error}");
    let error = backup(50, &["--through-command"]);
    assert!(error.contains("the last 100 MiB of the disk are kept"), "{error}");
    assert_eq!(names(&seen.join("b")), [""; 0]);
}
