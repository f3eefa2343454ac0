//! Errors of `object_store` in one line, and whether another try may help.

use std::error::Error;

use external::StorageError;
use object_store::client::{HttpError, HttpErrorKind};

/// `object_store` keeps the type of a server's refusal private. Its text begins so, and goes on
/// with the status and the body.
const REFUSAL: &str = "Server returned non-2xx status code: ";

/// The same for an error in the body of a 200, with which S3 may end an upload in parts.
const LATE_REFUSAL: &str = "Server returned error response: ";

/// S3 sends these passing failures as 400 and 409.
const PASSING_CODES: [&str; 3] = ["RequestTimeout", "ConditionalRequestConflict", "IncompleteBody"];

/// Codes of a 404 that is about the bucket, not about the object.
const NO_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];

/// Codes for an object that a lifecycle rule has moved to a class that must be thawed.
const ARCHIVED: [&str; 2] = ["InvalidObjectState", "BlobArchived"];

/// Codes of a 5xx that waiting does not mend.
const FULL: [&str; 2] = ["XMinioStorageFull", "QuotaExceeded"];

/// Paths of the metadata services of AWS, Google and Azure, and the variable that spares the call.
const METADATA: [(&str, &str); 4] = [
    ("/latest/api/token", "AWS_ACCESS_KEY_ID"),
    ("/latest/meta-data/iam/", "AWS_ACCESS_KEY_ID"),
    ("/computeMetadata/v1/", "GOOGLE_APPLICATION_CREDENTIALS"),
    ("/metadata/identity/oauth2/", "AZURE_STORAGE_ACCOUNT_KEY"),
];

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &dyn Error), |cause| (*cause).source())
}

/// The status and the body of the server's refusal.
fn refusal(error: &object_store::Error) -> Option<(u16, String)> {
    causes(error).map(ToString::to_string).find_map(|text| {
        if let Some(body) = text.strip_prefix(LATE_REFUSAL) {
            return Some((500, body.to_owned()));
        }
        let (status, body) = text.strip_prefix(REFUSAL)?.split_at_checked(3)?;
        Some((status.parse().ok()?, body.to_owned()))
    })
}

pub(super) fn status_of(error: &object_store::Error) -> Option<u16> {
    refusal(error).map(|(status, _)| status)
}

fn http_error(error: &object_store::Error) -> Option<&HttpError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// Whether the connection was made, and ended before the answer.
pub(super) fn is_broken_off(error: &object_store::Error) -> bool {
    let is_later = |kind| !matches!(kind, HttpErrorKind::Connect | HttpErrorKind::Timeout);
    http_error(error).is_some_and(|error| is_later(error.kind()))
}

/// The words for a call that got no credentials from the machine, unless the service was busy.
pub(super) fn lack_of_role(error: &object_store::Error) -> Option<String> {
    let text = error.to_string();
    let (_, variable) = METADATA.iter().find(|(path, _)| text.contains(path))?;
    // BR looks for the first words.
    (!matches!(status_of(error), Some(429 | 500..))).then(|| {
        format!(
            "credential info not found: {variable} is not set, and the machine's metadata service \
             hands out no role; profiles are not read"
        )
    })
}

pub(super) fn explain(error: &object_store::Error, server: &str) -> StorageError {
    if let Some((status, body)) = refusal(error) {
        return of_refusal(status, &body, server);
    }
    let root = causes(error).last().map(ToString::to_string).unwrap_or_default();
    let root = one_line(&net::secret::hide(&root));
    // Waiting mends neither a certificate nor a server that speaks another protocol.
    let is_lasting = ["certificate", "invalid HTTP", "invalid URL", "scheme"]
        .iter()
        .any(|words| root.contains(words));
    match http_error(error).map(HttpError::kind) {
        Some(_) if root.contains("corrupt message") => StorageError::Refused(format!(
            "cannot talk to {server}: it speaks no TLS, so the endpoint needs http://"
        )),
        Some(_) if root.contains("CaUsedAsEndEntity") => StorageError::Refused(format!(
            "cannot talk to {server}: its certificate is an authority's (CA:TRUE): give the server \
             a certificate with CA:FALSE (openssl req -addext basicConstraints=CA:FALSE)"
        )),
        Some(_) if is_lasting => StorageError::Refused(format!("cannot talk to {server}: {root}")),
        Some(HttpErrorKind::Connect) => {
            StorageError::Passing(format!("cannot reach {server}: {root}"))
        }
        Some(_) => StorageError::Passing(format!("{server} gave no answer: {root}")),
        None => {
            StorageError::Refused(format!("{server} does not answer as an object store: {root}"))
        }
    }
}

fn of_refusal(status: u16, body: &str, server: &str) -> StorageError {
    let code = element(body, "Code").unwrap_or_default();
    let text = match element(body, "Message") {
        _ if code.is_empty() => format!("{server} answers with status {status}"),
        Some(message) => one_line(&format!("{code}: {message}")),
        None => one_line(code),
    };
    match status {
        _ if PASSING_CODES.contains(&code) => StorageError::Passing(text),
        _ if ARCHIVED.contains(&code) => {
            StorageError::Refused(format!("{} ({code})", external::ARCHIVED))
        }
        _ if NO_BUCKET.contains(&code) || FULL.contains(&code) => StorageError::Refused(text),
        404 if code.is_empty() => StorageError::Refused(text),
        404 if code == "NoSuchUpload" => StorageError::Passing(text),
        404 => StorageError::Missing,
        304 | 412 => StorageError::Exists,
        409 if code == "BlobAlreadyExists" => StorageError::Exists,
        501 | 507 => StorageError::Refused(text),
        408 | 429 | 500.. => StorageError::Passing(text),
        _ => StorageError::Refused(text),
    }
}

/// The content of the first XML element with this name.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0)
}

/// A server's text, short and without control characters.
pub(crate) fn one_line(text: &str) -> String {
    text.chars().take(300).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(status: u16, code: &str) -> StorageError {
        of_refusal(status, &format!("<Error><Code>{code}</Code></Error>"), "server")
    }

    #[test]
    fn failures_that_pass_are_told_from_refusals() {
        for (status, code) in [(503, "SlowDown"), (400, "RequestTimeout"), (408, "x"), (429, "x")] {
            assert_eq!(of(status, code), StorageError::Passing(code.to_owned()));
        }
        for (status, code) in [(403, "AccessDenied"), (404, "NoSuchBucket"), (507, "Full")] {
            assert_eq!(of(status, code), StorageError::Refused(code.to_owned()));
        }
        assert_eq!(of(404, "NoSuchKey"), StorageError::Missing);
        assert_eq!(of(412, "PreconditionFailed"), StorageError::Exists);
    }
}
