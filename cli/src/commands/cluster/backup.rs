//! `bessemer cluster backup` and `restore`.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bessemer_api::MemberId;
use bessemer_api::backup::{self, Header, RestoreError, Restored, SoleMember};
use bessemer_client::Client;
use bessemer_domain::State;
use bessemer_host::backup_writer::BackupWriter;
use bessemer_proto::v1::BackupRequest;
use bessemer_runtime::chain;
use clap::Args;
use serde_json::json;
use tokio::task::spawn_blocking;
use tonic::Streaming;

use super::backup_series::Series;
use crate::commands::event::chain::instant;
use crate::failure::Failure;
use crate::output::{fields, file, print, quantity};
use crate::session::Session;

/// `bessemer cluster backup`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Output file; an existing backup is replaced atomically. With --keep, a directory
    file: PathBuf,
    /// Compress the backup
    #[arg(
        long,
        value_name = "BOOL",
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "true",
        default_missing_value = "true",
        hide_possible_values = true
    )]
    compress: bool,
    /// Write scheduled-TIME.backup into the directory, and keep the newest N such files. On a full
    /// disk, older ones make room; the newest never does
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
}

/// `bessemer cluster restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Backup file to restore
    file: PathBuf,
    /// The API service's `data_dir`; must be new or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The API service's `member_id`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    member_id: u64,
    /// Its listener, as other hosts will reach it
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
}

/// The current time, for file names that sort by it.
pub(crate) fn timestamp() -> String {
    let now = time::OffsetDateTime::now_utc();
    let (hour, minute, second) = now.to_hms();
    format!("{}T{hour:02}{minute:02}{second:02}Z", now.date())
}

/// The names of the keys that open the secrets in a state.
pub(crate) fn keys_needed(state: &State) -> Vec<String> {
    let text = serde_json::to_string(state).expect("the state is stored as JSON");
    bessemer_secrets::keys_needed(&text).into_iter().map(str::to_owned).collect()
}

impl Backup {
    /// Writes and verifies a compressed backup.
    pub(super) async fn save_to(client: &Client, file: &Path) -> Result<Header, Failure> {
        Self { file: file.to_owned(), compress: true, keep: None }.save(client, file, None).await
    }

    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let series = self.keep.map(|keep| Series::new(&self.file, keep.into())).transpose()?;
        let file = series.as_ref().map_or_else(|| self.file.clone(), Series::next_file);
        let header = self.save(&session.client, &file, series.as_ref()).await?;
        series.iter().try_for_each(|it| it.prune(&file))?;
        let size_bytes = std::fs::metadata(&file)
            .map_err(|error| Failure::failed(format!("cannot read {}: {error}", file.display())))?
            .len();
        show(session, &file, &header, size_bytes)
    }

    /// Writes a backup to a temporary file, verifies it, and puts it at `path`.
    async fn save(
        &self,
        client: &Client,
        path: &Path,
        series: Option<&Series>,
    ) -> Result<Header, Failure> {
        let not_written = file::not_written(path);
        let (out, checking) = loop {
            let out = file::create(path)?;
            let slices = client.backup(BackupRequest {}).await?;
            let (has_grown, grown) = sync_channel(1);
            let growing =
                Growing { file: out.try_clone().map_err(&not_written)?, offset: 0, grown };
            let name = path.to_owned();
            let checking = spawn_blocking(move || backup::verify_from(&name, growing));
            let Err(error) = receive(slices, &out, self.compress, has_grown).await? else {
                break (out, checking);
            };
            // The file's space is free only once the check has closed it.
            checking.await.ok();
            drop(out);
            let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            if !is_full || !series.map_or(Ok(false), Series::make_room)? {
                return Err(not_written(error));
            }
        };
        let header = checking
            .await
            .map_err(|error| Failure::failed(error.to_string()))?
            .map_err(|damaged| Failure::failed(format!("the backup is damaged: {damaged}")))?;
        out.commit().map_err(not_written)?;
        Ok(header)
    }
}

/// Reads a file while it is written. It ends once the sender of `grown` is dropped.
struct Growing {
    file: File,
    /// The writer shares the position of `file`.
    offset: u64,
    grown: Receiver<()>,
}

impl Read for Growing {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = loop {
            match self.file.read_at(buffer, self.offset)? {
                0 if self.grown.recv().is_ok() => {}
                0 => break self.file.read_at(buffer, self.offset)?,
                count => break count,
            }
        };
        self.offset += count as u64;
        Ok(count)
    }
}

/// The inner error is the file's.
async fn receive(
    mut slices: Streaming<bessemer_proto::v1::BackupResponse>,
    out: &File,
    compresses: bool,
    has_grown: SyncSender<()>,
) -> Result<io::Result<()>, Failure> {
    let mut writer = BackupWriter::new(out, compresses);
    loop {
        let slice = slices.message().await.map_err(|status| {
            Failure::failed(format!("the API service interrupted the backup: {}", status.message()))
                .hint("run the command again; another API service can be asked with --api")
        })?;
        let Some(slice) = slice else { break };
        if let Err(error) = writer.write(&slice.slice) {
            return Ok(Err(error));
        }
        // One unread notice is enough, and a check that has failed needs none.
        has_grown.try_send(()).ok();
    }
    Ok(writer.finish().and_then(|()| out.sync_all()))
}

fn show(session: &Session, file: &Path, header: &Header, size_bytes: u64) -> Result<(), Failure> {
    if session.format.is_data() {
        return session.format.data(&json!({
            "file": file,
            "size_bytes": size_bytes,
            "backup": header,
        }));
    }
    print(&fields(&[
        ("Backup", file.display().to_string()),
        ("Size", quantity::bytes(size_bytes)),
        ("Site", header.cluster_id.to_string()),
        ("Revision", header.revision.to_string()),
        ("First event", header.after.unwrap_or_default().revision.next().to_string()),
        ("Hash", header.hash.to_string()),
        ("Newest command", at(header)),
        ("Made by", format!("API service {}", header.member_id)),
        ("Checked", "every event, the hash chain, the state, the digest".to_owned()),
    ]))
}

pub(crate) fn at(header: &Header) -> String {
    quantity::instant(Some(&instant(header.at.as_micros())))
}

impl Restore {
    /// Runs offline, without contacting a member.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let Self { file, data_dir, member_id, address } = self;
        let actor = session.actor.clone();
        let dir = data_dir.clone();
        let restored = spawn_blocking(move || {
            let member = SoleMember { id: MemberId(member_id), address: &address };
            backup::restore(&file, &dir, member, &actor, Vec::new())
        })
        .await
        .map_err(|error| Failure::failed(error.to_string()))?
        .map_err(|error| refusal(&error))?;
        let keys = keys_needed(&restored.state);
        if session.format.is_data() {
            return session.format.data(&json!({
                "data_dir": data_dir,
                "backup": restored.backup,
                "restoration": restored.restoration,
                "revision": restored.revision,
                "sealing_keys": keys,
            }));
        }
        print(&told(&restored, &data_dir, member_id))?;
        if keys.is_empty() {
            return Ok(());
        }
        print(&format!(
            "\nIts passwords need these keys in secret_keys_file: {}\n",
            keys.join(", ")
        ))
    }
}

/// Maps invalid input to a refusal, and runtime errors to a failure.
pub(crate) fn refusal(error: &RestoreError) -> Failure {
    match error {
        RestoreError::Damaged(_) | RestoreError::NotEmpty { .. } | RestoreError::Address(_) => {
            Failure::refused(chain(error))
        }
        RestoreError::Io { .. } | RestoreError::Store(_) | RestoreError::Open(_) => {
            Failure::failed(chain(error))
        }
    }
}

pub(super) fn told(restored: &Restored, data_dir: &Path, member_id: u64) -> String {
    let (backup, dir) = (&restored.backup, data_dir.display());
    let (cluster, revision, at) = (backup.cluster_id, backup.revision, at(backup));
    format!(
        "\
Restored site {cluster} up to revision {revision} into {dir}.

Lost: every event after revision {revision}, that is whatever was acknowledged after {at}, and the
outcomes of those commands: a retried command is applied again. What machines have done since is not known.

Next:
  1. Make sure that no API service or conductor of the old site is running.
  2. Start API service {member_id} on {dir}; it leads alone.
  3. Start the other API services with empty directories; for each, `bessemer cluster add ID ADDRESS`, then
     `bessemer cluster promote ID --wait`.
  4. Delete the events' stream in NATS, if there is one, and start the conductors; they register again.
  5. Every node is held: no operation from the backup acts on a machine. Review
     `bessemer cluster holds`, then run `bessemer cluster release`.
"
    )
}
