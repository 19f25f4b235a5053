//! The step `clear_tpm` (TPM 2.0 Library, part 3: `TPM2_Clear`, `TPM2_ReadClock`).
//!
//! There is no fallback to the firmware's physical presence interface, which would stop the next
//! boot at a prompt.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use bessemer_domain::agent::OfferedStep;
use bessemer_domain::model::JsonMap;
use bessemer_domain::plan::cleaning::CLEAR_TPM;
use bessemer_proto::v1::EraseDevicesTask;

use crate::machine::Machine;
use crate::task::{TaskError, blocking};

const DEVICE: &str = "/dev/tpmrm0";

/// With the lockout hierarchy, and a password session with the empty password.
const CLEAR: &[u8] = b"\x80\x02\0\0\0\x1b\0\0\x01\x26\x40\0\0\x0a\0\0\0\x09\x40\0\0\x09\0\0\0\0\0";
const READ_CLOCK: &[u8] = b"\x80\x01\0\0\0\x0a\0\0\x01\x81";

/// The place of `resetCount` in the response. Each boot raises it, and only clearing lowers it.
const RESET_COUNT: std::ops::Range<usize> = 26..30;

#[derive(Debug, thiserror::Error)]
enum TpmError {
    #[error("the machine has no TPM 2.0, or its firmware hides it")]
    Missing,
    #[error("its lockout password is set, or it is locked out; clear it in the firmware")]
    Lockout,
    #[error("clearing is disabled; clear it in the firmware")]
    Disabled,
    #[error("it responded with code {0:#x}")]
    Refused(u32),
    #[error("it accepted the command, but its reset counter is not zero")]
    NotCleared,
    #[error("{DEVICE}: {0}")]
    Io(#[from] io::Error),
}

pub(crate) fn offered() -> OfferedStep {
    OfferedStep {
        name: CLEAR_TPM.to_owned(),
        description: "Destroys the keys and data that the last user kept in the TPM".to_owned(),
        repeatable: true,
        ..OfferedStep::default()
    }
}

pub(crate) async fn run(machine: &Machine) -> Result<JsonMap, TaskError> {
    let has_tpm = has_tpm(machine);
    blocking(move || {
        let cleared = if has_tpm { clear() } else { Err(TpmError::Missing) };
        cleared.map_err(|error| TaskError::StepFailed {
            message: format!("cannot clear the TPM: {error}"),
        })
    })
    .await?;
    Ok(JsonMap::from_iter([("cleared".to_owned(), true.into())]))
}

/// Clears the TPM if the task asks for that, and describes the result. A failure does not fail the
/// erasure: many firmwares forbid clearing.
pub(crate) fn after_erasure(machine: &Machine, task: &EraseDevicesTask) -> Option<String> {
    (task.clears_tpm && has_tpm(machine)).then(|| clear_unless_needed(task, clear))
}

fn clear_unless_needed(task: &EraseDevicesTask, clear: fn() -> Result<(), TpmError>) -> String {
    if task
        .disk_policy
        .as_ref()
        .is_some_and(|it| !it.skip.is_empty() || !it.skip_volumes.is_empty())
    {
        return "the TPM is kept, because it may have the key of a disk that is kept".to_owned();
    }
    clear()
        .map_or_else(|it| format!("the TPM is not cleared: {it}"), |()| "the TPM is cleared".into())
}

/// The TPM that a simulated machine sees is its host's.
fn has_tpm(machine: &Machine) -> bool {
    !machine.is_simulated() && Path::new(DEVICE).exists()
}

fn clear() -> Result<(), TpmError> {
    let mut device = File::options().read(true).write(true).open(DEVICE)?;
    send(&mut device, CLEAR)?;
    if send(&mut device, READ_CLOCK)?.get(RESET_COUNT) == Some(&[0; 4]) {
        Ok(())
    } else {
        Err(TpmError::NotCleared)
    }
}

fn send(device: &mut File, command: &[u8]) -> Result<Vec<u8>, TpmError> {
    device.write_all(command)?;
    let mut response = vec![0; 4096];
    let length = device.read(&mut response)?;
    response.truncate(length);
    let code = response
        .get(6..)
        .and_then(<[_]>::first_chunk)
        .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    match u32::from_be_bytes(*code) {
        0 => Ok(response),
        // `TPM_RC_AUTH_FAIL`, `TPM_RC_BAD_AUTH` and `TPM_RC_LOCKOUT`.
        0x98e | 0x9a2 | 0x921 => Err(TpmError::Lockout),
        0x120 => Err(TpmError::Disabled),
        code => Err(TpmError::Refused(code)),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::DiskPolicy;

    use super::*;

    #[test]
    fn erasure_clears_the_tpm_unless_a_disk_is_protected() {
        let mut task = EraseDevicesTask::default();
        assert_eq!(clear_unless_needed(&task, || Ok(())), "the TPM is cleared");
        assert!(clear_unless_needed(&task, || Err(TpmError::Disabled)).contains("is not cleared"));
        task.disk_policy =
            Some(DiskPolicy { skip_volumes: vec!["data".into()], ..Default::default() });
        assert!(clear_unless_needed(&task, || panic!("it was cleared")).contains("is kept"));
    }
}
