//! `bessemer deploy-template` and `bessemer runbook`: named lists of steps.

use bessemer_client::{PAGE_SIZE, pages};
use bessemer_proto::v1::{
    CreateTemplateRequest, DeleteTemplateRequest, GetTemplateRequest, ListTemplatesRequest,
    Template, TemplateSpec, UpdateTemplateRequest,
};
use clap::Subcommand;
use strum::IntoStaticStr;

use crate::arguments::{KeyValue, Mutation, Version, object};
use crate::commands::step_argument::RequestedSteps;
use crate::failure::Failure;
use crate::output::{Column, View, quantity};
use crate::session::Session;

const TEMPLATES: View<Template> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| spec(it).name },
        Column { title: "STEPS", wide: false, cell: |it, _| names(it) },
        Column { title: "DESCRIPTION", wide: true, cell: |it, _| spec(it).description },
        Column { title: "OWNER", wide: true, cell: |it, _| spec(it).owner },
        Column { title: "ID", wide: true, cell: |it, _| id(it) },
        Column {
            title: "AGE",
            wide: false,
            cell: |it, now| {
                quantity::age(it.metadata.as_ref().and_then(|data| data.created_at.as_ref()), now)
            },
        },
    ],
    name: |it| spec(it).name,
    fields: |it, _| {
        vec![
            ("Name", spec(it).name),
            ("ID", id(it)),
            ("Description", spec(it).description),
            ("Steps", names(it)),
            ("For nodes with", spec(it).traits.join(" or ")),
            ("Owner", spec(it).owner),
            ("Version", it.version.to_string()),
        ]
    },
};

fn spec(template: &Template) -> TemplateSpec {
    template.spec.clone().unwrap_or_default()
}

fn id(template: &Template) -> String {
    template.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

/// Formats steps and priorities, such as `burn_in 90, reboot 50`.
fn names(template: &Template) -> String {
    let steps = spec(template).steps.into_iter();
    let named = steps.map(|step| format!("{} {}", step.step, step.priority.unwrap_or_default()));
    named.collect::<Vec<_>>().join(", ")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(crate) enum Kind {
    DeployTemplate,
    Runbook,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TemplateCommand {
    /// Create an entry.
    Create(Create),
    /// List all entries.
    List,
    /// Show one entry.
    Show {
        /// Name or id
        name: String,
    },
    /// Replace an entry; omitted fields are cleared.
    Replace(Replace),
    /// Delete an entry; running operations keep their steps.
    Delete(Delete),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Fields {
    /// A trait, such as `CUSTOM_BURN_IN`
    name: String,
    /// A list of {interface, step, args, priority or order, limit_seconds} as JSON or YAML, or a file with it
    #[arg(long, value_name = "FILE|JSON")]
    steps: RequestedSteps,
    /// Free-form description.
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Runbooks only: a trait of the nodes that may run it; repeatable. Default: the runbook's
    /// name.
    #[arg(long = "trait", value_name = "TRAIT")]
    traits: Vec<String>,
    /// Owning project.
    #[arg(long, default_value = "", hide_default_value = true)]
    owner: String,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

/// `create`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    mutation: Mutation,
}

/// `replace`.
#[derive(Debug, clap::Args)]
pub(crate) struct Replace {
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    version: Version,
    #[command(flatten)]
    mutation: Mutation,
}

/// `delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    /// Name or id
    name: String,
    #[command(flatten)]
    mutation: Mutation,
}

impl Fields {
    fn spec(self, kind: Kind) -> TemplateSpec {
        TemplateSpec {
            kind: kind.into_str().to_owned(),
            name: self.name,
            description: self.description,
            steps: self.steps.0,
            orders: self.steps.1,
            traits: self.traits,
            owner: self.owner,
            extra: object(&self.extra),
            ..TemplateSpec::default()
        }
    }
}

impl TemplateCommand {
    pub(crate) async fn run(self, session: &Session, kind: Kind) -> Result<(), Failure> {
        let kind_name = kind.into_str().to_owned();
        let template = match self {
            Self::List => return list(session, kind_name).await,
            Self::Delete(Delete { name, mutation }) => {
                let what = format!("{} {name}", kind_name.replace('_', " "));
                let command_id = mutation.command_id();
                let request = DeleteTemplateRequest { command_id, template: name, kind: kind_name };
                session.client.delete_template(request).await?;
                return session.deleted(&what);
            }
            Self::Show { name } => {
                let request =
                    GetTemplateRequest { template: name, kind: kind_name, stale_ok: false };
                session.client.get_template(request).await?
            }
            Self::Create(Create { fields, mutation }) => {
                let request = CreateTemplateRequest {
                    command_id: mutation.command_id(),
                    id: String::new(),
                    spec: Some(fields.spec(kind)),
                };
                session.client.create_template(request).await?
            }
            Self::Replace(Replace { fields, version, mutation }) => {
                let request = UpdateTemplateRequest {
                    command_id: mutation.command_id(),
                    template: fields.name.clone(),
                    version: version.version,
                    spec: Some(fields.spec(kind)),
                };
                session.client.update_template(request).await?
            }
        };
        session.format.show(&template, &TEMPLATES)
    }
}

async fn list(session: &Session, kind: String) -> Result<(), Failure> {
    let page = async |page_token| {
        let (page_size, kind) = (PAGE_SIZE, kind.clone());
        let request = ListTemplatesRequest { page_size, page_token, kind, stale_ok: false };
        let page = session.client.list_templates(request).await?;
        Ok((page.templates, page.next_page_token))
    };
    session.format.list(&pages(page).await?, &TEMPLATES)
}
