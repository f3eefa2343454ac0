//! The place of the scheduled backups: a folder, or a bucket of MinIO.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};

use super::{MACHINES, Machines};
use crate::journal::Stuck;

const BUCKET: &str = "soak";

/// MinIO's user and password.
const LOGIN: &str = "pontoon-soak";

/// `ctl` takes the credentials of a bucket from its environment alone.
pub(super) const CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", LOGIN), ("AWS_SECRET_ACCESS_KEY", LOGIN)];

/// The place. Dropping it kills MinIO.
pub struct Shelf {
    folder: PathBuf,
    /// MinIO's address; none for a folder.
    address: Option<String>,
    minio: Option<Child>,
}

impl Shelf {
    pub fn open(machines: &Machines, is_bucket: bool) -> Result<Self, Stuck> {
        let address = is_bucket.then(|| machines.address(MACHINES + 1));
        let mut shelf = Self { folder: machines.folder.join("shelf"), address, minio: None };
        // MinIO takes each folder of its drive for a bucket.
        fs::create_dir_all(shelf.folder.join(BUCKET))?;
        shelf.come_back()?;
        Ok(shelf)
    }

    /// The place as `ctl` takes it.
    pub fn place(&self) -> String {
        match &self.address {
            Some(address) => {
                format!("s3://{BUCKET}/backups?endpoint=http://{address}&region=us-east-1")
            }
            None => self.folder.join(BUCKET).display().to_string(),
        }
    }

    /// Kills MinIO. A folder stays.
    pub fn go_away(&mut self) {
        if let Some(mut minio) = self.minio.take() {
            // MinIO may have ended by itself.
            let _ = minio.kill();
            minio.wait().expect("the process is a child");
        }
    }

    pub fn come_back(&mut self) -> Result<(), Stuck> {
        let Some(address) = &self.address else { return Ok(()) };
        let log =
            File::options().create(true).append(true).open(self.folder.with_extension("log"))?;
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "minio", "server", "--quiet", "--address", address]);
        command.arg("--certs-dir").arg(self.folder.with_extension("certs")).arg(&self.folder);
        command.envs([("MINIO_ROOT_USER", LOGIN), ("MINIO_ROOT_PASSWORD", LOGIN)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        self.minio = Some(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }
}

impl Drop for Shelf {
    fn drop(&mut self) {
        self.go_away();
    }
}
