//! Certificates as OpenSSL makes them, and as editors and templates leave their files.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use pontoon_net::CertificateFiles;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio_rustls::{TlsConnector, TlsStream};

use crate::{Stream, client, echo, exchange, node, try_out};

const P256: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-521";
const RSA: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:2048";
const OF_NODE: &str = "-extfile node.ext";
const OF_AUTHORITY: &str = "-extfile authority.ext";

/// A folder with the authority `ca` and the certificate `node`.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        folder.write("node.ext", "subjectAltName = IP:127.0.0.1");
        folder.write("authority.ext", "basicConstraints = CA:TRUE");
        folder.write("empty.cnf", "");
        folder.authority("ca", P256);
        folder.sign("node", P256, "ca", OF_NODE);
        folder
    }

    fn openssl(&self, words: &str) {
        let mut command = Command::new("openssl");
        command.args(words.split_whitespace()).env("OPENSSL_CONF", self.path("empty.cnf"));
        let output = command.current_dir(&self.0).output().expect("openssl is installed");
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// All authorities have one name, so that only their signatures tell them apart.
    fn authority(&self, name: &str, key: &str) {
        self.openssl(&format!("genpkey {key} -out {name}.key"));
        let flags = "-subj /CN=ca -days 20 -addext basicConstraints=CA:TRUE";
        self.openssl(&format!("req -x509 {flags} -key {name}.key -out {name}.pem"));
    }

    /// Without extensions the certificate is of version 1, up to OpenSSL 3.1.
    fn sign(&self, name: &str, key: &str, by: &str, flags: &str) -> CertificateFiles {
        self.openssl(&format!("genpkey {key} -out {name}.key"));
        self.openssl(&format!("req -new -subj /CN={name} -key {name}.key -out {name}.csr"));
        let signer = format!("-CA {by}.pem -CAkey {by}.key -set_serial 7 -days 10");
        self.openssl(&format!("x509 -req -in {name}.csr {signer} {flags} -out {name}.pem"));
        self.files("ca.pem", &format!("{name}.pem"), &format!("{name}.key"))
    }

    fn files(&self, ca: &str, certificate: &str, key: &str) -> CertificateFiles {
        CertificateFiles { ca: self.path(ca), own: Some((self.path(certificate), self.path(key))) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).unwrap();
    }

    fn der(&self, name: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(self.path(&format!("{name}.pem"))).unwrap()
    }

    async fn serve(&self, allowed: &[&str]) -> SocketAddr {
        echo(Some(node(&self.files("ca.pem", "node.pem", "node.key"), allowed).unwrap())).await
    }

    /// A client that does not check its own certificate. Returns why it is not served.
    async fn show(
        &self,
        chain: &[CertificateDer<'static>],
        key: &str,
        address: SocketAddr,
        version: &'static SupportedProtocolVersion,
    ) -> Result<(), String> {
        #[allow(deprecated, reason = "the product has this provider")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let key = PrivateKeyDer::from_pem_file(self.path(&format!("{key}.key"))).unwrap();
        let key = provider.key_provider.load_private_key(key).unwrap();
        let own = SingleCertAndKey::from(CertifiedKey::new(chain.to_vec(), key));
        let mut roots = RootCertStore::empty();
        roots.add(self.der("ca")).unwrap();
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_protocol_versions(&[version]).unwrap();
        let config = config.with_root_certificates(roots).with_client_cert_resolver(Arc::new(own));
        let stream = TcpStream::connect(address).await.unwrap();
        let connected = TlsConnector::from(Arc::new(config)).connect(address.ip().into(), stream);
        let stream = TlsStream::Client(connected.await.map_err(|error| error.to_string())?);
        exchange(&mut Stream::Tls(Box::new(stream))).await.map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn a_client_certificate_of_version_1_is_served() {
    let folder = Folder::new();
    let address = folder.serve(&["client"]).await;
    folder.sign("between", P256, "ca", OF_AUTHORITY);
    for (key, by) in [(RSA, "ca"), ("-algorithm ED25519", "ca"), (P256, "between")] {
        let files = folder.sign("client", key, by, "");
        let chain = [folder.der("client"), folder.der("between")];
        for version in rustls::ALL_VERSIONS {
            assert_eq!(folder.show(&chain, "client", address, version).await, Ok(()), "{key}");
        }
        folder.write("client.pem", folder.read("client.pem") + &folder.read("between.pem"));
        try_out(&client(&files), address).await.expect(key);
    }
}

#[tokio::test]
async fn a_client_certificate_of_version_1_passes_every_check_of_version_3() {
    let folder = Folder::new();
    let address = folder.serve(&["client", "old", "strange", "child", "far", "cliend"]).await;
    folder.authority("stranger", P256);
    folder.write("server.ext", "basicConstraints = CA:TRUE\nextendedKeyUsage = serverAuth");
    folder.sign("for-servers", P256, "ca", "-extfile server.ext");
    for (name, by, flags) in [
        ("client", "ca", ""),
        ("guest", "ca", ""),
        ("old", "ca", "-days -1"),
        ("strange", "stranger", ""),
        ("child", "client", ""),
        ("far", "for-servers", ""),
    ] {
        folder.sign(name, P256, by, flags);
    }
    let der = |name| folder.der(name);
    let mut renamed = der("client").to_vec();
    let at = renamed.windows(6).position(|bytes| bytes == b"client").unwrap();
    renamed[at + 5] = b'd';
    for (chain, key, alert) in [
        (vec![der("guest")], "guest", "AccessDenied"),
        (vec![der("old")], "old", "CertificateExpired"),
        (vec![der("strange"), der("stranger")], "strange", "DecryptError"),
        (vec![renamed.into()], "client", "DecryptError"),
        (vec![der("client")], "guest", "DecryptError"),
        (vec![der("child")], "child", "UnknownCA"),
        (vec![der("child"), der("client")], "child", "CertificateUnknown"),
        (vec![der("far"), der("for-servers")], "far", "CertificateUnknown"),
    ] {
        for version in rustls::ALL_VERSIONS {
            let error = folder.show(&chain, key, address, version).await.expect_err(key);
            assert!(error.contains(alert), "{key}, {version:?}: {error}");
        }
    }
}

#[test]
fn files_are_read_in_the_forms_that_tools_leave() {
    let folder = Folder::new();
    let forms: [fn(&str) -> Vec<u8>; 6] = [
        |text| format!("\u{feff}{text}").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.lines().flat_map(|line| format!("  \t{line} \r\n\n").into_bytes()).collect(),
        |text| text.replace('\n', "\r").into(),
        |text| [b"subject=K\xf6ln\n", text.as_bytes()].concat(),
        |text| [text.trim_end(), "\u{feff}", text].concat().into(),
    ];
    let files = folder.files("a", "b", "c");
    for (number, form) in forms.into_iter().enumerate() {
        for (from, to) in [("ca.pem", "a"), ("node.pem", "b"), ("node.key", "c")] {
            folder.write(to, form(&folder.read(from)));
        }
        assert!(node(&files, &[]).unwrap_or_else(|e| panic!("{number}: {e}")).name("127.0.0.1:1"));
    }
    folder.openssl("x509 -in ca.pem -outform DER -out a");
    folder.openssl("x509 -in node.pem -outform DER -out b");
    for command in ["ec", "pkcs8 -topk8 -nocrypt"] {
        folder.openssl(&format!("{command} -in node.key -outform DER -out c"));
        assert!(node(&files, &[]).expect(command).name("127.0.0.1:1"));
    }
    let remarks = folder.read("ca.pem").lines().fold(String::new(), |all, l| all + "# " + l + "\n");
    folder.write("a", remarks);
    assert!(node(&files, &[]).expect_err("a remark is not trusted").contains("no certificate"));
}

#[test]
fn an_unsupported_kind_is_one_line_with_file_limit_and_remedy() {
    let folder = Folder::new();
    folder.authority("large", P521);
    folder.openssl("pkey -in node.key -aes128 -passout pass:word -out locked");
    folder.openssl("ec -in node.key -aes128 -passout pass:word -out legacy");
    folder.openssl("pkcs12 -export -in node.pem -inkey node.key -passout pass: -out both");
    let short = "-algorithm RSA -pkeyopt rsa_keygen_bits:1024";
    let of_node = |certificate, key| folder.files("ca.pem", certificate, key);
    let signed = |name, flag| folder.sign(name, P256, "ca", &format!("{OF_NODE} {flag}"));
    for (files, named, limit, remedy) in [
        (folder.sign("a", P521, "ca", OF_NODE), "a.key", "P-521", "P-256"),
        (folder.sign("b", short, "ca", OF_NODE), "b.key", "1024 bits", "2048"),
        (signed("c", "-sha512"), "c.pem", "SHA-512", "-sha256"),
        (signed("d", "-sha1"), "d.pem", "SHA-1", "-sha256"),
        (folder.sign("e", P256, "ca", ""), "e.pem", "version 1", "subjectAltName"),
        (folder.files("large.pem", "node.pem", "node.key"), "large.pem", "P-521", "P-384"),
        (of_node("ca.pem", "ca.key"), "ca.pem", "CA:TRUE", "sign another"),
        (of_node("node.pem", "locked"), "locked", "encrypted", "openssl pkey"),
        (of_node("node.pem", "legacy"), "legacy", "encrypted", "openssl pkey"),
        (of_node("both", "both"), "both", "PKCS#12", "openssl pkcs12"),
        (of_node("node.csr", "node.key"), "node.csr", "request", "sign"),
    ] {
        let error = node(&files, &[]).expect_err(named);
        assert!(error.starts_with(folder.path(named).to_str().unwrap()), "{named}: {error}");
        assert!(error.contains(limit) && error.contains(remedy), "{named}: {error}");
        assert!(!error.contains(['\n', '[', '{']), "{named}: {error}");
    }
}

#[test]
fn no_error_holds_a_part_of_a_key() {
    let folder = Folder::new();
    let key = folder.read("node.key");
    let body: Vec<_> = key.lines().filter(|line| !line.starts_with('-')).collect();
    let path = folder.path("bad");
    let files = folder.files("ca.pem", "node.pem", "bad");
    for (text, cause) in [
        (key.replace('\n', " "), "line ends of this PEM file are lost"),
        (key.replace('\n', "\\n"), "line ends of this PEM file are lost"),
        (key[..key.len() / 2].replace('\n', " "), "damaged"),
        (key[..key.len() / 2].to_owned(), "cut off"),
        (key.replacen("\nM", "\n!", 1), "damaged"),
        (body.concat(), "no private key"),
    ] {
        folder.write("bad", text);
        let error = node(&files, &[]).expect_err(cause);
        let why = error.strip_prefix(path.to_str().unwrap()).expect("the file is named");
        assert!(why.contains(cause) && why.len() < 100, "{error}");
        assert!(!why.contains(|letter: char| letter.is_ascii_digit()), "{error}");
    }
    let inline = CertificateFiles { own: Some((folder.path("node.pem"), (&key).into())), ..files };
    let error = node(&inline, &[]).expect_err("that is no name of a file");
    assert!(error.contains("its name is needed") && !error.contains(body[0]), "{error}");
}

fn unix_seconds() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().try_into().unwrap()
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_yet_is_taken_when_it_is() {
    const DAY: i64 = 86_400;
    let folder = Folder::new();
    let certificates = node(&folder.files("ca.pem", "node.pem", "node.key"), &[]).unwrap();
    let days_left = |expires: Option<i64>| (expires.unwrap() - unix_seconds() + DAY / 2) / DAY;
    let old = certificates.standing();
    assert_eq!((days_left(old.expires), days_left(old.authority_expires)), (10, 20));
    assert!(!old.files_fail);

    let mut authority = rcgen::CertificateParams::new([]).unwrap();
    authority.distinguished_name.push(rcgen::DnType::CommonName, "ca");
    let key = |name| rcgen::KeyPair::from_pem(&folder.read(name)).unwrap();
    let authority = rcgen::Issuer::new(authority, key("ca.key"));
    let mut renewed = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let now = SystemTime::now();
    renewed.not_before = (now + Duration::from_secs(3)).into();
    renewed.not_after = (now + Duration::from_secs(15 * 86_400)).into();
    folder.write("node.pem", renewed.signed_by(&key("node.key"), &authority).unwrap().pem());
    let waiting = certificates.standing();
    let is_early = now.elapsed().unwrap() < Duration::from_secs(2);
    assert!(!is_early || (waiting.files_fail && waiting.expires == old.expires), "{waiting:?}");

    let began = Instant::now();
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    while certificates.standing().files_fail {
        assert!(began.elapsed() < Duration::from_secs(30), "the old certificate stays");
        looks.tick().await;
    }
    assert_eq!(days_left(certificates.standing().expires), 15);
}
