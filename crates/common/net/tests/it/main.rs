//! Both ends of connections over loopback, with certificates in real files.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

mod kinds;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use pontoon_net::authority::{Authority, Holder};
use pontoon_net::{Acceptor, AllowedNames, CertificateFiles, Certificates, Dialer, Stream, Use};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn holder<'a>(name: &'a str, hosts: &'a [String]) -> Holder<'a> {
    Holder { name, hosts, expires: None }
}

fn here() -> Vec<String> {
    vec!["127.0.0.1".to_owned(), "localhost".to_owned()]
}

fn node(files: &CertificateFiles, allowed: &[&str]) -> Result<Certificates, String> {
    let common = allowed.iter().map(|name| (*name).to_owned()).collect();
    let purpose = Use::Node(AllowedNames { common, ..Default::default() });
    Certificates::open(files.clone(), purpose).map_err(|error| error.to_string())
}

fn client(files: &CertificateFiles) -> Dialer {
    Dialer::new(Some(Certificates::open(files.clone(), Use::Client).expect("the files are good")))
}

/// A server that gives back what it reads.
async fn echo(certificates: Option<Certificates>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = Arc::new(Acceptor::new(certificates));
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let mut first = [0];
                stream.peek(&mut first).await.unwrap();
                let Some(stream) = acceptor.accept(stream, peer, first[0]).await else { return };
                let (mut from, mut to) = tokio::io::split(stream);
                let _ = tokio::io::copy(&mut from, &mut to).await;
            });
        }
    });
    address
}

async fn exchange(stream: &mut Stream) -> std::io::Result<()> {
    stream.write_all(b"hello").await?;
    stream.flush().await?;
    let mut back = [0; 5];
    stream.read_exact(&mut back).await?;
    assert_eq!(&back, b"hello");
    Ok(())
}

/// Connects and says something; why that fails.
async fn try_out(dialer: &Dialer, address: SocketAddr) -> Result<Stream, String> {
    let stream = dialer.stream(&address.to_string()).await;
    let mut stream = stream.map_err(|error| error.to_string())?;
    exchange(&mut stream).await.map_err(|error| error.to_string())?;
    Ok(stream)
}

fn folder() -> (TempDir, Authority) {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::create(folder.path()).unwrap();
    (folder, authority)
}

#[tokio::test]
async fn both_sides_show_a_certificate_of_the_same_authority() {
    let (_folder, authority) = folder();
    let server = authority.sign(&holder("node", &here())).unwrap();
    let other = authority.sign(&holder("client", &[])).unwrap();
    let address = echo(Some(node(&server, &[]).unwrap())).await;
    let stream = try_out(&client(&other), address).await.unwrap();
    assert!(matches!(stream, Stream::Tls(_)));

    let without = CertificateFiles { own: None, ..other.clone() };
    let error = try_out(&client(&without), address).await.expect_err("it shows none");
    assert!(error.contains("CertificateRequired"), "{error}");
    assert!(error.starts_with("the server requires a client certificate"), "{error}");
    let (_folder, stranger) = self::folder();
    let strange = stranger.sign(&holder("client", &[])).unwrap();
    let error = try_out(&client(&strange), address).await.expect_err("another authority");
    assert_eq!(error, "the certificate is signed by another authority");
    // It trusts the server, and is not trusted.
    let mixed = CertificateFiles { ca: other.ca, own: strange.own };
    let error = try_out(&client(&mixed), address).await.expect_err("the server refuses");
    assert!(error.contains("client certificate as signed by another authority"), "{error}");
}

#[tokio::test]
async fn a_name_that_is_not_allowed_is_refused() {
    let (_folder, authority) = folder();
    let server = authority.sign(&holder("node", &here())).unwrap();
    let certificates = node(&server, &["tidb", "node"]).unwrap();
    assert_eq!(certificates.refused_by_own_names(), None);
    let address = echo(Some(certificates)).await;
    let tidb = authority.sign(&holder("tidb", &[])).unwrap();
    try_out(&client(&tidb), address).await.unwrap();
    let other = authority.sign(&holder("not-tidb", &[])).unwrap();
    let error = try_out(&client(&other), address).await.expect_err("it has another name");
    assert!(error.contains("AccessDenied"), "{error}");
    assert!(error.contains("refuses the name in the client certificate"), "{error}");
    let alone = node(&server, &["tidb"]).unwrap().refused_by_own_names();
    assert_eq!(alone.as_deref(), Some("common name \"node\""));
}

#[tokio::test]
async fn new_files_are_used_by_the_next_connection() {
    let (folder, authority) = folder();
    let server = authority.sign(&holder("node", &here())).unwrap();
    let certificates = node(&server, &[]).unwrap();
    let address = echo(Some(certificates.clone())).await;
    let files = authority.sign(&holder("client", &[])).unwrap();
    let dialer = client(&files);
    let mut old = try_out(&dialer, address).await.unwrap();

    // Damaged files change nothing.
    let (path, _) = server.own.clone().unwrap();
    let good = fs::read(&path).unwrap();
    fs::write(&path, b"-----BEGIN CERTIFICATE-----\nAAAA").unwrap();
    try_out(&dialer, address).await.unwrap();
    fs::write(&path, good).unwrap();

    // Everything new, the authority included, and for another name at first.
    let authority = Authority::create(folder.path()).unwrap();
    authority.sign(&holder("node", &["localhost".to_owned()])).unwrap();
    certificates.refresh().await;
    assert!(!certificates.name("127.0.0.1:1") && certificates.name("localhost:1"));
    let error = try_out(&dialer, address).await.expect_err("that is another name");
    assert!(error.contains("localhost"), "{error}");
    authority.sign(&holder("client", &[])).unwrap();
    authority.sign(&holder("node", &here())).unwrap();
    try_out(&dialer, address).await.unwrap();
    exchange(&mut old).await.expect("connections that exist go on");
}

#[tokio::test]
async fn each_side_says_when_the_other_speaks_otherwise() {
    let (_folder, authority) = folder();
    let files = authority.sign(&holder("node", &here())).unwrap();
    let secure = echo(Some(node(&files, &[]).unwrap())).await;
    for (said, heard) in [
        (&b"GET / HTTP/1.1\r\n\r\n"[..], "HTTP/1.1 400 Bad Request"),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "this port speaks TLS"),
    ] {
        let mut stream = TcpStream::connect(secure).await.unwrap();
        stream.write_all(said).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.contains(heard) && answer.contains("TLS"), "{answer}");
    }

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plain = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    });
    let error = try_out(&client(&files), plain).await.expect_err("that is no TLS");
    assert_eq!(error, "it speaks plain text, and TLS is asked for here");
}

#[test]
fn unusable_files_are_reported_with_name_and_cause() {
    let (_folder, authority) = folder();
    let hosts = here();
    let good = authority.sign(&holder("node", &hosts)).unwrap();
    let other = authority.sign(&holder("other", &hosts)).unwrap();
    let expired = Holder { expires: Some((2020, 1, 1)), ..holder("expired", &hosts) };
    let expired = authority.sign(&expired).unwrap();
    let (_folder, stranger) = folder();
    let strange = stranger.sign(&holder("strange", &hosts)).unwrap();
    let (certificate, key) = good.own.clone().unwrap();
    let with = |certificate: &Path, key: &Path| CertificateFiles {
        ca: good.ca.clone(),
        own: Some((certificate.to_owned(), key.to_owned())),
    };
    let text = certificate.with_file_name("text");
    fs::write(&text, "hello\n").unwrap();
    for (files, named, why) in [
        (with(&key, &certificate), &key, "this is a private key"),
        (with(&certificate, &certificate), &certificate, "this is a certificate"),
        (
            with(&certificate, &other.own.unwrap().1),
            &text.with_file_name("other.key"),
            "not the key of",
        ),
        (with(&text, &key), &text, "no certificate in it"),
        (with(&certificate, &text), &text, "no private key in it"),
        (with(&text.with_file_name("none"), &key), &text.with_file_name("none"), "No such file"),
        (CertificateFiles { ca: text.clone(), ..good.clone() }, &text, "no certificate in it"),
        (with(&good.ca, &key), &good.ca, "is an authority's (CA:TRUE)"),
        (expired, &text.with_file_name("expired.pem"), "has expired"),
        (CertificateFiles { ca: strange.ca, ..good.clone() }, &certificate, "another authority"),
    ] {
        let error = node(&files, &[]).expect_err(why);
        assert!(error.starts_with(&named.display().to_string()), "{named:?}: {error}");
        assert!(error.contains(why) && !error.contains('\n'), "{why}: {error}");
    }
    node(&good, &[]).expect("these are fine");
}
