//! `bessemer inspection-rule`: rules that set node fields from inspection results.

use std::str::FromStr;

use bessemer_proto::v1::{
    CreateInspectionRuleRequest, DeleteInspectionRuleRequest, GetInspectionRuleRequest,
    InspectionAction, InspectionCondition, InspectionRule, InspectionRuleSpec,
    ListInspectionRulesRequest, UpdateInspectionRuleRequest,
};
use clap::Subcommand;
use serde::Deserialize;
use serde_json::Value;

use crate::arguments::{ArgumentError, Mutation, Version, list, to_proto};
use crate::failure::Failure;
use crate::output::{Column, View, json};
use crate::session::Session;

const RULES: View<InspectionRule> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| spec(it).name },
        Column { title: "PRIORITY", wide: false, cell: |it, _| spec(it).priority.to_string() },
        Column { title: "IF", wide: false, cell: |it, _| conditions(it).join(" and ") },
        Column { title: "THEN", wide: false, cell: |it, _| actions(it).join(", ") },
        Column { title: "DESCRIPTION", wide: true, cell: |it, _| spec(it).description },
    ],
    name: |it| spec(it).name,
    fields: |it, _| {
        let id = it.metadata.as_ref().map(|metadata| metadata.id.clone());
        vec![
            ("Name", spec(it).name),
            ("ID", id.unwrap_or_default()),
            ("Description", spec(it).description),
            ("Priority", spec(it).priority.to_string()),
            ("If", conditions(it).join("\n")),
            ("Then", actions(it).join("\n")),
            ("Version", it.version.to_string()),
        ]
    },
};

fn spec(rule: &InspectionRule) -> InspectionRuleSpec {
    rule.spec.clone().unwrap_or_default()
}

fn conditions(rule: &InspectionRule) -> Vec<String> {
    let line = |condition: &InspectionCondition| {
        let mut shown = json(condition);
        if condition.multiple == "count" {
            let filter = shown.get("filter").filter(|it| !it.is_null()).map(|it| format!(" {it}"));
            shown["field"] =
                format!("count({}{})", condition.field, filter.unwrap_or_default()).into();
        }
        words(&shown, ["field", "op"])
    };
    spec(rule).conditions.iter().map(line).collect()
}

fn actions(rule: &InspectionRule) -> Vec<String> {
    if spec(rule).ironic.is_some() {
        return vec!["in Ironic's syntax; see `--output json`".to_owned()];
    }
    spec(rule).actions.iter().map(|it| words(&json(it), ["op", "field"])).collect()
}

/// Formats a condition or an action, such as `inventory.cpu_count ge 8`.
fn words(part: &Value, order: [&str; 2]) -> String {
    let words = order.iter().filter_map(|key| part[*key].as_str()).map(str::to_owned);
    let value = part.get("value").map(Value::to_string);
    words.chain(value).collect::<Vec<_>>().join(" ")
}

#[derive(Debug, Subcommand)]
pub(crate) enum InspectionRuleCommand {
    /// Create a rule.
    Create {
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// List rules in the order in which they are applied.
    List,
    /// Show a rule.
    Show {
        /// Name or id
        name: String,
    },
    /// Replace a rule; omitted fields are cleared.
    Replace {
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        version: Version,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Delete a rule; changes that it has made are kept.
    Delete {
        /// Name or id
        name: String,
        #[command(flatten)]
        mutation: Mutation,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Fields {
    /// Rule name, with the same syntax as a node name.
    name: String,
    /// A list of {field, op, value, multiple, filter} as JSON or YAML, or a file with it; all must hold
    #[arg(long, value_name = "FILE|JSON")]
    conditions: Option<Conditions>,
    /// A list of {op, field, value} as JSON or YAML, or a file with it
    #[arg(long, value_name = "FILE|JSON")]
    actions: Actions,
    /// Priority, up to 9999; higher priorities run first.
    #[arg(long, value_name = "N", default_value_t, hide_default_value = true)]
    priority: u32,
    /// Free-form description.
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
}

#[derive(Debug, Clone, Default)]
struct Conditions(Vec<InspectionCondition>);

#[derive(Debug, Clone)]
struct Actions(Vec<InspectionAction>);

/// The input form of a condition or an action.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Given {
    op: String,
    #[serde(default)]
    field: String,
    value: Option<Value>,
    #[serde(default)]
    multiple: String,
    filter: Option<bessemer_domain::model::JsonMap>,
}

impl FromStr for Conditions {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let condition = |Given { op, field, value, multiple, filter }| {
            let value = value.as_ref().map(to_proto);
            let filter = filter.as_ref().map(bessemer_wire::json::to_proto);
            InspectionCondition { field, op, value, multiple, filter }
        };
        Ok(Self(
            list(text, "conditions with `field` and `op`")?.into_iter().map(condition).collect(),
        ))
    }
}

impl FromStr for Actions {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let action =
            |Given { op, field, value, multiple, filter }| match (multiple.as_str(), filter) {
                ("", None) => {
                    Ok(InspectionAction { op, field, value: value.as_ref().map(to_proto) })
                }
                _ => Err(ArgumentError::MultipleInAction),
            };
        list(text, "actions with `op`")?.into_iter().map(action).collect::<Result<_, _>>().map(Self)
    }
}

impl Fields {
    fn spec(self) -> InspectionRuleSpec {
        InspectionRuleSpec {
            name: self.name,
            description: self.description,
            priority: self.priority,
            conditions: self.conditions.unwrap_or_default().0,
            actions: self.actions.0,
            ironic: None,
        }
    }
}

impl InspectionRuleCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let rule = match self {
            Self::List => {
                let request = ListInspectionRulesRequest::default();
                let rules = session.client.list_inspection_rules(request).await?.rules;
                return session.format.list(&rules, &RULES);
            }
            Self::Delete { name, mutation } => {
                let what = format!("inspection rule {name}");
                let command_id = mutation.command_id();
                let request = DeleteInspectionRuleRequest { command_id, rule: name };
                session.client.delete_inspection_rule(request).await?;
                return session.deleted(&what);
            }
            Self::Show { name } => {
                let request = GetInspectionRuleRequest { rule: name, stale_ok: false };
                session.client.get_inspection_rule(request).await?
            }
            Self::Create { fields, mutation } => {
                let request = CreateInspectionRuleRequest {
                    command_id: mutation.command_id(),
                    id: String::new(),
                    spec: Some(fields.spec()),
                };
                session.client.create_inspection_rule(request).await?
            }
            Self::Replace { fields, version, mutation } => {
                let request = UpdateInspectionRuleRequest {
                    command_id: mutation.command_id(),
                    rule: fields.name.clone(),
                    version: version.version,
                    spec: Some(fields.spec()),
                };
                session.client.update_inspection_rule(request).await?
            }
        };
        session.format.show(&rule, &RULES)
    }
}
