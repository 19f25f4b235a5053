//! A serial console end to end: serial port, BMC, conductor, member and the user's terminal.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::{CreateNodeRequest, NodeSpec};
use bessemer_testkit::{Cluster, IpmiSimulator, Options, prost_struct, wait_for};
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};

const NAME: &str = "talkative";

const LIMIT: Duration = Duration::from_secs(60);

/// A chassis that is always on.
const CHASSIS: &str = "#!/bin/sh\necho \"$3:1\"\n";

/// A pseudo-terminal with a program attached.
struct Terminal {
    keyboard: File,
    /// The program's end, from which the terminal settings are read.
    line: File,
    shown: Arc<Mutex<Vec<u8>>>,
    program: Child,
}

impl Terminal {
    fn start(mut program: Command) -> Self {
        let keyboard =
            openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        unlockpt(&keyboard).unwrap();
        let name = ptsname(&keyboard, Vec::new()).unwrap();
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let line = File::from(rustix::fs::open(name, flags, Mode::empty()).unwrap());
        let side = || line.try_clone().unwrap();
        let program = program.stdin(side()).stdout(side()).stderr(side()).spawn().unwrap();
        let keyboard = File::from(keyboard);
        let (mut screen, shown) = (keyboard.try_clone().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let seen = Arc::clone(&shown);
        std::thread::spawn(move || {
            let mut bytes = [0; 1024];
            while let Ok(count @ 1..) = screen.read(&mut bytes) {
                seen.lock().extend(&bytes[..count]);
            }
        });
        Self { keyboard, line, shown, program }
    }

    async fn shows(&self, words: &str) {
        wait_for(&format!("`{words}` on the screen"), LIMIT, async || {
            let shown = String::from_utf8_lossy(&self.shown.lock()).into_owned();
            if shown.contains(words) { Ok(()) } else { Err(shown) }
        })
        .await
        .unwrap();
    }

    /// Whether the terminal is in canonical mode.
    fn reads_lines(&self) -> bool {
        tcgetattr(&self.line).unwrap().local_modes.contains(LocalModes::ICANON | LocalModes::ISIG)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It may have ended by itself.
        self.program.kill().ok();
        self.program.wait().ok();
    }
}

/// Waits until the machine has got `typed` at its serial port.
async fn gets(serial_port: &mut TcpStream, typed: &str) {
    let mut heard = Vec::new();
    wait_for(&format!("{typed:?} at the serial port"), LIMIT, async || {
        let mut bytes = [0; 1024];
        match serial_port.read(&mut bytes) {
            Ok(count) => heard.extend(&bytes[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => panic!("{error}"),
        }
        let heard = String::from_utf8_lossy(&heard);
        if heard == typed { Ok(()) } else { Err(format!("{heard:?}")) }
    })
    .await
    .unwrap();
}

/// The command lines of the processes that have this BMC's console open.
fn tools(bmc_port: u16) -> Vec<String> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let lines = entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
    let lines = lines.map(|line| String::from_utf8_lossy(&line).replace('\0', " "));
    let port = format!(" -p {bmc_port} ");
    lines.filter(|line| line.contains(&port) && line.contains(" sol activate")).collect()
}

async fn enrol(cluster: &Cluster, bmc: &IpmiSimulator) {
    let driver_info = prost_struct([
        ("ipmi_address", "127.0.0.1"),
        ("ipmi_port", bmc.port.to_string().as_str()),
        ("ipmi_username", "admin"),
        ("ipmi_password", "hush-hush"),
        // The simulator has no suite 17.
        ("ipmi_cipher_suite", "3"),
    ]);
    let spec = NodeSpec {
        driver: "ipmi".to_owned(),
        driver_info: Some(driver_info),
        ..NodeSpec::default()
    };
    let request = CreateNodeRequest {
        name: NAME.to_owned(),
        spec: Some(spec),
        ..CreateNodeRequest::default()
    };
    cluster.client.create_node(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn console_allows_one_session_at_a_time() {
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let home = tempfile::tempdir().unwrap();
    let bmc = IpmiSimulator::start(home.path(), CHASSIS, "hush-hush").unwrap();
    enrol(&cluster, &bmc).await;
    let (mut serial_port, _) = bmc.serial_port.accept().unwrap();
    serial_port.set_nonblocking(true).unwrap();
    let console = |more: &[&str]| {
        cluster.command(&[1], &[&["node", "console", NAME], more].concat()).unwrap()
    };

    let mut first = Terminal::start(console(&[]));
    first.shows("is open").await;
    serial_port.write_all(b"login: ").unwrap();
    first.shows("login: ").await;
    // Ctrl-C is forwarded to the machine too.
    first.keyboard.write_all(b"root\r\x03").unwrap();
    gets(&mut serial_port, "root\r\x03").await;
    assert!(!first.reads_lines());
    let tool = tools(bmc.port);
    assert!(tool.len() == 1 && !tool[0].contains("hush-hush"), "{tool:?}");

    let refused = console(&[]).output().unwrap();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{said}");
    assert!(said.contains("command has had the console of node talkative open"), "{said}");
    assert!(said.contains("--take-over"), "{said}");

    // The console is released when its client dies or reaches the end of its input.
    first.program.kill().unwrap();
    wait_for("a console that is free", LIMIT, async || {
        let output = console(&[]).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await
    .unwrap();
    let mut second = Terminal::start(console(&[]));
    second.shows("is open").await;
    let output = console(&["--take-over"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    second.shows("command has taken it over").await;
    assert_eq!(second.program.wait().unwrap().code(), Some(1));
    assert!(second.reads_lines(), "the terminal is as it was");
    assert_eq!(tools(bmc.port), Vec::<String>::new());
}
