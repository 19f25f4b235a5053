//! Keeps this member and the site in step: applies the site's rules, and reports its own files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_access::oidc::Provider;
use bessemer_domain::site::{SiteCommand, settings};
use bessemer_domain::{RequestError, State};
use bessemer_runtime::telemetry;
use tokio::time::sleep;

use crate::handlers::api::{Api, now};

const FOLLOW_INTERVAL: Duration = Duration::from_millis(20);
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// Where the members' files disagree at an upgrade, the leader's values stay in force.
const FOLLOWER_DELAY: Duration = Duration::from_secs(2);

/// One member's file must not make the others delete events, enroll machines or send traces.
const LOCAL_KEYS: [&str; 3] =
    [settings::EVENT_RETENTION.name, settings::DISCOVERY_DRIVER.name, settings::OTLP_ENDPOINT.name];

pub(crate) async fn follow(api: Arc<Api>) {
    let mut applied = api.ledger.applied();
    loop {
        let site = api.site();
        let cluster_id = api.ledger.look(State::cluster_id);
        api.refresh_access();
        telemetry::follow_site(site.stated(settings::OTLP_ENDPOINT.name));
        while api.ledger.look(|it| Arc::ptr_eq(it.site(), &site) && it.cluster_id() == cluster_id) {
            sleep(FOLLOW_INTERVAL).await;
            if applied.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Keeps the identity provider as the site's settings and their files describe it. A host that was
/// down gets the files after the settings.
pub(crate) async fn follow_provider(api: Arc<Api>) {
    let mut applied = (api.config.oidc.clone(), Vec::new());
    loop {
        let wanted = api.provider_config();
        if wanted != applied {
            let provider = wanted.0.as_ref().map(Provider::new).transpose();
            let provider = provider.inspect_err(|error| tracing::warn!(%error, "no sign-in"));
            api.guard.trust(provider.ok().flatten());
            applied = wanted;
        }
        sleep(REPORT_INTERVAL).await;
    }
}

pub(crate) async fn report_files(api: Arc<Api>) {
    api.ledger.converted().await;
    let started = Instant::now();
    loop {
        if let Err(error) =
            report(&api, api.is_leader() || started.elapsed() > FOLLOWER_DELAY).await
        {
            tracing::warn!(%error, "this member's settings and tokens are not recorded yet");
        }
        sleep(REPORT_INTERVAL).await;
    }
}

async fn report(api: &Api, with_settings: bool) -> Result<(), RequestError> {
    let changes = || {
        let member = api.config.member_id;
        let members = api.member_ids();
        let mut values = api.file_settings.clone();
        values.retain(|key, _| !LOCAL_KEYS.contains(&key.as_str()));
        let mut changes = vec![SiteCommand::ReportTokens {
            member,
            tokens: api.file_tokens(),
            members: members.clone(),
        }];
        changes.extend(with_settings.then_some(SiteCommand::ReportSettings {
            member,
            values,
            members,
        }));
        changes.retain(|change| api.site().is_changed_by(change, now()));
        changes
    };
    if changes().is_empty() || api.ledger.catch_up().await.is_err() {
        return Ok(());
    }
    api.report_site(changes()).await
}
