//! Released methods that would make their type import a later layer, or that nothing needs now.

use super::problem::Problem;
use crate::machine::rules::network;
use crate::machine::rules::rollout::stages;
use crate::machine::{Command, EventRecord, State, StoredParts};
use crate::model::Rejection;
use crate::model::allocation::{AllocationOutcome, NO_NODE_FITS, Shortage};
use crate::model::erasure::ChainedReport;
use crate::model::ids::NodeId;
use crate::model::ids::{ConductorId, Incarnation};
use crate::model::network::{Backend, Network};
use crate::model::node::Node;
use crate::model::rollout::{Rollout, Stage};
use crate::model::site::Site;
use crate::model::site::settings::OFF;
use crate::model::{EventHash, HAS_ALLOCATION, Invalid};
use crate::process::lease::Leases;
use crate::queries::effects::WaitingOn;
use crate::queries::preview::{self, Preview};
use crate::queries::rollout;
use crate::queries::share::{self, Follower};
use std::str::FromStr;
use std::time::{Duration, Instant};

impl State {
    /// Does nothing.
    #[deprecated(note = "has no effect; remove the call")]
    pub fn prefetch<'a>(&self, _commands: impl Iterator<Item = &'a Command>) {}

    /// See [`preview::preview`].
    ///
    /// # Errors
    /// The command's rejection.
    pub fn preview(&self, command: &Command) -> Result<Preview, Rejection> {
        preview::preview(self, command).map_err(|it| it.rejection)
    }

    /// See [`share::share`].
    #[must_use]
    pub fn share(&self, follower: &Follower) -> Self {
        share::share(self, follower)
    }

    /// A view of the private parts of a node's record.
    #[must_use]
    pub fn facts(&self, node: NodeId) -> &StoredParts {
        let parts = self.parts(node);
        parts.released_view.get_or_init(|| Box::new(parts.to_stored()))
    }
}

impl ChainedReport {
    /// See [`EventRecord::erase_report`].
    #[must_use]
    pub fn of(record: &EventRecord, hash: EventHash) -> Option<Self> {
        record.erase_report(hash)
    }
}

impl Rollout {
    /// See [`stages`].
    pub fn stages<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (NodeId, Stage, &'a str)> {
        stages(state, self)
    }

    /// See [`rollout::waiting_on`].
    #[must_use]
    pub fn waiting_on(&self, state: &State) -> Option<WaitingOn> {
        rollout::waiting_on(state, self)
    }
}

impl Backend {
    /// See [`network::service_networks`].
    pub fn service_networks(self, state: &State, node: &Node) -> impl Iterator<Item = String> {
        network::service_networks(state, node, self)
    }

    /// See [`network::configured_network`].
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn network(
        self,
        state: &State,
        node: &Node,
        network: Network,
    ) -> Result<(String, String), Problem> {
        Ok(network::configured_network(state, node, self, network)?)
    }

    /// See [`network::service_url`].
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn url(self, state: &State) -> Result<String, Problem> {
        Ok(network::service_url(state, self)?)
    }
}

impl Leases {
    /// See [`Self::renew`].
    pub fn heard(
        &mut self,
        state: &State,
        conductor: &ConductorId,
        incarnation: Incarnation,
        now: Instant,
    ) -> bool {
        self.renew(state, conductor, incarnation, now)
    }

    /// See [`Self::expired`].
    pub fn look(
        &mut self,
        leads: bool,
        state: &State,
        lease: Duration,
        now: Instant,
    ) -> Vec<(ConductorId, Incarnation)> {
        self.expired(leads, state, lease, now)
    }
}

impl Site {
    /// See [`Self::setting`].
    pub fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        Some(self.value(key)).filter(|value| *value != OFF)?.parse().ok()
    }

    /// See [`Self::configuration`].
    pub fn effective<'a>(&'a self, key: &str, written: Option<&'a str>) -> &'a str {
        self.commanded(key).or(written).unwrap_or_else(|| self.value(key))
    }
}

impl Invalid {
    /// Whether a node was rejected because it has an allocation.
    #[must_use]
    pub fn is_allocated_node(&self) -> bool {
        self.field == "node" && self.reason.starts_with(HAS_ALLOCATION)
    }
}

impl Shortage {
    /// The shortage for which a request was refused, if that was the reason.
    #[must_use]
    pub fn of_refusal(invalid: &Invalid) -> Option<Self> {
        Self::from_message(&invalid.to_string())
    }

    /// The shortage for which an allocation has failed, from feature level 7.
    #[must_use]
    pub fn of_outcome(outcome: &AllocationOutcome) -> Option<Self> {
        let AllocationOutcome::Error(text) = outcome else { return None };
        Self::from_message(text.strip_prefix(NO_NODE_FITS)?)
    }

    /// The shortage whose message, which is stored format, equals `text`.
    fn from_message(text: &str) -> Option<Self> {
        let (head, details) = text.split_once(": ")?;
        let mut numbers = head.split(' ').filter_map(|word| word.parse().ok());
        let shortage = Self {
            condition: head.split('`').nth(1)?.to_owned(),
            found: numbers.next()?,
            needed: numbers.next()?,
            details: details.to_owned(),
        };
        (Invalid::from(shortage.clone()).to_string() == text).then_some(shortage)
    }
}
