//! Master keys, from a file or from a KMS. An error is a line that names the key. The warning about
//! a key inside the data directory is in `config/encryption.rs`.

use cloud::kms::{Kms, KmsError};
use config::{MasterKeyConfig, Source};
use encryption::{KeyFile, KeyFileError, KeyList, MasterKey};
use storage::disk::{Disk, RealDisk};

/// A key's file has 65 bytes. No more than this is read of another file.
const FILE_BYTES_MAX: u64 = 1 << 10;

/// The key under which to write a key file.
pub(super) async fn obtain(config: &MasterKeyConfig) -> Result<MasterKey, String> {
    if config.source != Source::Kms {
        return off_the_edge(config, from_file).await?;
    }
    let wrapped = async {
        let kms = kms(config).await?;
        let (secret, wrapped) = kms.generate().await?;
        // Every later start needs this call, and the right to it.
        match kms.decrypt(&wrapped).await? == secret {
            true => Ok(MasterKey { secret, wrapped }),
            false => Err(KmsError::Refused("Decrypt gives another key back".to_owned())),
        }
    };
    wrapped.await.map_err(|error| of_kms(config, &error))
}

/// The outcome of trying a master key on the key file.
pub(super) enum Tried {
    Opens(MasterKey, KeyList),
    Wrong,
    /// The KMS says no, with this line. Some say so of a ciphertext of another key too.
    Refused(String),
}

pub(super) async fn open(config: &MasterKeyConfig, file: &KeyFile) -> Result<Tried, String> {
    let wrapped = file.wrapped_master_key().to_vec();
    let master = match config.source {
        Source::Plaintext => return Ok(Tried::Wrong),
        Source::Kms if wrapped.is_empty() => return Ok(Tried::Wrong),
        Source::File => off_the_edge(config, from_file).await??,
        Source::Kms => match async { kms(config).await?.decrypt(&wrapped).await }.await {
            Ok(secret) => MasterKey { secret, wrapped },
            Err(KmsError::WrongKey) => return Ok(Tried::Wrong),
            Err(error @ KmsError::Refused(_)) => return Ok(Tried::Refused(of_kms(config, &error))),
            Err(error) => return Err(of_kms(config, &error)),
        },
    };
    match file.open(&master) {
        Ok(list) => Ok(Tried::Opens(master, list)),
        Err(KeyFileError::WrongKey) => Ok(Tried::Wrong),
        Err(error @ KeyFileError::Damaged) => Err(error.to_string()),
    }
}

/// A client of a KMS reads the machine's certificate authorities.
async fn kms(config: &MasterKeyConfig) -> Result<Kms, KmsError> {
    off_the_edge(config, |config| Kms::open(config.kms())).await.map_err(KmsError::Refused)?
}

/// Runs `work` on a thread that may wait for the disk.
async fn off_the_edge<T: Send + 'static>(
    config: &MasterKeyConfig,
    work: fn(&MasterKeyConfig) -> T,
) -> Result<T, String> {
    let config = config.clone();
    let done = tokio::task::spawn_blocking(move || work(&config)).await;
    done.map_err(|_| "the node stops".to_owned())
}

fn of_kms(config: &MasterKeyConfig, error: &KmsError) -> String {
    match error {
        KmsError::Unreachable(_) => format!("the master key ({config}) is unreachable: {error}"),
        _ => format!("the master key ({config}) cannot be used: {error}"),
    }
}

/// The key in a file, as any editor saves it. No error shows the file's content.
pub(super) fn from_file(config: &MasterKeyConfig) -> Result<MasterKey, String> {
    let bytes = RealDisk.open_to_read(&config.path).and_then(|it| it.read_vec(0, FILE_BYTES_MAX));
    let bytes = bytes.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => format!("the master key ({config}) is missing"),
        _ => format!("the master key ({config}) cannot be read: {error}"),
    })?;
    let text = base::text::decode(&bytes).unwrap_or_default();
    let digits: Option<Vec<_>> = text.trim().chars().map(|digit| digit.to_digit(16)).collect();
    let digits = digits.filter(|digits| digits.len() == 64).ok_or_else(|| {
        format!("the master key ({config}) is not 64 hex digits, as `openssl rand -hex 32` prints")
    })?;
    let secret = std::array::from_fn(|at| (digits[2 * at] * 16 + digits[2 * at + 1]) as u8);
    Ok(MasterKey { secret, wrapped: Vec::new() })
}
