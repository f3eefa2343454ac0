//! `/encryption` and the metrics of encryption.

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use encryption::Method;
use node::metrics::series::Series;
use serde_json::{Value, json};

use super::{Encryption, lock};

/// A failure is a JSON string, as on the other pages.
type Answer = Result<Json<Value>, (StatusCode, Json<String>)>;

impl Encryption {
    /// `/encryption`, and the paths below it that rotate keys and rewrite files.
    pub fn routes(&self) -> Router {
        Router::new()
            .route("/encryption", get(report))
            .route("/encryption/rotate", post(rotate))
            .route("/encryption/rewrite", post(rewrite))
            .with_state(self.clone())
    }

    fn report(&self) -> Result<Value, String> {
        let counted = self.count()?;
        let keys = self.keys().ok();
        let keys = keys.as_deref();
        Ok(json!({
            "method": keys.map_or(Method::Plaintext, |keys| keys.method()).name(),
            "master_key": keys.map(|keys| keys.settings.master_key.to_string()),
            "master_key_fault": keys.and_then(|keys| keys.check_master().err()),
            "data_key": keys.and_then(|keys| Some(keys.keyring.current_id()?.to_string())),
            "data_key_age_s": keys.and_then(|keys| Some(keys.age()?.as_secs())),
            "current_key_bytes": counted.current_bytes,
            "old_key_bytes": counted.old_bytes,
            "plain_bytes": counted.plain_bytes,
            "files_to_rewrite": counted.left_files,
            "bytes_to_rewrite": counted.left_bytes,
            "region_with_import": counted.importing.map(|region| region.0),
            "is_rewriting": self.is_rewriting(),
        }))
    }

    /// The settings in force, without secrets. `None`: the settings of the start.
    pub fn settings(&self) -> Option<Value> {
        let mut settings = lock(&self.0.reloaded).clone()?;
        settings.hide_secrets();
        serde_json::to_value(settings).ok()
    }

    /// The bytes are those of the last census, and are left out where encryption is off.
    pub fn series(&self) -> Vec<Series> {
        let gauge = |name, help, value: u64| Series::gauge(name, help, [(vec![], value as f64)]);
        let is_on = self.0.keyring.as_ref().is_some_and(|keyring| keyring.current().is_some());
        let help = "Whether new files are encrypted";
        let mut all = vec![gauge("tikv_encryption_is_initialized", help, is_on.into())];
        let Some(keyring) = &self.0.keyring else { return all };
        let counted = *lock(&self.0.counted);
        let bytes = [
            ("current", counted.current_bytes),
            ("old", counted.old_bytes),
            ("none", counted.plain_bytes),
        ];
        let bytes = bytes.map(|(key, bytes)| (vec![("key", key.to_owned())], bytes as f64));
        all.extend([
            gauge("tikv_encryption_data_key_storage_total", "Data keys", keyring.count() as u64),
            gauge("tikv_encryption_file_num", "Encrypted files", counted.encrypted_files),
            Series::gauge("pontoon_encryption_bytes", "Bytes of files by their data key", bytes),
        ]);
        all
    }
}

async fn report(State(encryption): State<Encryption>) -> Answer {
    encryption.block(Encryption::report).await.map(Json).map_err(failed)
}

async fn rotate(State(encryption): State<Encryption>) -> Answer {
    if encryption.0.keyring.as_ref().is_none_or(|keyring| keyring.current().is_none()) {
        let text = "there is no data key: data-encryption-method is plaintext";
        return Err((StatusCode::CONFLICT, Json(text.to_owned())));
    }
    encryption.block(|it| it.keys()?.rotate()).await.map_err(failed)?;
    report(State(encryption)).await
}

async fn rewrite(State(encryption): State<Encryption>) -> Answer {
    if encryption.0.keyring.is_none() {
        return Err((StatusCode::CONFLICT, Json(super::IS_OFF.to_owned())));
    }
    encryption.set_rewriting(true);
    report(State(encryption)).await
}

fn failed(text: String) -> (StatusCode, Json<String>) {
    (StatusCode::INTERNAL_SERVER_ERROR, Json(text))
}
