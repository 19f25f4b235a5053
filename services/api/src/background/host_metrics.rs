//! The status of this host's manager as metrics of the member, which can also report that the
//! manager has stopped. A member without a host has no such series.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::site::settings;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::handlers::api::Api;
use crate::upstream::hosts;

const INTERVAL: Duration = Duration::from_secs(5);

type ByHost = Family<[(&'static str, u64); 1], Gauge>;

pub(crate) struct HostMetrics {
    manager_up: ByHost,
    failing_tasks: ByHost,
    backup_at: ByHost,
    backup_interval: ByHost,
    authority_expires_at: ByHost,
}

impl HostMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let mut gauge = |name: &str, help: &str| {
            let gauge = ByHost::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        Self {
            manager_up: gauge("host_manager_up", "1 if the host manager responds"),
            failing_tasks: gauge("host_failing_tasks", "Tasks of the host manager that fail"),
            backup_at: gauge("host_backup_timestamp_seconds", "Newest backup; 0 without one"),
            backup_interval: gauge("host_backup_interval_seconds", "0 if backups are off"),
            authority_expires_at: gauge(
                "host_authority_expires_timestamp_seconds",
                "Expiry of the site's authority",
            ),
        }
    }

    /// Never returns. The last values stay while the manager is silent.
    pub(crate) async fn update(self, api: Arc<Api>) -> std::io::Result<()> {
        let id = api.config.member_id;
        let set = |gauge: &ByHost, value| gauge.get_or_create(&[("host", id)]).set(value);
        loop {
            let site = api.site();
            if let Some(host) = site.hosts.get(&id) {
                let status = hosts::status(&api.transport, host).await;
                set(&self.manager_up, status.is_ok().into());
                let minutes = site.setting(settings::BACKUP_INTERVAL).unwrap_or(0);
                set(&self.backup_interval, minutes.cast_signed() * 60);
                if let Ok(status) = status {
                    set(&self.failing_tasks, status.errors.len() as i64);
                    set(&self.backup_at, status.last_backup_at.unwrap_or_default().seconds);
                    if let Some(at) = status.authority_expires_at {
                        set(&self.authority_expires_at, at.seconds);
                    }
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
