//! libtorrent distributes the same pack over the same links, with one process for each host.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Instant;

use anyhow::{Context, ensure};
use bessemer_testkit::{Host, binary, digest_of_file, python};

use super::rack::Rack;

const PACKAGE: &str = "libtorrent==2.1.1";
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/torrent_peer.py");

/// The distances to the machines that each one connects to. With the connections that it accepts,
/// it has up to eight neighbours.
const NEIGHBOURS: [usize; 4] = [1, 3, 7, 19];

/// The machines that connect to the source. More of them would fetch the same pieces from it.
const SOURCE_NEIGHBOURS: usize = 2;

struct Peer {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Peer {
    fn start(host: &Host, python: &Path, pack: &Path, directory: &Path) -> anyhow::Result<Self> {
        let mut command = host.command(python);
        command.arg(PROGRAM).arg(pack).arg(directory).arg(host.address().to_string());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().context("no standard output")?);
        Ok(Self { process, output })
    }

    fn expect(&mut self, word: &str) -> anyhow::Result<()> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        ensure!(line.trim() == word, "a libtorrent peer printed `{}`, not `{word}`", line.trim());
        Ok(())
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Python with libtorrent. The first call needs PyPI.
pub(super) fn install() -> anyhow::Result<PathBuf> {
    Ok(python(binary("bessemer").parent().context("no directory")?, PACKAGE))
}

/// The seconds until every machine has the pack. Nothing is decompressed or written to a disk.
pub(super) fn distribute(rack: &Rack, machines: usize) -> anyhow::Result<f64> {
    eprintln!("libtorrent, {machines} machines");
    let python = install()?;
    let files = tempfile::tempdir_in(rack.memory.path())?;
    let hosts = &rack.hosts[..machines];
    let directory = |number: usize| files.path().join(number.to_string());
    fs::create_dir(directory(machines))?;
    fs::copy(&rack.pack, directory(machines).join("pack"))?;
    let mut peers = Vec::new();
    for (number, host) in hosts.iter().chain([rack.cache()]).enumerate() {
        peers.push(Peer::start(host, &python, &rack.pack, &directory(number))?);
    }
    peers.iter_mut().try_for_each(|peer| peer.expect("ready"))?;

    let began = Instant::now();
    for (number, peer) in peers.iter_mut().take(machines).enumerate() {
        let others = NEIGHBOURS.iter().map(|distance| &hosts[(number + distance) % machines]);
        let source = (number < SOURCE_NEIGHBOURS).then(|| rack.cache());
        let addresses: Vec<_> = others.chain(source).map(|it| it.address().to_string()).collect();
        let input = peer.process.stdin.as_mut().context("no standard input")?;
        writeln!(input, "{}", addresses.join(" "))?;
    }
    peers.iter_mut().take(machines).try_for_each(|peer| peer.expect("done"))?;
    let seconds = began.elapsed().as_secs_f64();
    eprintln!("{seconds:.1} s");

    let expected = digest_of_file(&rack.pack)?;
    for number in 0..machines {
        let found = digest_of_file(&directory(number).join("pack"))?;
        ensure!(found == expected, "libtorrent's copy {number} is not the pack");
    }
    Ok(seconds)
}
