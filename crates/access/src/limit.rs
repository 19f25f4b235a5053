//! Rate limits: requests by caller, and failed sign-ins by source address.
//!
//! The limits are per process.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use bessemer_runtime::tls::network_of;
use governor::clock::{Clock, DefaultClock};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use serde::{Deserialize, Serialize};

use crate::table::Need;
use crate::{Refusal, Who};

/// The burst and refill interval of failed sign-ins from one address. They tolerate typos, and slow
/// down guessing.
const SIGN_INS: (NonZeroU32, Duration) =
    (NonZeroU32::new(10).expect("ten is not zero"), Duration::from_secs(5));

/// Idle callers are evicted whenever the number of callers is a multiple of this.
const FORGET_EVERY: usize = 1024;

/// The `[rate_limits]` table: the limits for each caller at one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RateLimits {
    /// Limit for each caller with a user role, or for each address if there is no authentication. Unlimited if unset.
    pub people: Option<RateLimit>,
    /// Limit for each service, and for each address of agents and monitoring. Unlimited if unset.
    pub services: Option<RateLimit>,
}

/// The request limit for one caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// The sustained rate.
    pub requests_per_second: NonZeroU32,
    /// The number of requests allowed at once after an idle period.
    pub burst: NonZeroU32,
}

/// The state of the rate limiters.
#[derive(Debug)]
pub(crate) struct Limits {
    people: Option<Limiter>,
    services: Option<Limiter>,
    sign_ins: Limiter,
}

impl Limits {
    pub(crate) fn new(limits: RateLimits) -> Self {
        let requests = |field: &str, limit: RateLimit| {
            let RateLimit { requests_per_second, burst } = limit;
            Limiter {
                allowed: format!(
                    "rate_limits.{field} allows {requests_per_second} requests a second and {burst} at once"
                ),
                callers: RateLimiter::keyed(
                    Quota::per_second(requests_per_second).allow_burst(burst),
                ),
            }
        };
        let (at_once, pause) = SIGN_INS;
        let quota = Quota::with_period(pause).expect("the pause is not zero").allow_burst(at_once);
        Self {
            people: limits.people.map(|limit| requests("people", limit)),
            services: limits.services.map(|limit| requests("services", limit)),
            sign_ins: Limiter {
                allowed: format!(
                    "{at_once} sign-ins may fail at once, and then one every {} seconds",
                    pause.as_secs()
                ),
                callers: RateLimiter::keyed(quota),
            },
        }
    }

    /// Whether requests are counted at all.
    pub(crate) const fn count_requests(&self) -> bool {
        self.people.is_some() || self.services.is_some()
    }

    /// Counts a request.
    pub(crate) fn request(
        &self,
        who: &Who,
        what: &str,
        need: Option<Need>,
        address: Option<IpAddr>,
    ) -> Result<(), Refusal> {
        let is_of_a_person = match who {
            Who::Known(identity) => identity.role.is_of_a_person(),
            // An unauthenticated caller may be a service, so only user-only calls count as a
            // user's.
            Who::Unasked(_) | Who::Nobody => need.is_some_and(Need::is_user_only),
        };
        let limiter = if is_of_a_person { &self.people } else { &self.services };
        let Some(limiter) = limiter else { return Ok(()) };
        match who {
            Who::Known(identity) => limiter.take(identity.to_string(), what),
            Who::Unasked(_) | Who::Nobody => limiter.take(origin(address), what),
        }
    }

    /// Counts a failed sign-in, or an attempt before its expensive check.
    pub(crate) fn sign_in(&self, what: &str, address: Option<IpAddr>) -> Result<(), Refusal> {
        self.sign_ins.take(origin(address), what)
    }
}

#[derive(Debug)]
struct Limiter {
    /// Describes the limit in error messages.
    allowed: String,
    callers: DefaultKeyedRateLimiter<String>,
}

impl Limiter {
    fn take(&self, caller: String, what: &str) -> Result<(), Refusal> {
        let count = self.callers.len();
        if count > 0 && count.is_multiple_of(FORGET_EVERY) {
            self.callers.retain_recent();
        }
        self.callers.check_key(&caller).map_err(|until| Refusal::TooMany {
            who: caller,
            what: what.to_owned(),
            allowed: self.allowed.clone(),
            retry_after: until.wait_time_from(DefaultClock::default().now()),
        })
    }
}

/// The limiter's key for a source address.
fn origin(address: Option<IpAddr>) -> String {
    match address.map(network_of) {
        None => "an unknown address".to_owned(),
        Some(IpAddr::V4(address)) => address.to_string(),
        Some(IpAddr::V6(network)) => format!("{network}/64"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::rpc;

    const ADDRESS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)));

    fn limit(requests_per_second: u32, burst: u32) -> Option<RateLimit> {
        let number = |number| NonZeroU32::new(number).unwrap();
        Some(RateLimit { requests_per_second: number(requests_per_second), burst: number(burst) })
    }

    fn known(uri: &str) -> Who {
        Who::Known(uri.parse().unwrap())
    }

    /// The number of accepted calls out of 20.
    fn through(limits: &Limits, who: &Who, call: &str, address: Option<IpAddr>) -> usize {
        let call = format!("bessemer.v1.{call}");
        let calls = (0..20).filter(|_| limits.request(who, &call, rpc(&call), address).is_ok());
        calls.count()
    }

    #[test]
    fn limits_each_user_separately_and_not_services() {
        let limits = Limits::new(RateLimits { people: limit(1, 5), services: None });
        let list = "NodeService/ListNodes";
        assert_eq!(through(&limits, &known("bessemer://reader/rita"), list, ADDRESS), 5);
        assert_eq!(through(&limits, &known("bessemer://reader/otto"), list, ADDRESS), 5);
        assert_eq!(through(&limits, &known("bessemer://reader/otto"), list, None), 0);
        let conductor = known("bessemer://conductor/c1");
        assert_eq!(through(&limits, &conductor, "ConductorService/Propose", ADDRESS), 20);
    }

    #[test]
    fn limits_user_calls_by_address_without_authentication() {
        let limits = Limits::new(RateLimits { people: limit(1, 5), services: None });
        let somebody = |name: &str| Who::Unasked(name.to_owned());
        let list = "NodeService/ListNodes";
        assert_eq!(through(&limits, &somebody("a"), list, ADDRESS), 5);
        assert_eq!(through(&limits, &somebody("b"), list, ADDRESS), 0, "another name is no other");
        for services in [
            "ConductorService/Heartbeat",
            "ClusterService/ListMembers",
            "AgentLookupService/Lookup",
        ] {
            assert_eq!(through(&limits, &somebody("c1"), services, ADDRESS), 20, "{services}");
        }
        let limits = Limits::new(RateLimits { people: None, services: limit(1, 7) });
        assert_eq!(through(&limits, &Who::Nobody, "AgentLookupService/Lookup", ADDRESS), 7);
    }

    #[test]
    fn refusal_has_limit_and_retry_delay() {
        let limits = Limits::new(RateLimits { people: limit(2, 1), services: None });
        let ask = || limits.request(&known("bessemer://admin/ada"), "x", None, None);
        ask().unwrap();
        let refusal = ask().unwrap_err();
        let Refusal::TooMany { retry_after, .. } = &refusal else { panic!("{refusal}") };
        assert!(
            *retry_after <= Duration::from_millis(500) && !retry_after.is_zero(),
            "{retry_after:?}"
        );
        let text = refusal.to_string();
        assert!(
            text.contains("admin ada") && text.contains("allows 2 requests a second"),
            "{text}"
        );
    }

    #[test]
    fn limits_failed_sign_ins_by_address() {
        let limits = Limits::new(RateLimits::default());
        assert!(!limits.count_requests());
        let failed = |address: &str| {
            let address = Some(address.parse().unwrap());
            (0..20).filter(|_| limits.sign_in("x", address).is_ok()).count()
        };
        assert_eq!(failed("10.0.0.1"), 10);
        assert_eq!(failed("::ffff:10.0.0.1"), 0, "the same one");
        assert_eq!(failed("10.0.0.2"), 10);
        assert_eq!(failed("2001:db8::1"), 10);
        assert_eq!(failed("2001:db8::ffff:2"), 0, "of the same network");
    }
}
