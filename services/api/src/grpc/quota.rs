//! The limits on what one user's calls may hold on a member. All users of a project share one
//! quota. Services have none.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bessemer_access::Identity;
use parking_lot::Mutex;

/// A resource of which a caller has a limited amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resource {
    Calls,
    Streams,
    /// The bytes of decoded requests that are being handled.
    RequestBytes,
    UnsentBytes,
}

/// The limit of each [`Resource`], in their order.
type Limits = [usize; 4];

const OF_PROJECT: Limits = [1024, 256, 128 << 20, 64 << 20];
const OF_ALL_PROJECTS: Limits = [usize::MAX, usize::MAX, 512 << 20, 512 << 20];
const OF_SITE_USER: Limits = [65_536, 16_384, 512 << 20, 512 << 20];

/// Requests and responses up to this size are never refused. The limit on calls bounds them.
const SMALL_BYTES: usize = 16 << 10;

#[derive(Debug, thiserror::Error)]
#[error("{holder} has reached its limit of {} on this API service; retry later", describe(*.resource, *.limit))]
pub(super) struct Exhausted {
    holder: String,
    resource: Resource,
    limit: usize,
}

fn describe(resource: Resource, limit: usize) -> String {
    match resource {
        Resource::Calls => format!("{limit} open calls"),
        Resource::Streams => format!("{limit} open streams"),
        Resource::RequestBytes => format!("{} MiB of requests in progress", limit >> 20),
        Resource::UnsentBytes => format!("{} MiB of unread responses", limit >> 20),
    }
}

/// The quotas of the callers that have an open call.
#[derive(Debug)]
pub(super) struct Quotas {
    by_holder: Mutex<HashMap<String, Weak<Quota>>>,
    of_all_projects: Arc<Quota>,
}

#[derive(Debug)]
pub(super) struct Quota {
    holder: String,
    limits: Limits,
    used: [AtomicUsize; 4],
    parent: Option<Arc<Self>>,
}

/// An amount that is in use until this is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    quota: Arc<Quota>,
    resource: Resource,
    amount: usize,
}

impl Default for Quotas {
    fn default() -> Self {
        let of_all_projects =
            Quota::new("the sum of all projects".to_owned(), OF_ALL_PROJECTS, None);
        Self { by_holder: Mutex::default(), of_all_projects }
    }
}

impl Quotas {
    pub(super) fn of(&self, user: &Identity) -> Arc<Quota> {
        let (holder, limits, parent) = match &user.project {
            Some(project) => {
                (format!("project {project}"), OF_PROJECT, Some(&self.of_all_projects))
            }
            None => (format!("user {}", user.name), OF_SITE_USER, None),
        };
        let mut all = self.by_holder.lock();
        all.get(&holder).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, quota| quota.strong_count() > 0);
            let quota = Quota::new(holder.clone(), limits, parent.cloned());
            all.insert(holder, Arc::downgrade(&quota));
            quota
        })
    }
}

impl Quota {
    fn new(holder: String, limits: Limits, parent: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self { holder, limits, used: Default::default(), parent })
    }

    fn with_parent(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.parent.as_deref())
    }

    pub(super) fn charge(
        self: &Arc<Self>,
        resource: Resource,
        amount: usize,
    ) -> Result<Charge, Exhausted> {
        let index = resource as usize;
        let is_small = [Resource::RequestBytes, Resource::UnsentBytes].contains(&resource)
            && amount <= SMALL_BYTES;
        let charge = Charge { quota: Arc::clone(self), resource, amount };
        let mut exhausted = None;
        for quota in self.with_parent() {
            let used = quota.used[index].fetch_add(amount, Ordering::Relaxed) + amount;
            if used > quota.limits[index] && !is_small {
                let limit = quota.limits[index];
                exhausted.get_or_insert_with(|| Exhausted {
                    holder: quota.holder.clone(),
                    resource,
                    limit,
                });
            }
        }
        exhausted.map_or(Ok(charge), Err)
    }
}

impl Charge {
    pub(super) const fn amount(&self) -> usize {
        self.amount
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        for quota in self.quota.with_parent() {
            quota.used[self.resource as usize].fetch_sub(self.amount, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_a_project_share_a_quota_that_other_projects_do_not() {
        let quotas = Quotas::default();
        let of = |uri: &str| quotas.of(&format!("bessemer://operator/{uri}").parse().unwrap());
        let held = of("anna?project=red").charge(Resource::UnsentBytes, 64 << 20).unwrap();
        let more = |uri| of(uri).charge(Resource::UnsentBytes, 1 << 20);
        let refusal = more("bob?project=red").unwrap_err().to_string();
        assert!(refusal.contains("project red") && refusal.contains("64 MiB"), "{refusal}");
        of("bob?project=red").charge(Resource::UnsentBytes, SMALL_BYTES).unwrap();
        more("carl?project=blue").unwrap();
        more("anna").unwrap();
        drop(held);
        more("bob?project=red").unwrap();
    }
}
