//! Named lists of steps: Ironic's deploy templates, which deployments select by trait, and
//! runbooks, which cleaning and servicing run.

use std::collections::BTreeSet;
use std::iter::once;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use crate::model::Invalid;
use crate::model::choice;
use crate::model::ids::TemplateId;
use crate::model::json::JsonMap;
use crate::node::Trait;
use crate::plan::{RequestedStep, check_template_steps};
use crate::resource::{Resource, Spec};

/// The purpose of a template.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    Display,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum TemplateKind {
    /// Deployments with the template's trait run its steps, ordered by priority.
    DeployTemplate,
    /// Cleaning or servicing runs the steps in the listed order.
    Runbook,
}

impl FromStr for TemplateKind {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("kind", text)
    }
}

/// The client-defined fields of a deploy template or runbook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TemplateSpec {
    /// Whether it is a deploy template or a runbook.
    pub kind: TemplateKind,
    /// Unique among templates of the same kind.
    #[serde(deserialize_with = "any_name")]
    pub name: Trait,
    /// A free-form description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The steps.
    pub steps: Vec<RequestedStep>,
    /// For a runbook: the node must have one of these traits. If empty, the name is the required
    /// trait.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub traits: BTreeSet<Trait>,
    /// The project that owns the template.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// Arbitrary client metadata.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
    /// Whether every project may use the runbook; otherwise only its owner. Unset means yes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public: Option<bool>,
    /// The names and arguments of the steps are checked when they are used, as in Ironic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub defer_checks: bool,
    /// The `order` that a client of the Ironic API gave each step. Empty means 1, 2, 3 and so on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<u32>,
}

fn any_name<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Trait, D::Error> {
    Trait::runbook_name(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

impl Spec for TemplateSpec {
    type Id = TemplateId;
    type Key = (TemplateKind, Trait);
    const KIND: &'static str = "template";

    fn keys(&self) -> impl Iterator<Item = (TemplateKind, Trait)> {
        once((self.kind, self.name.clone()))
    }

    fn told((_, name): &(TemplateKind, Trait)) -> (&'static str, String) {
        ("name", name.to_string())
    }
}

/// A deploy template or a runbook.
pub type Template = Resource<TemplateSpec>;

impl TemplateSpec {
    /// Validates the fields that depend on neither a node nor an agent.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `spec`.
    pub fn check(&self) -> Result<(), Invalid> {
        if self.steps.is_empty() {
            return Err(Invalid::new("spec.steps", "", "is required: at least one step"));
        }
        if self.kind == TemplateKind::DeployTemplate && !self.traits.is_empty() {
            let reason = "are given, but a deploy template is found by its name, which is a trait";
            return Err(Invalid::new("spec.traits", &self.traits.len().to_string(), reason));
        }
        if self.defer_checks {
            return Ok(());
        }
        check_template_steps("spec.steps", &self.steps, self.kind == TemplateKind::Runbook)
    }

    /// Whether users of a project may run it.
    #[must_use]
    pub fn is_usable_by(&self, project: &str) -> bool {
        self.public != Some(false) || self.owner == project
    }

    /// Whether the template applies to a node or deployment with these traits.
    #[must_use]
    pub fn suits(&self, traits: &BTreeSet<Trait>) -> bool {
        if self.traits.is_empty() {
            return traits.contains(&self.name);
        }
        self.traits.iter().any(|one| traits.contains(one))
    }
}

/// Appends the templates' steps to a request's own. A step of the request overrides template steps
/// of the same name.
pub fn add_steps<'a>(
    asked: &mut Vec<RequestedStep>,
    templates: impl IntoIterator<Item = &'a TemplateSpec>,
) {
    let named: BTreeSet<_> = asked.iter().map(|step| step.step.clone()).collect();
    let steps = templates.into_iter().flat_map(|template| &template.steps);
    asked.extend(steps.filter(|step| !named.contains(&step.step)).cloned());
}
