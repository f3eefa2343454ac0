//! A server's refusal is told even if the server closes before the body is sent.

use external::{Storage, StorageError};
use pontoon_net::bucket::Bucket;
use proto::backup::S3;
use proto::backup::storage_backend::Backend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Reads the head of each request, and answers only if the request has no body.
async fn refuse_early(listener: TcpListener) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        let body = "<Error><Code>AccessDenied</Code></Error>";
        let length = body.len();
        if !head.starts_with(b"PUT") {
            let status = "HTTP/1.1 403 Forbidden";
            let answer = format!("{status}\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_cause_of_an_upload_that_was_cut_off_is_found() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let s3 = S3 {
        endpoint: format!("http://{}", listener.local_addr().unwrap()),
        bucket: "b".to_owned(),
        access_key: "id".to_owned(),
        secret_access_key: "secret".to_owned(),
        ..S3::default()
    };
    tokio::spawn(refuse_early(listener));
    let bucket = Bucket::of(&Backend::S3(s3)).unwrap();
    // As one request, and in parts.
    for mib in [16, 32] {
        let refused = bucket.put("a", vec![vec![0; mib << 20].into()]).await;
        assert_eq!(refused, Err(StorageError::Refused("AccessDenied".to_owned())), "{mib} MiB");
    }
}
