//! Tells retired hosts to stop whenever they return, and reports those that keep running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_domain::site::{Credential, ports};
use bessemer_proto::v1::cluster_service_client::ClusterServiceClient;
use bessemer_proto::v1::host_service_client::HostServiceClient;
use bessemer_proto::{CLUSTER_METADATA, message, v1};
use bessemer_runtime::tls::unauthenticated_channel;
use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request};

use super::{INTERVAL, Manager};
use crate::Error;
use crate::files::record::{from_json, to_json};
use crate::files::secrets::Secrets;
use crate::plan::retirement::{self, Notice, proofs};

/// Returning members grant no lease for three times as long.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a host gets to stop.
const REPORT_DELAY: Duration = Duration::from_secs(10);

pub(super) async fn run(manager: Arc<Manager>) -> Result<(), Error> {
    let mut answering_since = BTreeMap::new();
    loop {
        let record = manager.record.lock().await.clone();
        let mut keys = Vec::from_iter(Secrets::read(&manager.dirs.etc()).map(|it| it.ca_key));
        // A lost host may have been one phase further in a rotation.
        let next = record.rotations.get(&Credential::Authority);
        keys.extend(next.and_then(|it| Some(from_json::<(String, String)>(&it.value, "").ok()?.1)));
        let own = manager.own();
        let mut visits = Vec::new();
        let mut hosts = BTreeSet::from_iter(record.retirements.hosts);
        // A host may have been lost before it made the move that this one has recorded.
        hosts.extend(
            manager.view().iter().flat_map(|it| retirement::of(it, &Default::default()).hosts),
        );
        for (host_id, address) in hosts {
            let restoration = record.retirements.restoration.clone();
            let notice = Notice {
                cluster_id: own.cluster_id,
                host_id,
                address,
                sender_id: own.id,
                sender_address: own.address,
                replaced: record.retirements.replaced.clone(),
                restoration,
            };
            visits.push(visit(notice, &keys));
        }
        let (answers, ()) = tokio::join!(join_all(visits), sleep(INTERVAL));
        let mut answers: BTreeMap<_, _> = answers.into_iter().flatten().collect();
        answering_since.retain(|id, _| answers.contains_key(id));
        answers.retain(|id, _| {
            answering_since.entry(*id).or_insert_with(Instant::now).elapsed() > REPORT_DELAY
        });
        let text = answers.into_values().collect::<Vec<_>>().join("; ");
        manager.report(
            "retired hosts",
            if text.is_empty() { Ok(()) } else { Err(Error::RetiredHostAnswers(text)) },
        );
    }
}

/// Returns the host's id and a description, if it answers.
async fn visit(notice: Notice, ca_keys: &[String]) -> Option<(u64, String)> {
    let Notice { host_id, address, .. } = notice;
    let text = to_json(&notice);
    let proofs = ca_keys.iter().flat_map(|key| proofs(key, &text)).collect();
    let request = message!(v1::DeliverRetirementRequest { notice: text, proofs });
    let mut manager =
        HostServiceClient::new(unauthenticated_channel((address, ports::MANAGER).into()));
    let delivery = timeout(TIMEOUT, manager.deliver_retirement(request));
    let reason = match tokio::join!(delivery, has_member(&notice)) {
        (Ok(Ok(response)), _) if !response.get_ref().refusal.is_empty() => {
            response.into_inner().refusal
        }
        (_, true) => "its manager is down, too old, or has not stopped its API service".to_owned(),
        (_, false) => return None,
    };
    Some((host_id, format!("retired host {host_id} at {address} still answers: {reason:.200}")))
}

/// A member of any other cluster responds with another code.
async fn has_member(notice: &Notice) -> bool {
    let channel = unauthenticated_channel((notice.address, ports::MEMBER).into());
    let mut request = Request::new(v1::GetStatusRequest {});
    if let Some(Ok(id)) = notice.cluster_id.map(|it| it.to_string().parse()) {
        request.metadata_mut().insert(CLUSTER_METADATA, id);
    }
    let response = timeout(TIMEOUT, ClusterServiceClient::new(channel).get_status(request)).await;
    matches!(response, Ok(Err(status)) if status.code() == Code::Unauthenticated)
}
