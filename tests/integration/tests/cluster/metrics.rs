//! The served metrics match the documentation, the alerts and the Grafana dashboard.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use bessemer_proto::v1::{CleanNodeRequest, RequestedStep};
use bessemer_testkit::{
    Cluster, Options, Process, deployment_of, free_port, verb, wait_for, with_partition_table,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The timeout for a process's metrics and health to reflect a change.
const LIMIT: Duration = Duration::from_secs(120);

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{ROOT}/{path}")).unwrap()
}

/// The metrics in the tables of the documentation.
fn documented() -> BTreeSet<String> {
    let document = read("docs/reference/metrics.md");
    let rows = document.lines().filter_map(|line| line.strip_prefix("| `bessemer_"));
    rows.map(|row| format!("bessemer_{}", row.split('`').next().unwrap())).collect()
}

/// The metrics that are named anywhere in a text, histograms by their own name.
fn named(text: &str) -> BTreeSet<String> {
    let is_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    text.split(|character| !is_name(character))
        .filter(|word| word.starts_with("bessemer_"))
        .map(|word| {
            let histogram =
                ["_bucket", "_sum", "_count"].iter().find_map(|it| word.strip_suffix(it));
            histogram.unwrap_or(word).to_owned()
        })
        .collect()
}

/// The metrics that a process serves.
fn served(metrics: &str) -> BTreeSet<String> {
    let types = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    types
        .map(|line| match line.split_once(' ').unwrap() {
            (name, "counter") => format!("{name}_total"),
            (name, _) => name.to_owned(),
        })
        .collect()
}

async fn get(http: &reqwest::Client, url: &str) -> Result<(u16, String), String> {
    let answer = http.get(url).send().await.map_err(|error| error.to_string())?;
    let status = answer.status().as_u16();
    Ok((status, answer.text().await.map_err(|error| error.to_string())?))
}

#[test]
fn alerts_and_grafana_dashboard_use_documented_metrics() {
    let documented = documented();
    for file in ["alerts.yaml", "grafana-dashboard.json"] {
        let used = named(&read(&format!("deploy/observability/{file}")));
        assert!(used.len() > 5, "{file} uses {used:?}");
        let unknown: Vec<_> = used.difference(&documented).collect();
        assert!(unknown.is_empty(), "{file} uses {unknown:?}");
    }
}

#[tokio::test]
async fn served_metrics_match_documentation() -> anyhow::Result<()> {
    let options = Options { conductors: 1, ..Options::replicated_site() };
    let mut cluster = Cluster::start(&options).await?;
    let content = with_partition_table(vec![7; 1 << 20]);
    let image = cluster.home().join("disk.raw");
    std::fs::write(&image, &content)?;
    cluster.available_node("m1", 64 << 20).await?;
    cluster.deploy("m1", deployment_of(&image, &hex::encode(Sha256::digest(&content)))).await?;
    cluster.until_state("m1", "active").await?;

    let http = crate::http::client(&cluster);
    let mut all = BTreeSet::new();
    for process in ["api-1", "api-2", "api-3", "conductor-0", "image-cache-0"] {
        let url = cluster.metrics_url(process)?;
        assert_eq!(get(&http, &format!("{url}/healthz")).await.unwrap(), (200, "ok\n".to_owned()));
        assert_eq!(
            get(&http, &format!("{url}/readyz")).await.unwrap(),
            (200, "ready\n".to_owned())
        );
        let (_, metrics) = get(&http, &format!("{url}/metrics")).await.unwrap();
        assert!(metrics.ends_with("# EOF\n"), "{metrics}");
        all.extend(served(&metrics));
    }
    // Nobody is refused here; the TLS tests cover those metrics.
    let (refusals, others): (BTreeSet<_>, BTreeSet<_>) =
        documented().into_iter().partition(|it| it.ends_with("_access_refused_total"));
    assert_eq!(refusals.len(), 3, "{refusals:?}");
    // The tests of sites look at those of a host.
    let (of_host, others): (BTreeSet<_>, BTreeSet<_>) =
        others.into_iter().partition(|it| it.starts_with("bessemer_api_host_"));
    assert_eq!(of_host.len(), 5, "{of_host:?}");
    assert_eq!(all, others);

    let conductor = cluster.metrics_url("conductor-0")?;
    let (_, metrics) = get(&http, &format!("{conductor}/metrics")).await.unwrap();
    let written =
        "bessemer_conductor_steps_total{step=\"deploy.write_image\",outcome=\"completed\"} 1";
    assert!(metrics.contains(written), "{metrics}");
    wait_for("events that are all published", LIMIT, async || {
        let (_, metrics) = get(&http, &format!("{conductor}/metrics")).await?;
        let wanted = "bessemer_conductor_publication_lag_seconds 0.0";
        metrics.contains(wanted).then_some(()).ok_or(metrics)
    })
    .await?;
    let cache = cluster.metrics_url("image-cache-0")?;
    let (_, metrics) = get(&http, &format!("{cache}/metrics")).await.unwrap();
    for line in [
        "bessemer_image_cache_requests_total{result=\"miss\"} 1",
        "bessemer_image_cache_preparations_total{outcome=\"PREPARED\"} 1",
        "bessemer_image_cache_preparations_running 0",
        "bessemer_image_cache_images 1",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }

    // Without a quorum the member is not ready, and the conductor loses its lease.
    cluster.members.truncate(1);
    for (process, reasons) in [
        ("api-1", ["no leader is known", "too few of the other voters answer"]),
        ("conductor-0", ["holds no lease"; 2]),
    ] {
        let url = format!("{}/readyz", cluster.metrics_url(process)?);
        wait_for(&format!("{process} that is not ready"), LIMIT, async || {
            match get(&http, &url).await? {
                (503, said) if reasons.iter().any(|reason| said.contains(reason)) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

/// A Prometheus with the shipped alert rules, their delays shortened from minutes to a second.
struct Prometheus {
    _process: Process,
    url: String,
}

impl Prometheus {
    fn start(cluster: &Cluster, targets: &[(&str, &[&str])]) -> anyhow::Result<Self> {
        let directory = cluster.home().join("prometheus");
        std::fs::create_dir(&directory)?;
        let rules = read("deploy/observability/alerts.yaml");
        let rules = rules.lines().map(|line| match line.split_once("for: ") {
            Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 1s\n"),
            _ => format!("{line}\n"),
        });
        std::fs::write(directory.join("alerts.yaml"), rules.collect::<String>())?;
        let jobs = targets.iter().map(|(job, processes)| {
            let address = |process: &&str| {
                let url = cluster.metrics_url(process)?;
                anyhow::Ok(url.trim_start_matches("https://").to_owned())
            };
            let addresses = processes.iter().map(address).collect::<anyhow::Result<Vec<_>>>()?;
            anyhow::Ok(json!({
                "job_name": job,
                "scheme": "https",
                "tls_config": {"ca_file": cluster.pki.as_ref().unwrap().ca_file()},
                "static_configs": [{"targets": addresses}],
            }))
        });
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": jobs.collect::<anyhow::Result<Vec<_>>>()?,
        });
        // JSON is YAML.
        std::fs::write(directory.join("prometheus.yaml"), config.to_string())?;
        let address = format!("127.0.0.1:{}", free_port());
        let arguments = [
            format!("--config.file={}", directory.join("prometheus.yaml").display()),
            format!("--storage.tsdb.path={}", directory.join("data").display()),
            format!("--web.listen-address={address}"),
        ];
        let program = Path::new("prometheus");
        let process = Process::start("prometheus", program, &arguments, &directory)?;
        Ok(Self { _process: process, url: format!("http://{address}/api/v1/alerts") })
    }

    /// The alerts that fire now.
    async fn firing(&self) -> Result<BTreeSet<String>, String> {
        let (_, answer) = get(&reqwest::Client::new(), &self.url).await?;
        let answer: Value = serde_json::from_str(&answer).map_err(|error| error.to_string())?;
        let alerts = answer["data"]["alerts"].as_array().ok_or_else(|| answer.to_string())?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        Ok(firing.filter_map(|alert| Some(alert["labels"]["alertname"].as_str()?.into())).collect())
    }

    async fn until_fires(&self, alert: &str) -> anyhow::Result<()> {
        wait_for(&format!("alert {alert}"), LIMIT, async || {
            let firing = self.firing().await?;
            if firing.contains(alert) { Ok(()) } else { Err(format!("{firing:?} fire")) }
        })
        .await
    }
}

#[tokio::test]
async fn alerts_fire_when_a_conductor_is_killed_and_when_a_node_is_stuck() -> anyhow::Result<()> {
    let options = Options { conductors: 2, ..Options::site() };
    let mut cluster = Cluster::start(&options).await?;
    cluster.enrol("m1", 64 << 20).await?;
    cluster.client.manage_node(verb("m1")).await?;
    cluster.until_state("m1", "manageable").await?;
    let targets: [(&str, &[&str]); 3] = [
        ("bessemer-api", &["api-1"]),
        ("bessemer-conductor", &["conductor-0", "conductor-1"]),
        ("bessemer-image-cache", &["image-cache-0"]),
    ];
    let prometheus = Prometheus::start(&cluster, &targets)?;
    wait_for("a watched cluster without alerts", LIMIT, async || {
        match prometheus.firing().await? {
            firing if firing.is_empty() => Ok(()),
            firing => Err(format!("{firing:?} fire")),
        }
    })
    .await?;

    // The hold is never released, so it soon passes half of its timeout.
    let hold =
        RequestedStep { step: "hold".to_owned(), limit_seconds: 60, ..RequestedStep::default() };
    let clean = CleanNodeRequest {
        command_id: uuid::Uuid::new_v4().to_string(),
        node: "m1".to_owned(),
        plugin_steps: vec![hold],
        ..CleanNodeRequest::default()
    };
    cluster.client.clean_node(clean).await?;
    prometheus.until_fires("BessemerNodesLate").await?;
    cluster.conductors[0].kill();
    prometheus.until_fires("BessemerConductorGone").await
}
