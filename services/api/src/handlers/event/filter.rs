//! Event filters.

use std::collections::HashSet;

use bessemer_domain::{ErrorKind, Event, EventRecord, Invalid, RequestError, State, Subject};
use bessemer_ledger::StoredEvent;
use bessemer_proto::v1;
use bessemer_wire::event;
use strum::VariantNames;

use crate::handlers::reference::NodeReference;

/// Selects events by subject and type. An empty filter selects all.
pub(crate) struct Filter {
    subject: Option<Subject>,
    types: HashSet<String>,
}

impl Filter {
    pub(crate) fn try_new(wanted: v1::EventFilter, state: &State) -> Result<Self, RequestError> {
        wanted.types.iter().try_for_each(|name| check_type(name))?;
        let named = match wanted.subject.as_str() {
            "" => None,
            subject => Some(subject.parse().map_err(|invalid: Invalid| invalid.under("filter"))?),
        };
        // A deleted node's history can be read by its id.
        let node = match wanted.node.as_str() {
            "" => None,
            reference => Some(Subject::Node(reference.parse::<NodeReference>()?.id(state)?)),
        };
        if let (Some(named), Some(node)) = (&named, &node)
            && named != node
        {
            let reason = format!("differs from `{node}`, which filter.node names");
            return Err(Invalid::new("filter.subject", &wanted.subject, reason).into());
        }
        Ok(Self { subject: named.or(node), types: wanted.types.into_iter().collect() })
    }

    pub(crate) const fn subject(&self) -> Option<&Subject> {
        self.subject.as_ref()
    }

    pub(crate) fn matches(&self, event: &v1::Event) -> bool {
        self.subject.as_ref().is_none_or(|subject| subject.to_string() == event.subject)
            && (self.types.is_empty() || self.types.contains(&event.r#type))
    }

    /// The stored events that match.
    pub(crate) fn select(&self, stored: &[StoredEvent]) -> Result<Vec<v1::Event>, RequestError> {
        let mut events = stored.iter().map(message).collect::<Result<Vec<_>, _>>()?;
        events.retain(|event| self.matches(event));
        Ok(events)
    }
}

pub(crate) fn message(stored: &StoredEvent) -> Result<v1::Event, RequestError> {
    event::to_proto(stored.record.clone(), stored.hash).map_err(|error| undecodable(stored, &error))
}

pub(crate) fn record(stored: &StoredEvent) -> Result<EventRecord, RequestError> {
    EventRecord::decode(&stored.record).map_err(|error| undecodable(stored, &error))
}

pub(crate) fn undecodable(stored: &StoredEvent, error: &serde_json::Error) -> RequestError {
    tracing::error!(revision = %stored.revision, %error, "a stored event does not decode");
    ErrorKind::Stored { what: format!("event {} does not decode", stored.revision) }.into()
}

/// Refuses a type that no event has, and names the closest one.
fn check_type(name: &str) -> Result<(), Invalid> {
    if Event::VARIANTS.contains(&name) {
        return Ok(());
    }
    let closest = Event::VARIANTS.iter().min_by_key(|known| {
        strsim::levenshtein(known, &name.chars().take(64).collect::<String>().to_lowercase())
    });
    let reason = format!(
        "is not an event type; the closest is `{}`, and the event reference lists all",
        closest.unwrap_or(&"")
    );
    Err(Invalid::new("filter.types", name, reason))
}
