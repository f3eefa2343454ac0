//! The errors of the TLS library in plain words, with the remedy.

use tokio_rustls::rustls;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription as Alert, CertificateError as Invalid};

use crate::kinds::{KEYS, SIGNATURES};

/// Describes why a server ended TLS with `alert`, for the user of the client. The alert's name
/// stays in the text, because other programs print only that name.
pub(crate) fn explain_refusal(alert: Alert) -> String {
    let why = match alert {
        Alert::CertificateRequired => "requires a client certificate: give --cert and --key",
        Alert::CertificateExpired => "refuses the client certificate as expired or not yet valid",
        Alert::AccessDenied => {
            "refuses the name in the client certificate: see its cert-allowed-cn and \
             cert-allowed-san"
        }
        // A signature fails to verify if another authority has the same name.
        Alert::UnknownCA | Alert::DecryptError => {
            "refuses the client certificate as signed by another authority"
        }
        Alert::UnsupportedCertificate => "refuses the client certificate as not made for clients",
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::CertificateRevoked => {
            "refuses the client certificate; the server's log has the reason"
        }
        _ => "refuses TLS",
    };
    format!("the server {why} ({alert:?})")
}

/// Describes a certificate error in human-readable form.
pub(crate) fn explain(error: &rustls::Error) -> String {
    let ago = |later: &UnixTime, earlier: &UnixTime| {
        let seconds = later.as_secs().saturating_sub(earlier.as_secs());
        match seconds / 86_400 {
            0 => format!("{seconds} s"),
            days => format!("{days} days"),
        }
    };
    let rustls::Error::InvalidCertificate(invalid) = error else { return error.to_string() };
    match invalid {
        Invalid::ExpiredContext { time, not_after } => {
            format!("the certificate has expired {} ago", ago(time, not_after))
        }
        Invalid::NotValidYetContext { time, not_before } => {
            format!("the certificate is not valid for another {}", ago(not_before, time))
        }
        Invalid::Expired => "the certificate has expired".to_owned(),
        Invalid::NotValidYet => "the certificate is not valid yet".to_owned(),
        // An authority that was made anew mostly has the name of the one before.
        Invalid::UnknownIssuer | Invalid::BadSignature => {
            "the certificate is signed by another authority".to_owned()
        }
        Invalid::InvalidPurposeContext { required, .. } => {
            let remedy = "sign it with extendedKeyUsage = serverAuth, clientAuth";
            format!("the certificate is not made for {required}, and nodes do both: {remedy}")
        }
        Invalid::BadEncoding => "the certificate is damaged: copy the file again".to_owned(),
        Invalid::UnsupportedSignatureAlgorithmContext { .. }
        | Invalid::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => unsupported(),
        // rustls has no variants for the other errors of its verifier.
        Invalid::Other(other) => other.0.downcast_ref().map_or_else(|| other.to_string(), of_path),
        other => other.to_string(),
    }
}

fn of_path(error: &webpki::Error) -> String {
    use webpki::Error;
    let why = match error {
        Error::CaUsedAsEndEntity => {
            "the certificate is an authority's (CA:TRUE): let the authority sign another \
             certificate for the node or client, and put that first in the file"
        }
        Error::EndEntityUsedAsCa => "the signer of the certificate is no authority (CA:FALSE)",
        Error::UnsupportedCertVersion => {
            "the certificate is of X.509 version 1, which only a client may have: sign it with a \
             subjectAltName (openssl x509 -req -extfile FILE)"
        }
        Error::UnsupportedCriticalExtension => {
            "the certificate has a critical extension that is not supported: sign it without"
        }
        Error::NameConstraintViolation => "the authority may not sign the certificate's names",
        Error::PathLenConstraintViolated => "the authority allows fewer intermediate authorities",
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => return unsupported(),
        other => return format!("the certificate is not valid ({other})"),
    };
    why.to_owned()
}

fn unsupported() -> String {
    format!(
        "the certificate is signed in a way that is not supported: sign it with {SIGNATURES}, by \
         an authority whose key is {KEYS}"
    )
}
