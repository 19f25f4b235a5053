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
            tracing::warn!(%error, "this API service's settings and tokens are not recorded yet");
        }
        sleep(REPORT_INTERVAL).await;
    }
}

async fn report(api: &Api, with_settings: bool) -> Result<(), RequestError> {
    let changes = || {
        let member = api.config.member_id;
        let members = api.member_ids();
        let mut changes =
            vec![SiteCommand::ReportTokens { member, tokens: api.file_tokens(), members }];
        changes.extend(with_settings.then(|| api.report_of_settings()));
        changes.retain(|change| api.site().is_changed_by(change, now()));
        changes
    };
    if changes().is_empty() || api.ledger.catch_up().await.is_err() {
        return Ok(());
    }
    api.report_site(changes()).await
}
