//! Scripts for iPXE (<https://ipxe.org/scripting>). iPXE splits lines at white space and has no
//! quoting, so inserted values must be validated words without special characters.

use std::fmt;

use bessemer_domain::deployment::KernelAndRamdisk;

/// The number of interfaces whose addresses a machine sends: those that iPXE has opened, with a
/// margin.
const INTERFACES: usize = 8;

/// Retry interval: short compared to a server's boot, and long compared to a request.
const ASK_AGAIN_SECONDS: u64 = 5;

/// The instructions for a machine. `of` is the node's display name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Script {
    /// Repeat the request with the machine's MAC addresses.
    Introduce,
    /// Boot a kernel.
    Boot { of: String, boot: KernelAndRamdisk },
    /// Boot an ISO, which iPXE reads over HTTP as a CD.
    Iso { of: String, url: String },
    /// Boot from the local disk.
    Disk {
        /// `None` for an unknown machine.
        of: Option<String>,
    },
    /// Print the reason that the machine cannot boot yet, and retry.
    Wait { of: String, reason: String },
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "#!ipxe")?;
        match self {
            Self::Introduce => introduce(f),
            Self::Boot { of, boot } => {
                // Under EFI, Linux finds its ramdisk by this name. Otherwise the loader passes it
                // directly.
                writeln!(f, "echo Bessemer: node {} boots over the network", words(of))?;
                let KernelAndRamdisk { kernel, ramdisk, arguments } = boot;
                writeln!(
                    f,
                    "kernel --name kernel {kernel} initrd=initrd {arguments} || goto again"
                )?;
                writeln!(f, "initrd --name initrd {ramdisk} || goto again")?;
                writeln!(f, "boot || goto again")?;
                again(f)
            }
            Self::Iso { of, url } => {
                writeln!(f, "echo Bessemer: node {} boots an ISO over the network", words(of))?;
                writeln!(f, "sanboot --no-describe {url} || goto again")?;
                again(f)
            }
            Self::Disk { of } => {
                let who = of.as_deref().map_or_else(
                    || "no node has an address of this machine".to_owned(),
                    |of| format!("node {}", words(of)),
                );
                writeln!(f, "echo Bessemer: {who} boots from its disk")?;
                // EFI firmware goes on to its next boot option when this one fails (UEFI 2.10,
                // 3.1.1); BIOS would stop.
                writeln!(f, "iseq ${{platform}} efi && exit 1 ||")?;
                writeln!(f, "sanboot --no-describe --drive 0x80 || exit 1")
            }
            Self::Wait { of, reason } => {
                writeln!(f, "echo Bessemer: node {} cannot boot: {}", words(of), words(reason))?;
                again(f)
            }
        }
    }
}

/// Sends all addresses, because the boot interface is unknown. They use hyphens, because iPXE would
/// parse the text before a colon as a URL scheme.
fn introduce(f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let addresses: Vec<_> =
        (0..INTERFACES).map(|it| format!("mac=${{net{it}/mac:hexhyp}}")).collect();
    writeln!(f, ":ask")?;
    writeln!(
        f,
        "chain --replace boot.ipxe?{}&arch=${{buildarch}} || goto again",
        addresses.join("&")
    )?;
    writeln!(f, ":again")?;
    writeln!(f, "sleep {ASK_AGAIN_SECONDS}")?;
    writeln!(f, "goto ask")
}

fn again(f: &mut fmt::Formatter<'_>) -> fmt::Result {
    writeln!(f, ":again")?;
    writeln!(f, "echo Bessemer: retrying in {ASK_AGAIN_SECONDS} s")?;
    writeln!(f, "sleep {ASK_AGAIN_SECONDS}")?;
    writeln!(f, "chain --replace boot.ipxe || goto again")
}

/// Sanitizes text for `echo` by replacing the characters that are special in a script.
fn words(text: &str) -> String {
    let plain = |it: char| if it.is_ascii_graphic() && !"${};#|&".contains(it) { it } else { ' ' };
    text.chars().map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boot() -> Script {
        let boot = KernelAndRamdisk {
            kernel: "ramdisk/vmlinuz".to_owned(),
            ramdisk: "ramdisk/initramfs.zst".to_owned(),
            arguments: "quiet bessemer.api_urls=http://api:6385".parse().unwrap(),
        };
        Script::Boot { of: "rack1-n01".to_owned(), boot }
    }

    #[test]
    fn boots_kernel_with_arguments() {
        let lines = boot().to_string();
        assert!(lines.starts_with("#!ipxe\n"), "{lines}");
        assert!(
            lines.contains(
                "kernel --name kernel ramdisk/vmlinuz initrd=initrd quiet \
                 bessemer.api_urls=http://api:6385 || goto again\n"
            ),
            "{lines}"
        );
        assert!(lines.contains("initrd --name initrd ramdisk/initramfs.zst || goto again\n"));
    }

    #[test]
    fn retries_until_machine_can_boot() {
        let wait = Script::Wait { of: "n".to_owned(), reason: "no ramdisk".to_owned() };
        for script in [Script::Introduce, boot(), wait] {
            let lines = script.to_string();
            assert!(lines.contains("chain --replace boot.ipxe"), "{lines}");
            assert!(lines.contains("sleep 5"), "{lines}");
        }
    }

    #[test]
    fn sanitizes_echoed_text() {
        let reason = "a\nshell; b || c && d ${net0/ip} #e".to_owned();
        let lines = Script::Wait { of: "n".to_owned(), reason }.to_string();
        assert_eq!(lines.lines().filter(|line| line.contains("shell")).count(), 1);
        assert!(lines.contains("cannot boot: a shell  b    c    d   net0/ip   e\n"), "{lines}");
    }
}
