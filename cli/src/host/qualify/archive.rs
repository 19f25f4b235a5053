//! The archive of a qualification. Every file in it passes through the pseudonyms.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bessemer_hardware::redfish::transcript::{self, Entry};
use bessemer_proto::v1;
use bessemer_wire::logs::to_text;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Map, Value, json};

use super::pseudonyms::Collector;
use super::report::Report;
use crate::failure::{Failure, failed};
use crate::output::quantity;

pub(super) const TREE_BEFORE: &str = "tree-before.json";
pub(super) const TREE_AFTER: &str = "tree-after.json";

/// The directory within the archive.
const TOP: &str = "bessemer-qualify";

#[derive(Default)]
pub(super) struct Evidence {
    /// By file name.
    pub(super) documents: BTreeMap<&'static str, Value>,
    pub(super) logs: Vec<(v1::Operation, Vec<v1::LogLine>)>,
    /// Not stored. Its identifiers and secrets are replaced wherever else they occur.
    pub(super) private: Value,
}

/// A new file, which is removed again unless it gets written.
pub(super) struct Archive {
    path: PathBuf,
    file: File,
    is_written: bool,
}

impl Archive {
    /// Creates the file, so that a wrong path does not cost the result of an hour.
    pub(super) fn reserve(path: Option<&Path>) -> Result<Self, Failure> {
        let now = quantity::instant(Some(&SystemTime::now().into()));
        let time: String = now.chars().filter(char::is_ascii_alphanumeric).take(15).collect();
        let name = |number: u32| match number {
            1 => PathBuf::from(format!("{TOP}-{time}.tar.gz")),
            _ => PathBuf::from(format!("{TOP}-{time}-{number}.tar.gz")),
        };
        let unused = || (1..u32::MAX).map(name).find(|it| !it.exists()).unwrap_or_default();
        let path = path.map_or_else(unused, Path::to_owned);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let file = file.map_err(|error| {
            Failure::refused(format!("cannot create {}: {error}", path.display()))
                .hint("give another file with --archive")
        })?;
        Ok(Self { path, file, is_written: false })
    }

    /// `directory` has the logs of the services.
    pub(super) fn write(
        mut self,
        report: &Report,
        evidence: Evidence,
        directory: &Path,
    ) -> Result<PathBuf, Failure> {
        let written =
            files(&report.for_archive(), evidence, directory).and_then(|it| self.pack(it));
        written.map_err(failed(&format!("cannot write {}", self.path.display())))?;
        self.is_written = true;
        Ok(self.path.clone())
    }

    fn pack(&self, files: Vec<(String, String)>) -> io::Result<()> {
        let mut builder = tar::Builder::new(GzEncoder::new(&self.file, Compression::default()));
        for (name, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
            builder.append_data(&mut header, format!("{TOP}/{name}"), text.as_bytes())?;
        }
        builder.into_inner()?.finish()?.sync_all()
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        if !self.is_written {
            fs::remove_file(&self.path).ok();
        }
    }
}

fn files(
    report: &Report,
    evidence: Evidence,
    directory: &Path,
) -> io::Result<Vec<(String, String)>> {
    let Evidence { mut documents, logs, private } = evidence;
    documents.insert("report.json", serde_json::to_value(report)?);
    documents.entry(TREE_BEFORE).or_insert_with(|| transcript::read(partial_tree));
    let requests = transcript::read(requests);
    let mut texts =
        vec![("summary.txt".to_owned(), report.page()), ("row.md".to_owned(), report.table_row())];
    for (index, (operation, lines)) in logs.iter().filter(|it| !it.1.is_empty()).enumerate() {
        let kind = operation.kind.replace(' ', "-");
        texts.push((format!("logs/{}-{kind}.log", index + 1), to_text(lines)));
    }
    for name in ["services.log", "dnsmasq.log"] {
        let bytes = fs::read(directory.join(name));
        texts.extend(
            bytes.map(|it| (format!("logs/{name}"), String::from_utf8_lossy(&it).into_owned())),
        );
    }

    let mut collector = Collector::default();
    documents.values().chain(&requests).chain([&private]).for_each(|it| collector.scan(it));
    texts.iter().for_each(|(_, text)| collector.scan_text(text));
    let pseudonyms = collector.finish(bessemer_random::bytes()).map_err(io::Error::other)?;

    let mut files: Vec<_> =
        texts.into_iter().map(|(name, text)| (name, pseudonyms.text(&text))).collect();
    for (name, document) in documents {
        files.push((name.to_owned(), format!("{:#}\n", pseudonyms.document(document))));
    }
    let lines = requests.into_iter().map(|it| pseudonyms.document(it).to_string() + "\n");
    files.push(("requests.jsonl".to_owned(), lines.collect()));
    Ok(files)
}

fn requests(all: &[Entry]) -> Vec<Value> {
    let line = |entry: &Entry| {
        json!({
            "sent_at_ms": (entry.sent_at - all[0].sent_at).as_millis(),
            "elapsed_ms": entry.elapsed.map(|it| it.as_millis()),
            "method": entry.method,
            "path": entry.path,
            "request": entry.request,
            "status": entry.status,
            "location_header": entry.location,
            "response": entry.response,
        })
    };
    all.iter().map(line).collect()
}

/// The resources that were read before the first change, for a recording that did not finish.
fn partial_tree(all: &[Entry]) -> Value {
    let reads = all.iter().take_while(|it| !it.is_change());
    let found =
        reads.filter(|it| it.method == "GET" && it.status == Some(200) && it.response.is_object());
    let tree = found.map(|it| (it.path.trim_end_matches('/').to_owned(), it.response.clone()));
    tree.collect::<Map<_, _>>().into()
}
