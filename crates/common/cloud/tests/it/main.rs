//! The requests of a bucket, as a server sees them.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

use external::{Storage, StorageError};
use pontoon_cloud::bucket::Bucket;
use proto::backup::S3;
use proto::backup::storage_backend::Backend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

fn bucket_at(listener: &TcpListener, settings: S3) -> Bucket {
    let s3 = S3 {
        endpoint: format!("http://{}", listener.local_addr().unwrap()),
        bucket: "b".to_owned(),
        access_key: "id".to_owned(),
        secret_access_key: "secret".to_owned(),
        ..settings
    };
    Bucket::of(&Backend::S3(s3)).unwrap()
}

async fn head_of(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// Reads the head of each request, and answers only if the request has no body.
async fn refuse_early(listener: TcpListener) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let head = head_of(&mut stream).await;
        let body = "<Error><Code>AccessDenied</Code></Error>";
        let length = body.len();
        if !head.starts_with("PUT") {
            let status = "HTTP/1.1 403 Forbidden";
            let answer = format!("{status}\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_cause_of_an_upload_that_was_cut_off_is_found() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = bucket_at(&listener, S3::default());
    tokio::spawn(refuse_early(listener));
    // As one request, and in parts.
    for mib in [16, 32] {
        let refused = bucket.put("a", vec![vec![0; mib << 20].into()]).await;
        assert_eq!(refused, Err(StorageError::Refused("AccessDenied".to_owned())), "{mib} MiB");
    }
}

/// Takes every upload, and tells the heads of all requests.
async fn take_all(listener: TcpListener, heads: mpsc::UnboundedSender<String>) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let head = head_of(&mut stream).await;
        let length = header(&head, "content-length").map_or(0, |it| it.parse().unwrap());
        stream.read_exact(&mut vec![0; length]).await.unwrap();
        heads.send(head).unwrap();
        let body = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>";
        let head = format!("etag: 1\r\nconnection: close\r\ncontent-length: {}", body.len());
        stream
            .write_all(format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{body}").as_bytes())
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn settings_of_new_objects_are_signed_and_go_with_their_creation_alone() {
    let key = S3 { sse_kms_key_id: "k".to_owned(), ..S3::default() };
    let acl = S3 { acl: "bucket-owner-full-control".to_owned(), ..S3::default() };
    for (settings, name, value) in [
        (key.clone(), "x-amz-server-side-encryption", "aws:kms"),
        (key, "x-amz-server-side-encryption-aws-kms-key-id", "k"),
        (acl, "x-amz-acl", "bucket-owner-full-control"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (bucket, (send, mut heads)) =
            (bucket_at(&listener, settings), mpsc::unbounded_channel());
        tokio::spawn(take_all(listener, send));
        bucket.list().await.unwrap();
        bucket.put_new("a", "1".into()).await.unwrap();
        bucket.put("b", vec![vec![0; 25 << 20].into()]).await.unwrap();
        bucket.delete("a").await.unwrap();
        let _ = bucket.get("a", 0..1).await;
        let mut creations = 0;
        while let Ok(head) = heads.try_recv() {
            let line = head.lines().next().unwrap();
            let creates =
                line.starts_with("PUT") && !line.contains('?') || line.contains("?uploads");
            assert_eq!(header(&head, name), creates.then_some(value), "{line}");
            assert_eq!(header(&head, "authorization").unwrap().contains(name), creates, "{line}");
            creations += usize::from(creates);
        }
        assert_eq!(creations, 2, "{name}");
    }
}
