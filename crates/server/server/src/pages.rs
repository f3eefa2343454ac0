//! Information about the process, for the pages of crate `web`.

use std::path::{Path, PathBuf};

use config::data_files::HISTORY;
use config::machine::resident;
use config::{ByteSize, Config, Cores, MemoryLimit};
use membership::LocalMembers;
use resources::disk_space::DiskMonitor;
use serde_json::{Value, json};
use txn::ApiVersion;
use web::Process;

use crate::settings::LiveSettings;

pub(crate) fn process(
    members: &LocalMembers,
    config: &Config,
    cores: Cores,
    settings: &LiveSettings,
    disk: DiskMonitor,
) -> Process {
    let (for_stores, remote) = (members.clone(), members.remote().clone());
    let encryption = settings.encryption().clone();
    Process {
        dialer: members.dialer().clone(),
        advertise: members.advertise().to_owned(),
        config: effective(config, cores, members.advertise()),
        settings: Box::new(settings.clone()),
        memory_limit: match config.memory_limit {
            MemoryLimit::Size(ByteSize(bytes)) => bytes,
            // The system does not say of what.
            MemoryLimit::Percent(_) => 0,
        },
        resident,
        known_stores: Box::new(move || for_stores.stores()),
        known_addresses: Box::new(move || remote.known_addresses()),
        disk_space: Box::new(move || disk.space()),
        log: diagnostics::log::text,
        series: Box::new(move || encryption.series()),
        history_folder: config.data_dir.join(HISTORY),
    }
}

/// The configuration with what was decided where it leaves things open.
///
/// Two keys are spelled as TiKV spells them, because test suites of clients read them to learn what
/// they talk to: `storage.api-version` is the number 1 or 2, `storage.enable-ttl` says whether
/// version 1 keeps expiry times. BR reads the sizes of regions, `import.num-threads` and
/// `log-backup.enable`: it waits a minute for a size that is missing, and ends without threads.
fn effective(config: &Config, cores: Cores, advertise: &str) -> Value {
    let version = config.storage.api_version.version();
    // A path may be any bytes, JSON is text.
    let text = |path: &Path| PathBuf::from(path.to_string_lossy().into_owned());
    let mut config = Config { advertise: Some(advertise.to_owned()), ..config.clone() };
    for path in config.paths() {
        *path = text(path);
    }
    config.security.encryption.hide_secrets();
    let split = config.split();
    config.coprocessor.region_max_size = Some(ByteSize(split.max_bytes));
    config.coprocessor.region_split_size = Some(ByteSize(split.piece_bytes));
    config.coprocessor.region_max_keys = Some(split.max_keys);
    config.coprocessor.region_split_keys = Some(split.piece_keys);
    let mut shown = serde_json::to_value(config).expect("text and numbers only");
    shown["storage"]["api-version"] = json!(if version == ApiVersion::V2 { 2 } else { 1 });
    shown["storage"]["enable-ttl"] = json!(version.has_ttl());
    shown["cores"] = json!(cores.count());
    shown["import"] = json!({ "num-threads": backup_api::import::DOWNLOADS_MAX });
    shown["log-backup"] = json!({ "enable": true, "max-flush-interval": "5s" });
    shown
}
