//! How much is asked: requests by who asks, and sign-ins that fail by where they come from.
//!
//! Each process counts for itself.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use bessemer_runtime::tls::network_of;
use governor::clock::{Clock, DefaultClock};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use serde::{Deserialize, Serialize};

use crate::table::Need;
use crate::{Refusal, Who};

/// Sign-ins that may fail at once from one address, and how often another one may then. People mistype; a program that guesses
/// is held up.
const SIGN_INS: (NonZeroU32, Duration) =
    (NonZeroU32::new(10).expect("ten is not zero"), Duration::from_secs(5));

/// Callers that have been quiet are forgotten whenever there are a multiple of so many.
const FORGET_EVERY: usize = 1024;

/// The `[rate_limits]` table: what each caller may ask of one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RateLimits {
    /// Limit for each caller with a user role, or for each address if there is no authentication. Unlimited if unset.
    pub people: Option<RateLimit>,
    /// Limit for each service, and for each address of agents and monitoring. Unlimited if unset.
    pub services: Option<RateLimit>,
}

/// Requests of one caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// The sustained rate.
    pub requests_per_second: NonZeroU32,
    /// The number of requests allowed at once after an idle period.
    pub burst: NonZeroU32,
}

/// What callers have left.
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
            // Services call without being asked who they are, too: what is theirs as well is not counted as a person's.
            Who::Unasked(_) | Who::Nobody => need.is_some_and(Need::is_for_people_alone),
        };
        let limiter = if is_of_a_person { &self.people } else { &self.services };
        let Some(limiter) = limiter else { return Ok(()) };
        match who {
            Who::Known(identity) => limiter.take(identity.to_string(), what),
            Who::Unasked(_) | Who::Nobody => limiter.take(origin(address), what),
        }
    }

    /// Counts a sign-in that has failed, or that may: before what is slow to check is checked.
    pub(crate) fn sign_in(&self, what: &str, address: Option<IpAddr>) -> Result<(), Refusal> {
        self.sign_ins.take(origin(address), what)
    }
}

#[derive(Debug)]
struct Limiter {
    /// For the message.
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

/// Where a call comes from.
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

    /// How many of 20 calls come through.
    fn through(limits: &Limits, who: &Who, call: &str, address: Option<IpAddr>) -> usize {
        let call = format!("bessemer.v1.{call}");
        let calls = (0..20).filter(|_| limits.request(who, &call, rpc(&call), address).is_ok());
        calls.count()
    }

    #[test]
    fn each_person_has_a_burst_of_their_own_and_services_have_no_limit() {
        let limits = Limits::new(RateLimits { people: limit(1, 5), services: None });
        let list = "NodeService/ListNodes";
        assert_eq!(through(&limits, &known("bessemer://reader/rita"), list, ADDRESS), 5);
        assert_eq!(through(&limits, &known("bessemer://reader/otto"), list, ADDRESS), 5);
        assert_eq!(through(&limits, &known("bessemer://reader/otto"), list, None), 0);
        let conductor = known("bessemer://conductor/c1");
        assert_eq!(through(&limits, &conductor, "ConductorService/Propose", ADDRESS), 20);
    }

    #[test]
    fn where_nobody_is_asked_addresses_are_counted_for_what_people_do() {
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
    fn a_refusal_names_the_limit_and_when_to_come_back() {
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
    fn sign_ins_that_fail_are_limited_by_where_they_come_from() {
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
