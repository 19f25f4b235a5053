//! Where the processes of a cluster run: all on loopback, or each on a host of its own that can be cut off, and whose clock
//! can be set.
//!
//! A host is a network namespace on a bridge. The bridge is in a namespace of the test's own, so
//! the computer's network is unaffected. Call [`enter_own_network`] first. Wall clocks are set with
//! libfaketime.

use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;

/// Set in a process that was re-executed in its own network namespace.
const MARK: &str = "BESSEMER_OWN_NETWORK";

/// The bridge that all hosts are on; machines of a test's own may be, too.
pub const BRIDGE: &str = "hub";

/// The test's own address on the bridge; hosts have those after it.
const OWN: Ipv4Addr = Ipv4Addr::new(10, 231, 0, 1);

/// Debian's libfaketime. The dynamic loader expands `$LIB`.
const CLOCK_LIBRARY: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";

/// How long libfaketime may cache the clock offset.
const CLOCK_CACHE_SECONDS: &str = "1";

/// Makes the bridge, and the sets of hosts that are cut off. A frame from a mute port, or to a deaf one, is lost.
///
/// libfaketime names files in `/dev/shm` after the process id, and a killed process leaves them
/// there. A later process with that id exits at once if it finds one of the two, so each network
/// has a directory of its own.
const SETUP: &str = "
    mkdir -p /run/netns
    mount -t tmpfs tmpfs /run/netns
    mount -t tmpfs tmpfs /dev/shm
    ip link set lo up
    ip link add hub type bridge
    ip address add 10.231.0.1/24 dev hub
    ip link set hub up
    nft -f - <<END
    table bridge cuts {
        set mute { type ifname; }
        set deaf { type ifname; }
        chain from { type filter hook prerouting priority 0; iifname @mute drop; }
        chain to { type filter hook postrouting priority 0; oifname @deaf drop; }
    }
END";

/// The network of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Network {
    /// All processes on loopback.
    #[default]
    Loopback,
    /// Each process on a host of its own. Needs [`enter_own_network`].
    Hosts,
    /// Like `Hosts`, with adjustable clocks, which are slower to read.
    HostsWithClocks,
}

impl Network {
    /// The address of the test itself.
    pub(crate) fn own_address(self) -> Ipv4Addr {
        match self {
            Self::Loopback => Ipv4Addr::LOCALHOST,
            Self::Hosts | Self::HostsWithClocks => OWN,
        }
    }

    /// Allocates a host for a process.
    pub(crate) fn host(self) -> anyhow::Result<Host> {
        match self {
            Self::Loopback => Ok(Host::loopback()),
            Self::Hosts => Host::add(),
            Self::HostsWithClocks => Host::add()?.with_clock(),
        }
    }
}

/// Where a process runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    address: Ipv4Addr,
    /// The namespace; none on loopback. Its port on the bridge has the same name.
    name: Option<String>,
    /// libfaketime's offset file. `None` for the real clock.
    clock: Option<PathBuf>,
}

/// How a host is cut off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Nothing gets in or out.
    Whole,
    /// Outgoing packets are dropped.
    Mute,
    /// Incoming packets are dropped.
    Deaf,
}

impl Host {
    pub(crate) fn loopback() -> Self {
        Self { address: Ipv4Addr::LOCALHOST, name: None, clock: None }
    }

    /// Adds a host to the bridge.
    ///
    /// # Errors
    /// Outside of the network that [`enter_own_network`] makes.
    pub fn add() -> anyhow::Result<Self> {
        static HOSTS: AtomicU8 = AtomicU8::new(2);
        let number = HOSTS.fetch_add(1, Ordering::Relaxed);
        let [a, b, c, _] = OWN.octets();
        let address = Ipv4Addr::new(a, b, c, number);
        let name = format!("host{number}");
        shell(&format!(
            "ip netns add {name}
             ip link add {name} type veth peer name eth0 netns {name}
             ip link set {name} master hub up
             ip -n {name} address add {address}/24 dev eth0
             ip -n {name} link set eth0 up
             ip -n {name} link set lo up"
        ))?;
        Ok(Self { address, name: Some(name), clock: None })
    }

    fn with_clock(self) -> anyhow::Result<Self> {
        // Beside the namespaces, where only the test's own processes see it.
        let clock = Path::new("/run/netns").join(format!("{}.clock", self.name()?));
        let host = Self { clock: Some(clock), ..self };
        host.set_clock_ahead(0)?;
        Ok(host)
    }

    /// The same host with the computer's clock.
    pub(crate) fn without_clock(self) -> Self {
        Self { clock: None, ..self }
    }

    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// A command that runs a program there.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let mut command = match &self.name {
            None => Command::new(program),
            Some(name) => {
                // `ip` execs the program, so the process id stays the same.
                let mut command = Command::new("ip");
                command.args([OsStr::new("netns"), OsStr::new("exec"), name.as_ref()]).arg(program);
                command
            }
        };
        if let Some(clock) = &self.clock {
            command
                .env("LD_PRELOAD", CLOCK_LIBRARY)
                .env("FAKETIME_TIMESTAMP_FILE", clock)
                .env("FAKETIME_CACHE_DURATION", CLOCK_CACHE_SECONDS)
                // Leave the monotonic clock unchanged.
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        command
    }

    /// Sets its wall clock `seconds` ahead of this computer's, or behind.
    ///
    /// # Errors
    /// When it has no clock of its own, or libfaketime is not installed.
    pub fn set_clock_ahead(&self, seconds: i64) -> anyhow::Result<()> {
        let clock = self.clock.as_ref().context("a host without a clock of its own")?;
        std::fs::write(clock, format!("{seconds:+}"))?;
        let shown = self.command(Path::new("date")).arg("+%s").output()?;
        let shown: i64 = String::from_utf8(shown.stdout)?.trim().parse()?;
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        anyhow::ensure!(
            (shown - now - seconds).abs() <= 2,
            "its clock is {} s ahead, not {seconds}: is Debian's libfaketime installed?",
            shown - now
        );
        Ok(())
    }

    /// Silently drops the host's packets: connections stay open and carry nothing.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn cut(&self, cut: Cut) -> anyhow::Result<()> {
        self.change("add", cut)
    }

    /// Ends a cut.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn mend(&self, cut: Cut) -> anyhow::Result<()> {
        self.change("delete", cut)
    }

    /// Limits the host's inbound rate, with up to 400 ms of queueing; 0 lifts the limit.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn limit_bytes_per_second(&self, rate: u64) -> anyhow::Result<()> {
        let name = self.name()?;
        if rate == 0 {
            return shell(&format!("tc qdisc delete dev {name} root"));
        }
        shell(&format!(
            "tc qdisc replace dev {name} root tbf rate {rate}bps burst 32kb latency 400ms"
        ))
    }

    /// Limits the host's outbound rate.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn limit_sent_bytes_per_second(&self, rate: u64) -> anyhow::Result<()> {
        let (name, limit) = (self.name()?, "burst 256kb latency 100ms");
        shell(&format!(
            "ip netns exec {name} tc qdisc replace dev eth0 root tbf rate {rate}bps {limit}"
        ))
    }

    /// Limits its link to this rate in each direction, with the short queue of a switch port.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn shape(&self, bits_per_second: u64) -> anyhow::Result<()> {
        let name = self.name()?;
        let limit = format!("root tbf rate {bits_per_second}bit burst 64kb latency 50ms");
        shell(&format!(
            "tc qdisc replace dev {name} {limit}; tc -n {name} qdisc replace dev eth0 {limit}"
        ))
    }

    /// The bytes that it has sent, with all headers.
    ///
    /// # Errors
    /// When it is on loopback.
    pub fn sent_bytes(&self) -> anyhow::Result<u64> {
        let counter = "/sys/class/net/eth0/statistics/tx_bytes";
        let output = self.command(Path::new("cat")).arg(counter).output()?;
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    }

    fn change(&self, verb: &str, cut: Cut) -> anyhow::Result<()> {
        let name = self.name()?;
        let sets: &[_] = match cut {
            Cut::Whole => &["mute", "deaf"],
            Cut::Mute => &["mute"],
            Cut::Deaf => &["deaf"],
        };
        let element = |set| shell(&format!("nft {verb} element bridge cuts {set} '{{ {name} }}'"));
        sets.iter().try_for_each(element)
    }

    fn name(&self) -> anyhow::Result<&str> {
        self.name.as_deref().context("a process on loopback cannot be cut off")
    }
}

/// Re-executes this program in a new network namespace. Succeeds only in that process.
///
/// # Errors
/// When that is not allowed: it takes root, and the commands `unshare`, `ip`, `nft` and `tc`.
pub fn enter_own_network() -> anyhow::Result<()> {
    if std::env::var_os(MARK).is_some() {
        return Ok(());
    }
    let own = std::env::current_exe()?;
    let enter = format!("set -eu\n{SETUP}\nexec \"$@\"");
    let error = Command::new("unshare")
        .args(["--net", "--mount", "--propagation", "private", "sh", "-c", &enter, "sh"])
        .arg(own)
        .args(std::env::args_os().skip(1))
        .env(MARK, "1")
        .exec();
    Err(error).context("cannot run `unshare`, of Debian's util-linux")
}

fn shell(script: &str) -> anyhow::Result<()> {
    let output = Command::new("sh").args(["-euc", script]).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{script}: {said}");
    Ok(())
}
