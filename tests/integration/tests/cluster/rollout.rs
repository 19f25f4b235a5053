//! Rollouts on real processes: a bad image stops at its canary, and a good one completes within its
//! limits while processes are killed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::health_check::Kind;
use bessemer_proto::v1::{
    CreateNodeRequest, CreateRolloutRequest, GetRolloutRequest, HealthCheck, NodeSpec, RolloutSpec,
    RolloutStatus,
};
use bessemer_testkit::{
    Cluster, Options, deployment_of, digest_of_file, prost_struct, settled_history, verb, wait_for,
    with_partition_table,
};
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Enough that each component is killed during deployments. `BESSEMER_ROLLOUT_MACHINES` overrides
/// it.
const MACHINES: usize = 16;

const CANARY: u32 = 2;
const MAX_IN_FLIGHT: u32 = 6;

/// The timeout per machine, which takes seconds on a slow CPU.
const LIMIT_EACH: Duration = Duration::from_secs(30);

async fn fleet(cluster: &Cluster) -> Vec<String> {
    let machines = std::env::var("BESSEMER_ROLLOUT_MACHINES");
    let machines = machines.map_or(MACHINES, |machines| machines.parse().unwrap());
    let names: Vec<_> = (0..machines).map(|number| format!("n{number:03}")).collect();
    let available = names.iter().enumerate().map(async |(number, name)| {
        let spec = NodeSpec {
            driver: "fake".to_owned(),
            driver_info: Some(prost_struct([("disk_bytes", "67108864")])),
            automated_clean: Some(false),
            ..NodeSpec::default()
        };
        let node = CreateNodeRequest {
            name: name.clone(),
            spec: Some(spec),
            port_addresses: vec![format!("52:54:00:00:{:02x}:{:02x}", number >> 8, number & 255)],
            ..CreateNodeRequest::default()
        };
        cluster.client.create_node(node).await.unwrap();
        cluster.client.manage_node(verb(name)).await.unwrap();
        cluster.until_state(name, "manageable").await.unwrap();
        cluster.client.provide_node(verb(name)).await.unwrap();
        cluster.until_state(name, "available").await.unwrap();
    });
    join_all(available).await;
    names
}

fn image(cluster: &Cluster) -> PathBuf {
    let path = cluster.home().join("small.raw");
    std::fs::write(&path, with_partition_table(vec![7; 1 << 20])).unwrap();
    path
}

async fn status(cluster: &Cluster, rollout: &str) -> Result<RolloutStatus, String> {
    let request = GetRolloutRequest { rollout: rollout.to_owned(), stale_ok: false };
    let rollout = cluster.client.get_rollout(request).await.map_err(|error| error.to_string())?;
    Ok(rollout.status.unwrap())
}

/// A health endpoint for the deployed systems, each healthy on its second check. Returns its
/// address and the systems that were checked.
async fn systems() -> (String, Arc<Mutex<BTreeSet<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let asked = Arc::new(Mutex::new(BTreeSet::new()));
    let all = Arc::clone(&asked);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap_or_default();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let name = request.split_whitespace().nth(1).unwrap_or_default().to_owned();
            let is_first = all.lock().insert(name);
            let code = if is_first { "503 Service Unavailable" } else { "200 OK" };
            let answer =
                format!("HTTP/1.1 {code}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            stream.write_all(answer.as_bytes()).await.ok();
        }
    });
    (address, asked)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_stops_at_the_canary_and_a_good_one_survives_every_kill() {
    let mut cluster =
        Cluster::start(&Options { nats: false, ..Options::replicated_site() }).await.unwrap();
    let names = fleet(&cluster).await;
    let image = image(&cluster);

    // Through the CLI.
    let (source, wrong) = (image.display().to_string(), "0".repeat(64));
    let count = names.len().to_string();
    let apply = [
        ["rollout", "apply", "--name", "bad", "--select", "state=available", "--image", &source]
            .as_slice(),
        &["--checksum", &wrong, "--max-nodes", &count, "--wait", "--timeout", "10m"],
    ]
    .concat();
    let output = cluster.bessemer(&[1, 2, 3], &apply).unwrap();
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(1), "{out}{err}");
    assert!(err.contains("has stopped: the canary failed"), "{err}");
    assert!(out.contains(&format!("{count} take part")), "{out}");
    let bad = status(&cluster, "bad").await.unwrap();
    assert_eq!((bad.failed_count, bad.pending_count as usize), (1, names.len() - 1));
    let output = cluster.bessemer(&[1, 2, 3], &["rollout", "abort", "bad"]).unwrap();
    assert!(output.status.success(), "{output:?}");

    let (address, asked) = systems().await;
    let spec = RolloutSpec {
        deployment: Some(deployment_of(&image, &digest_of_file(&image).unwrap())),
        canary: CANARY,
        max_in_flight: MAX_IN_FLIGHT,
        max_failed_percent: Some(0),
        health_check: Some(HealthCheck {
            kind: Some(Kind::Url(format!("http://{address}/{{name}}"))),
            limit_seconds: 600,
        }),
        ..RolloutSpec::default()
    };
    let request = CreateRolloutRequest {
        name: "good".to_owned(),
        // The one that failed may be deployed again.
        nodes: names.clone(),
        spec: Some(spec),
        ..CreateRolloutRequest::default()
    };
    cluster.client.create_rollout(request).await.unwrap();
    let limit = LIMIT_EACH * u32::try_from(names.len()).unwrap();
    for quarter in 1..=4 {
        let wanted = names.len() * quarter / 4;
        wait_for(&format!("{wanted} deployed machines"), limit, async || {
            let status = status(&cluster, "good").await?;
            let is_over = status.succeeded_count as usize >= wanted;
            if is_over { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await
        .unwrap();
        match quarter {
            1 => {
                let leader = cluster.leader().await.unwrap();
                cluster.members[leader].kill();
                cluster.members[leader].restart().unwrap();
            }
            2 => {
                cluster.conductors[0].kill();
                cluster.conductors[0].restart().unwrap();
            }
            3 => {
                cluster.members.iter_mut().for_each(|member| member.kill());
                cluster.conductors[1].kill();
                cluster.members.iter_mut().for_each(|member| member.restart().unwrap());
                cluster.conductors[1].restart().unwrap();
            }
            _ => {}
        }
    }
    let good = status(&cluster, "good").await.unwrap();
    assert_eq!((good.state.as_str(), good.failed_count), ("completed", 0), "{good:?}");
    assert_eq!(asked.lock().len(), names.len(), "every system was asked");
    judge(&cluster, names.len()).await;
}

/// Checks from the events, not the rollout's status, that the concurrency limit held and that no
/// machine was deployed twice.
async fn judge(cluster: &Cluster, machines: usize) {
    let (mut in_flight, mut most) = (BTreeSet::new(), 0);
    let mut deployed = BTreeMap::<String, usize>::new();
    let mut is_good = false;
    for event in settled_history(cluster).await.unwrap() {
        let record: Value = serde_json::from_slice(&event.record).unwrap();
        let data = &record["event"]["data"];
        is_good |= data["spec"]["name"] == "good";
        if !is_good {
            continue;
        }
        match event.r#type.as_str() {
            "node.deployment_requested" => {
                in_flight.insert(event.subject.clone());
                *deployed.entry(event.subject.clone()).or_default() += 1;
            }
            "rollout.node_ended" => {
                assert!(in_flight.remove(&format!("node/{}", data["node"].as_str().unwrap())));
            }
            _ => {}
        }
        most = most.max(in_flight.len());
        assert!(in_flight.len() <= MAX_IN_FLIGHT as usize, "revision {}", event.revision);
    }
    assert_eq!(most, MAX_IN_FLIGHT as usize, "it went as fast as it may");
    assert_eq!(deployed.len(), machines);
    assert!(deployed.values().all(|count| *count == 1), "{deployed:?}");
}
