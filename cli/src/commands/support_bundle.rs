//! `bessemer support-bundle`: collects diagnostics into one archive.

use std::cmp::Reverse;
use std::io::{self, Seek};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use atomic_write_file::AtomicWriteFile;
use bessemer_client::Error;
use bessemer_domain::ErrorCode;
use bessemer_proto::message;
use bessemer_proto::v1::{
    GetNodeLogsRequest, GetStatusRequest, ListConductorsRequest, ListEventsRequest,
    ListImagesRequest, ListMembersRequest, Node, NodeFilter,
};
use bessemer_wire::{logs, redact};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::{Value, json};
use tar::{Builder, Header};

use crate::commands::doctor;
use crate::commands::event::{Printed, export_history};
use crate::failure::Failure;
use crate::output::{file, json as message_json, print};
use crate::session::Session;

/// The API's maximum page size.
const PAGE_SIZE: u32 = 1000;

/// The number of nodes whose logs are included.
const LOGS_MAX: usize = 50;

/// `support-bundle`.
#[derive(Debug, clap::Args)]
pub(crate) struct SupportBundle {
    /// Output file (gzipped tar).
    #[arg(default_value = "bessemer-support.tar.gz")]
    file: PathBuf,
    /// Number of recent events to include, with secrets masked.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    events: u64,
    /// Also include the whole event history. It contains passwords, unencrypted unless they are
    /// sealed.
    #[arg(long)]
    with_history: bool,
}

/// The archive, and the items that could not be collected.
struct Bundle {
    archive: Builder<GzEncoder<AtomicWriteFile>>,
    taken_unix_seconds: u64,
    missing: Vec<String>,
}

impl SupportBundle {
    /// Collection is best effort: items that fail are listed in the bundle.
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let archive =
            Builder::new(GzEncoder::new(file::create(&self.file)?, Compression::default()));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut bundle = Bundle { archive, taken_unix_seconds: now.as_secs(), missing: Vec::new() };
        self.fill(session, &mut bundle).await.map_err(file::not_written(&self.file))?;
        let missing = std::mem::take(&mut bundle.missing);
        bundle.finish().map_err(file::not_written(&self.file))?;
        if session.format.is_data() {
            return session.format.data(&json!({ "file": self.file, "missing": missing }));
        }
        for missing in &missing {
            eprintln!("not included: {missing}");
        }
        print(&format!("{}: read it before you send it to others\n", self.file.display()))
    }

    async fn fill(&self, session: &Session, bundle: &mut Bundle) -> io::Result<()> {
        let client = &session.client;
        let about = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "taken_unix_seconds": bundle.taken_unix_seconds,
        });
        bundle.add("about.json", Ok::<_, Failure>(about))?;
        bundle.add("doctor.json", doctor::findings(session).await.map(|it| doctor::data(&it)))?;
        let status = client.get_status(GetStatusRequest {}).await;
        let newest = status.as_ref().map_or(0, |status| status.revision);
        bundle.add("status.json", status.map(|it| message_json(&it)))?;
        let members = client.list_members(ListMembersRequest {}).await;
        bundle.add("members.json", members.map(|it| message_json(&it)))?;
        let conductors = client.list_conductors(ListConductorsRequest {}).await;
        bundle.add("conductors.json", conductors.map(|it| message_json(&it)))?;
        let images = client.list_images(ListImagesRequest::default()).await;
        bundle.add("images.json", images.map(|it| message_json(&it)))?;
        let nodes = session.client.all_nodes(&NodeFilter::default()).await;
        add_logs(session, bundle, nodes.as_deref().unwrap_or_default()).await?;
        let nodes = nodes.map(|nodes| nodes.iter().map(message_json).collect::<Vec<_>>());
        bundle.add("nodes.json", nodes)?;
        let events = newest_events(session, newest.saturating_sub(self.events), newest).await;
        bundle.add("events.json", events)?;
        if self.with_history {
            let mut history = tempfile::tempfile()?;
            match export_history(&session.client, &mut history).await {
                Ok(_) => {
                    history.rewind()?;
                    bundle.archive.append_file("history.jsonl", &mut history)?;
                }
                Err(failure) => bundle.missing.push(format!("history.jsonl: {failure}")),
            }
        }
        let missing = bundle.missing.clone();
        bundle.add("missing.json", Ok::<_, Failure>(missing))
    }
}

impl Bundle {
    /// Adds an item, or records its error.
    fn add<E: Into<Failure>>(
        &mut self,
        name: &str,
        found: Result<impl Serialize, E>,
    ) -> io::Result<()> {
        let found = match found {
            Ok(found) => {
                let mut found = serde_json::to_value(found)?;
                redact::value(&mut found);
                serde_json::to_vec_pretty(&found)?
            }
            Err(failure) => {
                self.missing.push(format!("{name}: {}", failure.into()));
                return Ok(());
            }
        };
        self.add_file(name, &found)
    }

    fn add_file(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.taken_unix_seconds);
        self.archive.append_data(&mut header, name, content)
    }

    fn finish(self) -> io::Result<()> {
        self.archive.into_inner()?.finish()?.commit()
    }
}

/// Adds the latest log of each node that has an error or waits, those that changed last first.
async fn add_logs(session: &Session, bundle: &mut Bundle, nodes: &[Node]) -> io::Result<()> {
    let mut nodes: Vec<_> =
        nodes.iter().filter_map(|it| Some((it.metadata.as_ref()?, it.status.as_ref()?))).collect();
    nodes.retain(|(_, status)| !status.last_error.is_empty() || status.waiting_on.is_some());
    nodes.sort_by_key(|(_, status)| {
        (status.last_error.is_empty(), Reverse(status.provision_state_since.map(|at| at.seconds)))
    });
    if nodes.len() > LOGS_MAX {
        bundle.missing.push(format!("logs: those of {} more nodes", nodes.len() - LOGS_MAX));
    }
    for (metadata, _) in nodes.into_iter().take(LOGS_MAX) {
        let name = format!("logs/{}.log", metadata.id);
        let request = message!(GetNodeLogsRequest { node: metadata.id.clone() });
        match session.client.get_node_logs(request).await {
            Ok(logs) => {
                let missing = logs.missing.iter().map(|it| format!("{name}: conductor {it}"));
                bundle.missing.extend(missing);
                bundle.add_file(&name, redact::text(&logs::to_text(&logs.lines)).as_bytes())?;
            }
            // The cause, such as a missing permission, applies to the other nodes too.
            Err(error) => {
                bundle.missing.push(format!("logs: {}", Failure::from(error)));
                break;
            }
        }
    }
    Ok(())
}

async fn newest_events(session: &Session, after: u64, newest: u64) -> Result<Vec<Value>, Failure> {
    let (mut after, mut found) = (after, Vec::new());
    while after < newest {
        let request = ListEventsRequest {
            after_revision: after,
            page_size: PAGE_SIZE,
            ..ListEventsRequest::default()
        };
        let answer = session.client.list_events(request).await;
        let refused = answer.as_ref().err().and_then(Error::reason);
        if refused == Some(ErrorCode::EventsDropped.reason()) && after > 0 {
            // Fewer events are retained than were requested.
            after = 0;
            continue;
        }
        let page = answer?.events;
        let Some(last) = page.last() else { break };
        after = last.revision;
        found.extend(page.iter().map(|event| json!(Printed::new(event))));
    }
    Ok(found)
}
