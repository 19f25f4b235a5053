//! The state of one import, and its report.

use std::collections::BTreeMap;

use bessemer_client::Error;
use bessemer_proto::v1;
use serde_json::{Map, Value};

use crate::commands::import::ironic_api::Ironic;
use crate::commands::import::item::text;
use crate::commands::import::selection::Selection;
use crate::commands::import::skip::Skip;
use crate::commands::import::takeover;
use crate::failure::Failure;
use crate::output::{escaped, print};
use crate::session::Session;

/// The number of nodes that are verified concurrently.
pub(super) const AT_ONCE: usize = 32;

/// Whether something was changed, or why the item is skipped.
pub(super) type Outcome = Result<bool, Skip>;

pub(super) struct Run<'a> {
    pub(super) session: &'a Session,
    pub(super) ironic: Ironic,
    pub(super) selection: &'a Selection,
    pub(super) dry_run: bool,
    pub(super) observe_only: bool,
    pub(super) take_over: bool,
    pub(super) prefer: Option<takeover::Prefer>,
    /// Whether this run may have put a node into maintenance in Ironic.
    pub(super) has_marked: std::cell::Cell<bool>,
    /// Ironic's nodes as they were at the start of that maintenance, by id.
    pub(super) marked: BTreeMap<String, Value>,
    /// The observed nodes whose records a takeover replaces, by id.
    pub(super) replaced: BTreeMap<String, v1::Node>,
    pub(super) passwords: Map<String, Value>,
    pub(super) settings: Vec<v1::SiteSetting>,
    pub(super) skipped: std::cell::Cell<usize>,
}

pub(super) fn is_observed(node: &v1::Node) -> bool {
    node.status.as_ref().is_some_and(|it| it.observe_only)
}

impl Run<'_> {
    pub(super) const fn is_pilot(&self) -> bool {
        self.observe_only || self.take_over
    }

    pub(super) fn name(item: &Value) -> String {
        let name = ["name", "address", "uuid"]
            .into_iter()
            .map(|field| text(item, field))
            .find(|name| !name.is_empty());
        escaped(&name.unwrap_or_default()).to_string()
    }

    pub(super) fn report(&self, kind: &str, item: &Value, outcome: Outcome) -> Result<(), Failure> {
        let name = Self::name(item);
        print(&match outcome {
            Ok(true) if self.dry_run => format!("would create {kind} {name}\n"),
            Ok(true) => format!("created {kind} {name}\n"),
            Ok(false) => format!("unchanged {kind} {name}\n"),
            Err(reason) => {
                self.skipped.set(self.skipped.get() + 1);
                format!("skipped {kind} {name}: {reason}\n")
            }
        })
    }

    #[expect(clippy::unused_self, reason = "it belongs with `report`")]
    pub(super) fn lost(&self, kind: &str, item: &Value, what: &str) -> Result<(), Failure> {
        print(&format!("not carried over: {kind} {}: {what}\n", Self::name(item)))
    }

    /// Creates an item unless `get` finds it.
    pub(super) async fn ensure<T>(
        &self,
        get: impl Future<Output = Result<T, Error>>,
        create: impl Future<Output = Result<T, Error>>,
    ) -> Outcome {
        match get.await {
            Ok(_) => Ok(false),
            Err(Error::Refused(refusal)) if refusal.code == tonic::Code::NotFound => {
                if self.dry_run { Ok(true) } else { create.await.map(|_| true).map_err(Skip::from) }
            }
            Err(error) => Err(error.into()),
        }
    }
}
