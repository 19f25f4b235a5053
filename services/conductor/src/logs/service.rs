//! Serves the logs to the members.

use bessemer_domain::Timestamp;
use bessemer_domain::model::ids::NodeId;
use bessemer_proto::message;
use bessemer_proto::v1::conductor_log_service_server::ConductorLogService;
use bessemer_proto::v1::{LogLine, ReadLogsRequest, ReadLogsResponse};
use bessemer_wire::{time, to_status};
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};

use super::index::{Key, Kind};
use super::lines::Line;
use super::{Logs, files};

impl Logs {
    /// The lines after a position, and the position for the next call.
    async fn read(
        &self,
        node: NodeId,
        is_wanted: impl Fn(&Key) -> bool,
        after: u64,
    ) -> (Vec<Line>, u64) {
        let mut lines = Vec::new();
        let mut saved = Vec::new();
        let position = {
            let store = self.store();
            for (key, entry) in store.index.of(node).filter(|it| is_wanted(it.0)) {
                match &entry.lines {
                    Some(loaded) => lines.extend(loaded.to_vec()),
                    None => saved.push((*key, entry.has_failed)),
                }
            }
            store.position
        };
        if let Some(dir) = self.0.config.dir.clone() {
            let read = move || -> Vec<Line> {
                let read =
                    saved.iter().map(|(key, has_failed)| files::read(&dir, key, *has_failed));
                read.flat_map(Result::unwrap_or_default).collect()
            };
            lines.extend(spawn_blocking(read).await.unwrap_or_default());
        }
        lines.retain(|line| line.position > after);
        lines.sort_by_key(|line| (line.at_micros, line.position));
        let position = lines.iter().map(|line| line.position).fold(position.max(after), u64::max);
        (lines, position)
    }

    fn latest(&self, node: NodeId) -> Option<u64> {
        let latest = self.store().index.of(node).map(|(key, _)| (key.kind, key.since)).max();
        latest.filter(|(kind, _)| *kind != Kind::Console).map(|(_, since)| since)
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ConductorLogService for Logs {
    async fn read_logs(
        &self,
        request: Request<ReadLogsRequest>,
    ) -> Result<Response<ReadLogsResponse>, Status> {
        let request = request.into_inner();
        let node = request.node_id.parse().map_err(to_status)?;
        let stamp = |micros| time::to_proto(Timestamp::from_micros(micros));
        let mut response = message!(ReadLogsResponse { latest: self.latest(node).map(stamp) });
        if let Some(since) = &request.since {
            let since = time::from_proto(since).as_micros();
            let until = request.until.map(|it| time::from_proto(&it).as_micros());
            let is_wanted = |key: &Key| match request.is_console {
                true => key.kind == Kind::Console && key.since == since,
                false => key.is_within(since, until),
            };
            let (lines, position) = self.read(node, is_wanted, request.after).await;
            let line = |Line { at_micros, source, text, .. }| {
                message!(LogLine {
                    at: Some(stamp(at_micros)),
                    source: source.into_str().to_owned(),
                    text
                })
            };
            response.lines = lines.into_iter().map(line).collect();
            response.position = position;
        }
        Ok(Response::new(response))
    }
}
