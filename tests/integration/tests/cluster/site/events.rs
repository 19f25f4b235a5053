//! The hosts' own NATS servers.

use std::collections::BTreeSet;

use async_nats::jetstream::Context;
use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::stream::Stream;
use bessemer_testkit::wait_for;
use futures::StreamExt;
use rustix::process::Signal;

use super::{LIMIT, Site};

async fn connect(site: &Site, host: u8, user: &str) -> anyhow::Result<Context> {
    let password =
        std::fs::read_to_string(site.path(&format!("h{host}/etc/nats-{user}-password")))?;
    let client =
        async_nats::ConnectOptions::with_user_and_password(user.into(), password.trim().into())
            .add_root_certificates(site.path(&format!("h{host}/etc/ca.pem")))
            .connect(format!("tls://{}:4222", site.address(host)))
            .await?;
    Ok(async_nats::jetstream::new(client))
}

async fn stream(site: &Site, host: u8) -> anyhow::Result<Stream> {
    Ok(Box::pin(connect(site, host, "subscriber")).await?.get_stream("BESSEMER_EVENTS").await?)
}

fn signal_server(site: &Site, host: u8, signal: Signal) {
    // Its log lines begin with its process id.
    let log = site.hosts[&host].log();
    let pid =
        log.lines().rev().find_map(|it| it.strip_prefix('[')?.split_once(']')?.0.parse().ok());
    let pid = rustix::process::Pid::from_raw(pid.unwrap()).unwrap();
    rustix::process::kill_process(pid, signal).unwrap();
}

/// Adds 1.5 MB of events.
async fn fill(site: &Site) {
    for number in 0..50 {
        let filler = "x".repeat(30_000);
        site.must(1, &format!("node create --name n{number} --driver ipmi --extra a={filler}"))
            .await;
    }
}

async fn until_trimmed(stream: &Stream) {
    let is_trimmed = async || {
        let bytes = stream.get_info().await.map_err(|it| it.to_string())?.state.bytes;
        (bytes < 900_000).then_some(()).ok_or_else(|| bytes.to_string())
    };
    wait_for("the trim", LIMIT, is_trimmed).await.unwrap();
}

/// Adds an event, and waits until a subscriber finds all of them.
async fn until_complete(site: &Site, host: u8, replicas: usize) {
    site.until(host, "chassis create -o json", "metadata").await;
    let compare = async || {
        let stream = Box::pin(stream(site, host)).await?;
        let info = stream.cached_info();
        let revision = site.json(host, "cluster status").await["status"]["revision"].to_string();
        anyhow::ensure!(info.config.num_replicas == replicas);
        anyhow::ensure!(info.state.messages == revision.trim_matches('"').parse::<u64>()?);
        Ok(())
    };
    wait_for("the stream", LIMIT, async || Box::pin(compare()).await.map_err(|it| it.to_string()))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stream_stays_complete_through_growth_rotation_and_loss() {
    bessemer_runtime::install_tls_provider();
    let mut site = Site::of(1).await;
    // The second event comes when the conductor is connected.
    until_complete(&site, 1, 1).await;
    until_complete(&site, 1, 1).await;
    site.join(2, 1).await;
    site.join(3, 1).await;
    until_complete(&site, 3, 3).await;
    site.must(1, "host rotate-authority").await;
    until_complete(&site, 3, 3).await;
    site.kill(1);
    until_complete(&site, 2, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_user_receives_summaries_and_nothing_else() {
    bessemer_runtime::install_tls_provider();
    let site = Site::of(1).await;
    until_complete(&site, 1, 1).await;
    let password = std::fs::read_to_string(site.path("h1/etc/nats-dashboard-password")).unwrap();
    let client = async_nats::ConnectOptions::with_user_and_password(
        "dashboard".into(),
        password.trim().into(),
    )
    .add_root_certificates(site.path("h1/etc/ca.pem"))
    .connect(format!("tls://{}:4222", site.address(1)))
    .await
    .unwrap();
    let mut all = futures::stream::SelectAll::new();
    for subject in [">", "bessemer.events.>", "_INBOX.>", "bessemer.summaries.>"] {
        all.push(client.subscribe(subject).await.unwrap());
    }
    async_nats::jetstream::new(client.clone()).get_stream("BESSEMER_EVENTS").await.unwrap_err();
    site.must(1, "chassis create").await;
    site.must(1, "chassis create").await;
    let mut created = 0;
    while created < 2 {
        let message = tokio::time::timeout(LIMIT, all.next()).await.unwrap().unwrap();
        assert!(message.subject.starts_with("bessemer.summaries."), "{message:?}");
        created +=
            usize::from(String::from_utf8_lossy(&message.payload).contains("chassis.created"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_hangs_is_reported_and_restarted() {
    bessemer_runtime::install_tls_provider();
    let site = Site::of(1).await;
    until_complete(&site, 1, 1).await;
    signal_server(&site, 1, Signal::STOP);
    site.until(1, "doctor", "host 1, nats: the NATS server does not answer").await;
    until_complete(&site, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limited_stream_waits_for_a_durable_consumer_and_repeats_nothing() {
    bessemer_runtime::install_tls_provider();
    let site = Site::of(1).await;
    site.must(1, "cluster settings nats.limit_mib=1").await;
    until_complete(&site, 1, 1).await;
    let stream = Box::pin(stream(&site, 1)).await.unwrap();
    let config = pull::Config { durable_name: Some("audit".into()), ..Default::default() };
    let consumer = stream.create_consumer(config).await.unwrap();
    fill(&site).await;
    site.until(1, "doctor", "new events wait in the site's history: the durable consumer `audit`")
        .await;

    let mut messages = consumer.messages().await.unwrap();
    let mut revisions = BTreeSet::new();
    let mut read_all = async || {
        let last = site.json(1, "cluster backup all").await["backup"]["revision"].as_u64().unwrap();
        while !(1..=last).all(|it| revisions.contains(&it.to_string())) {
            let message =
                tokio::time::timeout(LIMIT, messages.next()).await.unwrap().unwrap().unwrap();
            let revision = message.headers.as_ref().unwrap().get("Bessemer-Revision").unwrap();
            assert!(revisions.insert(revision.to_string()), "{revision} is repeated");
            message.ack().await.unwrap();
        }
    };
    read_all().await;
    until_trimmed(&stream).await;
    // This subject has no message left.
    site.must(1, "node delete n0").await;
    read_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn record_above_the_streams_message_size_is_omitted() {
    bessemer_runtime::install_tls_provider();
    let site = Site::of(1).await;
    let is_limited = async || {
        let config =
            stream(&site, 1).await.map_err(|it| it.to_string())?.cached_info().config.clone();
        (config.max_bytes > 0).then_some(config).ok_or_else(String::new)
    };
    let mut config = wait_for("the default limit", LIMIT, is_limited).await.unwrap();
    config.max_message_size = 2048;
    Box::pin(connect(&site, 1, "publisher")).await.unwrap().update_stream(config).await.unwrap();
    site.must(1, &format!("node create --name n --driver ipmi --extra a={}", "x".repeat(4000)))
        .await;
    until_complete(&site, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_of_all_servers_after_a_trim_keeps_the_other_messages() {
    bessemer_runtime::install_tls_provider();
    let site = Site::of(3).await;
    fill(&site).await;
    until_complete(&site, 1, 3).await;
    let before = stream(&site, 1).await.unwrap();
    site.must(1, "cluster settings nats.limit_mib=1").await;
    until_trimmed(&before).await;
    (1..=3).for_each(|host| signal_server(&site, host, Signal::KILL));
    let last = before.cached_info().state.last_sequence;
    let read = async || anyhow::Ok(stream(&site, 1).await?.get_raw_message(last).await?);
    let is_kept = async || Box::pin(read()).await.map_err(|it| it.to_string());
    wait_for("the newest message", LIMIT, is_kept).await.unwrap();
}
