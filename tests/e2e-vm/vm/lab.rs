//! A private libvirt instance, with sushy-tools as the BMC of each of its machines.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use bessemer_testkit::{Process, free_port, wait_for};
use tokio::net::TcpStream;

use crate::domain::Domain;

/// How long a server may take until it answers.
const READY_LIMIT: Duration = Duration::from_secs(90);

/// Neither users, nor cgroups, nor security modules, nor a log daemon: the test is root, perhaps in a container.
const QEMU_CONF: &str = "user = \"root\"\ngroup = \"root\"\ndynamic_ownership = 0\nremember_owner = 0\n\
    cgroup_controllers = []\nsecurity_driver = \"none\"\nnamespaces = []\nstdio_handler = \"file\"\n";

/// Starts libvirtd where it sees directories of ours in place of the system's: $0 is their parent.
const LIBVIRTD: &str = r#"
    set -e
    for pair in etc:/etc/libvirt lib:/var/lib/libvirt run:/run/libvirt cache:/var/cache/libvirt log:/var/log/libvirt; do
        mkdir -p "$0/${pair%%:*}" "${pair#*:}"
        mount --bind "$0/${pair%%:*}" "${pair#*:}"
    done
    exec /usr/sbin/libvirtd --config "$0/libvirtd.conf" --pid-file "$0/libvirtd.pid"
"#;

/// libvirt and BMCs. Machines and servers end when it is dropped.
#[derive(Debug)]
pub(crate) struct Lab {
    directory: PathBuf,
    uri: String,
    /// Where conductors, on hosts of their own, reach the BMCs.
    bmcs_at: SocketAddr,
    domains: Vec<String>,
    bmcs: Option<Process>,
    libvirtd: Process,
}

impl Lab {
    /// Starts the servers, with their files in `directory`, the BMCs at `address`.
    pub(crate) async fn start(
        directory: &Path,
        sushy_emulator: &Path,
        address: IpAddr,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(directory.join("etc"))?;
        std::fs::create_dir_all(directory.join("media"))?;
        std::fs::write(directory.join("etc/qemu.conf"), QEMU_CONF)?;
        let text = directory.display();
        let config = format!("unix_sock_dir = \"{text}\"\nauth_unix_rw = \"none\"\n");
        std::fs::write(directory.join("libvirtd.conf"), config)?;
        let arguments = ["--mount", "--propagation", "private", "sh", "-c", LIBVIRTD];
        let mut arguments: Vec<_> = arguments.map(str::to_owned).into();
        arguments.push(text.to_string());
        let libvirtd =
            Process::start("libvirtd", Path::new("/usr/bin/unshare"), &arguments, directory)?;
        let mut lab = Self {
            directory: directory.to_owned(),
            uri: format!("qemu+unix:///system?socket={text}/libvirt-sock"),
            bmcs_at: SocketAddr::new(address, free_port()),
            domains: Vec::new(),
            bmcs: None,
            libvirtd,
        };
        lab.ready().await.with_context(|| lab.last_words())?;
        // sushy-tools puts the media into the pool of that name.
        let media = directory.join("media").display().to_string();
        lab.virsh(&["pool-define-as", "default", "dir", "--target", &media])?;
        lab.virsh(&["pool-start", "default"])?;
        lab.start_bmcs(sushy_emulator).await?;
        Ok(lab)
    }

    async fn ready(&self) -> anyhow::Result<()> {
        wait_for("libvirt that answers", READY_LIMIT, async || {
            self.virsh(&["version"]).map(drop).map_err(|error| error.to_string())
        })
        .await
    }

    async fn start_bmcs(&mut self, sushy_emulator: &Path) -> anyhow::Result<()> {
        let state = self.directory.join("bmc-state");
        std::fs::create_dir_all(&state)?;
        let config = format!(
            "SUSHY_EMULATOR_LISTEN_IP = '{address}'\n\
             SUSHY_EMULATOR_LISTEN_PORT = {port}\n\
             SUSHY_EMULATOR_LIBVIRT_URI = '{uri}'\n\
             SUSHY_EMULATOR_STATE_DIR = '{state}'\n\
             SUSHY_EMULATOR_BOOT_LOADER_MAP = {{\n\
             \x20 'UEFI': {{'x86_64': '/usr/share/OVMF/OVMF_CODE_4M.fd'}},\n\
             \x20 'Legacy': {{'x86_64': '/usr/share/seabios/bios-256k.bin'}},\n\
             }}\n\
             SUSHY_EMULATOR_SECURE_BOOT_ENABLED_NVRAM = '/usr/share/OVMF/OVMF_VARS_4M.ms.fd'\n\
             SUSHY_EMULATOR_SECURE_BOOT_DISABLED_NVRAM = '/usr/share/OVMF/OVMF_VARS_4M.fd'\n",
            address = self.bmcs_at.ip(),
            port = self.bmcs_at.port(),
            uri = self.uri,
            state = state.display(),
        );
        let path = self.directory.join("sushy.conf");
        std::fs::write(&path, config)?;
        let arguments = ["--config".to_owned(), path.display().to_string()];
        self.bmcs = Some(Process::start("bmcs", sushy_emulator, &arguments, &self.directory)?);
        listening("the BMCs", self.bmcs_at).await.with_context(|| self.last_words())
    }

    /// Defines a powered-off machine.
    pub(crate) fn install(&mut self, domain: &Domain) -> anyhow::Result<()> {
        let path = self.directory.join(format!("{}.xml", domain.name));
        std::fs::write(&path, domain.xml(&self.directory))?;
        self.virsh(&["define", &path.display().to_string()])?;
        self.domains.push(domain.name.clone());
        Ok(())
    }

    /// Gives a machine a device from its next start on. `xml` is libvirt's element for it.
    pub(crate) fn add_device(&self, domain: &Domain, xml: &str) -> anyhow::Result<()> {
        self.change_device("attach-device", domain, xml)
    }

    /// Undoes [`Self::add_device`].
    pub(crate) fn remove_device(&self, domain: &Domain, xml: &str) -> anyhow::Result<()> {
        self.change_device("detach-device", domain, xml)
    }

    fn change_device(&self, command: &str, domain: &Domain, xml: &str) -> anyhow::Result<()> {
        let path = self.directory.join(format!("{}-device.xml", domain.name));
        std::fs::write(&path, xml)?;
        let path = path.display().to_string();
        self.virsh(&[command, domain.name.as_str(), path.as_str(), "--config"]).map(drop)
    }

    pub(crate) fn bmc_url(&self) -> String {
        format!("http://{}", self.bmcs_at)
    }

    pub(crate) fn last_words(&self) -> String {
        let processes = self.bmcs.iter().chain([&self.libvirtd]);
        processes.map(Process::last_words).collect::<Vec<_>>().join("\n")
    }

    fn virsh(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new("timeout")
            .args(["--verbose", "--signal=KILL", "60", "virsh"])
            .args(["--quiet", "--connect", &self.uri])
            .args(arguments)
            .output()
            .context("cannot start virsh; run installs it")?;
        let said = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "virsh {arguments:?} failed: {said}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for Lab {
    /// QEMU processes are detached, so destroy them explicitly. Stop the BMCs first, which could
    /// restart them.
    fn drop(&mut self) {
        self.bmcs = None;
        for domain in &self.domains {
            // Fails for a machine that is already off.
            self.virsh(&["destroy", domain]).ok();
        }
    }
}

/// Waits until a server accepts connections.
pub(crate) async fn listening(what: &str, address: SocketAddr) -> anyhow::Result<()> {
    wait_for(&format!("connection to {what}"), READY_LIMIT, async || {
        let connected = TcpStream::connect(address).await;
        connected.map(drop).map_err(|error| error.to_string())
    })
    .await
}
