//! NVMe secure erase, which also covers spare blocks (NVM Express Base Specification, Sanitize and
//! Format NVM).
#![expect(unsafe_code, reason = "the kernel's pass-through for admin commands has no safe wrapper")]

use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use rustix::ioctl::{Ioctl, IoctlOutput, Opcode, ioctl, opcode};

/// The size of the Identify data.
const IDENTITY_BYTES: usize = 4096;

const IDENTIFY: u8 = 0x06;
const GET_LOG_PAGE: u8 = 0x02;
const ATTACHMENT: u8 = 0x15;
const FORMAT: u8 = 0x80;
const SANITIZE: u8 = 0x84;

/// Controller fields: CMIC (bit 1: there may be other controllers) and SANICAP.
const SHARING_AT: usize = 76;
const SANITIZE_CAPABILITIES_AT: usize = 328;

/// Bits of SANICAP with their actions, in order of preference.
const SANITIZE_ACTIONS: [(u8, u32, &str); 2] =
    [(1, 4, "nvme sanitize: crypto erase"), (2, 2, "nvme sanitize: block erase")];

/// The action that leaves the failure mode, and the flag that permits it.
const EXIT_FAILURE_MODE: u32 = 1;
const ALLOW_EXIT: u32 = 1 << 3;

/// The one technique that need not reach caches and spare blocks.
pub(crate) const FORMAT_USER_DATA: &str = "nvme format: user data";

/// Lists that Identify returns: of namespaces, and of the controllers that have a namespace.
const ACTIVE: u32 = 0x02;
const ALLOCATED: u32 = 0x10;
const CONTROLLERS: u32 = 0x12;

/// The offset of CNTLID in a controller's data.
const CONTROLLER_ID_AT: usize = 78;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Controller fields: OACS (bit 1: supports Format NVM) and FNA (bit 2: supports crypto erase).
const OPTIONAL_COMMANDS_AT: usize = 256;
const FORMAT_ATTRIBUTES_AT: usize = 524;

/// Namespace fields: FLBAS (LBA format) and DPS (data protection).
const FORMAT_AT: usize = 26;
const PROTECTION_AT: usize = 29;

/// The command timeout. A block erase of a large drive takes minutes.
const LIMIT_MILLISECONDS: u32 = 4 * 60 * 60 * 1000;

/// `struct nvme_admin_cmd` of `linux/nvme_ioctl.h`.
#[repr(C)]
#[derive(Debug, Default)]
struct Command {
    opcode: u8,
    flags: u8,
    reserved: u16,
    namespace: u32,
    cdw2: u32,
    cdw3: u32,
    metadata: u64,
    address: u64,
    metadata_bytes: u32,
    data_bytes: u32,
    cdw10: u32,
    cdw11: u32,
    cdw12: u32,
    cdw13: u32,
    cdw14: u32,
    cdw15: u32,
    timeout_milliseconds: u32,
    result: u32,
}

/// `NVME_IOCTL_ID`: which namespace a device is.
const NAMESPACE: Opcode = opcode::none(b'N', 0x40);
/// `NVME_IOCTL_ADMIN_CMD`.
const ADMIN: Opcode = opcode::read_write::<Command>(b'N', 0x41);

/// An ioctl and its optional argument. An admin command returns 0 on success.
struct NvmeIoctl<'a>(Opcode, Option<&'a mut Command>);

// SAFETY: of the two requests, `NAMESPACE` takes no argument, and `ADMIN` a pointer to a `Command`, which is changed and not
// kept.
unsafe impl Ioctl for NvmeIoctl<'_> {
    type Output = IoctlOutput;

    const IS_MUTATING: bool = true;

    fn opcode(&self) -> Opcode {
        self.0
    }

    fn as_ptr(&mut self) -> *mut c_void {
        self.1
            .as_deref_mut()
            .map_or(std::ptr::null_mut(), |command| std::ptr::from_mut(command).cast())
    }

    unsafe fn output_from_ptr(
        answer: IoctlOutput,
        _: *mut c_void,
    ) -> rustix::io::Result<Self::Output> {
        Ok(answer)
    }
}

/// A drive's admin queue.
pub(crate) trait Admin {
    /// The device's namespace id.
    fn namespace(&self) -> io::Result<u32>;
    /// Sends a command. `data` is the response buffer, and may be empty.
    fn send(&self, opcode: u8, namespace: u32, cdw10: u32, data: &mut [u8]) -> io::Result<()>;
}

impl Admin for File {
    fn namespace(&self) -> io::Result<u32> {
        // SAFETY: `NAMESPACE` takes no argument.
        u32::try_from(unsafe { ioctl(self, NvmeIoctl(NAMESPACE, None)) }?).map_err(io::Error::other)
    }

    fn send(&self, opcode: u8, namespace: u32, cdw10: u32, data: &mut [u8]) -> io::Result<()> {
        let address =
            if data.is_empty() { 0 } else { data.as_mut_ptr().expose_provenance() as u64 };
        let timeout_milliseconds = if opcode == FORMAT { LIMIT_MILLISECONDS } else { 0 };
        let mut command = Command {
            opcode,
            namespace,
            address,
            data_bytes: data.len() as u32,
            cdw10,
            timeout_milliseconds,
            ..Command::default()
        };
        // SAFETY: the command's address, where it has one, is that of a buffer of its length that outlives the call.
        match unsafe { ioctl(self, NvmeIoctl(ADMIN, Some(&mut command))) }? {
            0 => Ok(()),
            status => Err(io::Error::other(format!(
                "the drive answered command {opcode:#x} with {status:#x}"
            ))),
        }
    }
}

/// Erases only this namespace, and returns the method used. After an error it may be partly erased.
pub(crate) fn erase(device: &impl Admin) -> io::Result<&'static str> {
    let (namespace, controller) = (device.namespace()?, identify(device, 0, 1)?);
    // Sanitize, and on some drives Format, also reach namespaces that this controller does not see.
    let has_one_namespace = if manages_namespaces(&controller) {
        namespaces(device, ALLOCATED)?.len() == 1
    } else {
        controller[SHARING_AT] & 1 << 1 == 0
            && namespaces(device, ACTIVE).is_ok_and(|it| it.len() == 1)
    };
    let offered = SANITIZE_ACTIONS
        .iter()
        .find(|(bit, ..)| has_one_namespace && controller[SANITIZE_CAPABILITIES_AT] & bit != 0);
    if let Some((_, action, method)) = offered
        && device.send(SANITIZE, 0, action | ALLOW_EXIT, &mut []).is_ok()
        && finish_sanitize(device)?
    {
        return Ok(method);
    }
    let formats_all_namespaces = controller[FORMAT_ATTRIBUTES_AT] & 0b11 != 0;
    if controller[OPTIONAL_COMMANDS_AT] & 1 << 1 == 0
        || (formats_all_namespaces && !has_one_namespace)
    {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "the drive cannot format this namespace alone",
        ));
    }
    let has_key = controller[FORMAT_ATTRIBUTES_AT] & 1 << 2 != 0;
    let (secure_erase, method) =
        if has_key { (2, "nvme format: key") } else { (1, FORMAT_USER_DATA) };
    device.send(
        FORMAT,
        namespace,
        format_of(&identify(device, namespace, 0)?, secure_erase),
        &mut [],
    )?;
    Ok(method)
}

/// Waits for a sanitize operation, which goes on even across a power loss. Returns whether the last one succeeded.
pub(crate) fn finish_sanitize(device: &impl Admin) -> io::Result<bool> {
    if identify(device, 0, 1)?[SANITIZE_CAPABILITIES_AT] == 0 {
        return Ok(false);
    }
    let started = Instant::now();
    while started.elapsed().as_millis() < LIMIT_MILLISECONDS.into() {
        // The Sanitize Status page, with its length in words less one.
        let mut page = [0; 512];
        device.send(GET_LOG_PAGE, u32::MAX, 0x81 | 127 << 16, &mut page)?;
        match page[2] & 0b111 {
            #[expect(clippy::disallowed_methods, reason = "polls a drive from a blocking thread")]
            2 => std::thread::sleep(POLL_INTERVAL),
            3 => return device.send(SANITIZE, 0, EXIT_FAILURE_MODE, &mut []).map(|()| false),
            status => return Ok(status != 0),
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "the drive is still sanitizing itself"))
}

/// CDW10 that keeps the namespace's format and protection, and asks for this kind of secure erase.
fn format_of(identity: &[u8; IDENTITY_BYTES], secure_erase: u32) -> u32 {
    let (format, protection) = (u32::from(identity[FORMAT_AT]), u32::from(identity[PROTECTION_AT]));
    // The format's low bits and the place of the metadata are where CDW10 has them, its high bits go to 12 and 13; protection
    // goes to bits 5 to 8.
    (format & 0x1f) | (protection & 0xf) << 5 | secure_erase << 9 | (format >> 5 & 0x3) << 12
}

/// The data of a namespace (`kind` 0) or of the controller (1), or the list of active namespaces (2).
fn identify(device: &impl Admin, namespace: u32, kind: u32) -> io::Result<[u8; IDENTITY_BYTES]> {
    let mut identity = [0; IDENTITY_BYTES];
    device.send(IDENTIFY, namespace, kind, &mut identity)?;
    Ok(identity)
}

fn manages_namespaces(controller: &[u8; IDENTITY_BYTES]) -> bool {
    controller[OPTIONAL_COMMANDS_AT] & 1 << 3 != 0
}

fn namespaces(device: &impl Admin, list: u32) -> io::Result<Vec<u32>> {
    let page = identify(device, 0, list)?;
    Ok(page
        .as_chunks()
        .0
        .iter()
        .map(|id| u32::from_le_bytes(*id))
        .take_while(|id| *id != 0)
        .collect())
}

/// The namespaces that are attached to the controller.
pub(crate) fn active(device: &impl Admin) -> io::Result<Vec<u32>> {
    namespaces(device, ACTIVE)
}

/// The namespaces that exist, but are not attached to the controller.
pub(crate) fn inactive(device: &impl Admin) -> io::Result<Vec<u32>> {
    if !manages_namespaces(&identify(device, 0, 1)?) {
        return Ok(Vec::new());
    }
    let active = active(device)?;
    Ok(namespaces(device, ALLOCATED)?.into_iter().filter(|id| !active.contains(id)).collect())
}

pub(crate) fn has_controller(device: &impl Admin, namespace: u32) -> io::Result<bool> {
    Ok(identify(device, namespace, CONTROLLERS)?[..2] != [0, 0])
}

pub(crate) fn set_attached(
    device: &impl Admin,
    namespace: u32,
    is_attached: bool,
) -> io::Result<()> {
    // A list with one controller.
    let mut list = [0; IDENTITY_BYTES];
    list[0] = 1;
    list[2..4].copy_from_slice(&identify(device, 0, 1)?[CONTROLLER_ID_AT..][..2]);
    device.send(ATTACHMENT, namespace, u32::from(!is_attached), &mut list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_keeps_namespace_settings() {
        let mut identity = [0; IDENTITY_BYTES];
        assert_eq!(format_of(&identity, 1), 0x200);
        (identity[FORMAT_AT], identity[PROTECTION_AT]) = (0x12, 0x9);
        // Format 2 with metadata beside the data, protection 1 in the first bytes, crypto erase.
        assert_eq!(format_of(&identity, 2), 0x2 | 1 << 4 | 1 << 5 | 1 << 8 | 2 << 9);
        // Format 35, of a drive that has more than 16.
        (identity[FORMAT_AT], identity[PROTECTION_AT]) = (0x43, 0);
        assert_eq!(format_of(&identity, 1), 0x3 | 1 << 9 | 2 << 12);
    }

    #[test]
    fn command_matches_kernel_struct_size() {
        assert_eq!(size_of::<Command>(), 72);
    }

    #[test]
    fn rejects_non_nvme_device() {
        assert!(erase(&tempfile::tempfile().unwrap()).is_err());
    }

    /// A drive that offers block erase and a format of all its namespaces.
    struct Drive {
        namespaces: u8,
        /// The sanitize status of each poll, the last first.
        statuses: std::cell::RefCell<Vec<u8>>,
        orders: std::cell::RefCell<Vec<(u8, u32)>>,
    }

    impl Admin for Drive {
        fn namespace(&self) -> io::Result<u32> {
            Ok(1)
        }

        fn send(&self, opcode: u8, _: u32, cdw10: u32, data: &mut [u8]) -> io::Result<()> {
            match (opcode, cdw10) {
                (IDENTIFY, 1) => (data[328], data[256], data[524]) = (2, 2, 1),
                (IDENTIFY, 2) => {
                    (1..=self.namespaces).for_each(|id| data[4 * usize::from(id - 1)] = id)
                }
                (IDENTIFY, _) => {}
                (GET_LOG_PAGE, _) => data[2] = self.statuses.borrow_mut().pop().unwrap(),
                order => self.orders.borrow_mut().push(order),
            }
            Ok(())
        }
    }

    #[test]
    fn sanitize_is_preferred_but_never_reaches_another_namespace() {
        let erased = |namespaces, statuses: &[u8]| {
            let drive =
                Drive { namespaces, statuses: statuses.to_vec().into(), orders: Vec::new().into() };
            (erase(&drive).ok(), drive.orders.into_inner())
        };
        assert_eq!(erased(1, &[1, 2]), (Some("nvme sanitize: block erase"), vec![(SANITIZE, 0xa)]));
        assert_eq!(
            erased(1, &[3]),
            (
                Some("nvme format: user data"),
                vec![(SANITIZE, 0xa), (SANITIZE, 1), (FORMAT, 1 << 9)]
            )
        );
        assert_eq!(erased(2, &[]), (None, vec![]));
    }

    /// A drive with one active namespace, whose Sanitize and Format reach all namespaces.
    struct Hiding {
        manages_namespaces: bool,
    }

    impl Admin for Hiding {
        fn namespace(&self) -> io::Result<u32> {
            Ok(1)
        }

        fn send(&self, opcode: u8, _: u32, list: u32, data: &mut [u8]) -> io::Result<()> {
            assert_eq!(opcode, IDENTIFY, "another namespace would be erased");
            match list {
                1 if self.manages_namespaces => (data[328], data[256], data[524]) = (2, 10, 1),
                1 => (data[328], data[256], data[524], data[76]) = (2, 2, 1, 2),
                ALLOCATED => (data[0], data[4]) = (1, 7),
                _ => data[0] = 1,
            }
            Ok(())
        }
    }

    #[test]
    fn no_command_reaches_a_namespace_that_the_controller_does_not_see() {
        assert!(erase(&Hiding { manages_namespaces: false }).is_err());
        assert!(erase(&Hiding { manages_namespaces: true }).is_err());
        assert_eq!(inactive(&Hiding { manages_namespaces: true }).unwrap(), [7]);
    }
}
