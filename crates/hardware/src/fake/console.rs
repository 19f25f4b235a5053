//! The serial console of a simulated machine. It shows the boot messages, and discards input.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::time::Duration;

use tokio::io::{AsyncWriteExt, DuplexStream, copy, sink, split};

use super::{Machine, io};
use crate::{HardwareError, SerialConsole};

/// Poll interval for new output.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum size of one read.
const SHOWN_BYTES_MAX: u64 = 4096;

impl Machine {
    /// Opens the console at the current end of the log.
    pub(super) fn open_console(&self) -> Result<SerialConsole, HardwareError> {
        self.assemble()?;
        let path = self.directory.join("console.log");
        let mut options = File::options();
        let log = options.read(true).append(true).create(true).open(&path);
        let mut log = log.map_err(io("open", &path))?;
        log.seek(SeekFrom::End(0)).map_err(io("read", &path))?;
        Ok(SerialConsole::carried_by(|line| async move {
            show(log, line).await.map_err(io("read", &path))
        }))
    }
}

/// Follows the log until the client disconnects.
async fn show(mut log: File, line: DuplexStream) -> std::io::Result<()> {
    let (mut typed, mut printed) = split(line);
    let mut nowhere = sink();
    let show = async {
        loop {
            let mut said = Vec::new();
            log.by_ref().take(SHOWN_BYTES_MAX).read_to_end(&mut said)?;
            // Terminals need CRLF.
            let said = String::from_utf8_lossy(&said).replace('\n', "\r\n");
            if printed.write_all(said.as_bytes()).await.is_err() {
                return Ok::<_, std::io::Error>(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        _ = copy(&mut typed, &mut nowhere) => Ok(()),
        shown = show => shown,
    }
}
