//! `bessemer chassis`: enclosures that hold several machines.

use bessemer_client::{PAGE_SIZE, pages};
use bessemer_proto::v1::{
    Chassis, ChassisSpec, CreateChassisRequest, DeleteChassisRequest, GetChassisRequest,
    ListChassisRequest, UpdateChassisRequest,
};
use clap::Subcommand;

use crate::arguments::{KeyValue, Mutation, Version, add, put};
use crate::failure::Failure;
use crate::output::{Column, View};
use crate::session::Session;

const CHASSIS: View<Chassis> = View {
    columns: &[
        Column { title: "ID", wide: false, cell: |it, _| id(it) },
        Column { title: "DESCRIPTION", wide: false, cell: |it, _| spec(it).description },
    ],
    name: id,
    fields: |it, _| {
        vec![
            ("ID", id(it)),
            ("Description", spec(it).description),
            ("Version", it.version.to_string()),
        ]
    },
};

fn spec(chassis: &Chassis) -> ChassisSpec {
    chassis.spec.clone().unwrap_or_default()
}

fn id(chassis: &Chassis) -> String {
    chassis.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

#[derive(Debug, Subcommand)]
pub(crate) enum ChassisCommand {
    /// List chassis.
    List,
    /// Show a chassis; `node list --chassis` shows its nodes.
    Show {
        /// Id of the chassis.
        chassis: String,
    },
    /// Create a chassis; `node set --chassis` adds nodes to it.
    Create {
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Update the given fields, and keep the others.
    Set {
        /// Id of the chassis.
        chassis: String,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        version: Version,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Delete a chassis that has no nodes.
    Delete {
        /// Id of the chassis.
        chassis: String,
        #[command(flatten)]
        mutation: Mutation,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Fields {
    /// Free-form description.
    #[arg(long)]
    description: Option<String>,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

impl Fields {
    /// Overrides the fields of `spec` that were given.
    fn over(self, mut spec: ChassisSpec) -> ChassisSpec {
        put(&mut spec.description, self.description);
        add(&mut spec.extra, &self.extra);
        spec
    }
}

impl ChassisCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let client = &session.client;
        let get = async |chassis| {
            client.get_chassis(GetChassisRequest { chassis, stale_ok: false }).await
        };
        let found = match self {
            Self::List => {
                let page = async |page_token| {
                    let page_size = PAGE_SIZE;
                    let request = ListChassisRequest { page_size, page_token, stale_ok: false };
                    let page = client.list_chassis(request).await?;
                    Ok((page.chassis, page.next_page_token))
                };
                return session.format.list(&pages(page).await?, &CHASSIS);
            }
            Self::Delete { chassis, mutation } => {
                let (what, command_id) = (format!("chassis {chassis}"), mutation.command_id());
                client.delete_chassis(DeleteChassisRequest { command_id, chassis }).await?;
                return session.deleted(&what);
            }
            Self::Show { chassis } => get(chassis).await?,
            Self::Create { fields, mutation } => {
                let request = CreateChassisRequest {
                    command_id: mutation.command_id(),
                    id: String::new(),
                    spec: Some(fields.over(ChassisSpec::default())),
                };
                client.create_chassis(request).await?
            }
            Self::Set { chassis, fields, version, mutation } => {
                let found = get(chassis).await?;
                let request = UpdateChassisRequest {
                    command_id: mutation.command_id(),
                    chassis: id(&found),
                    version: version.or(found.version),
                    spec: Some(fields.over(spec(&found))),
                };
                client.update_chassis(request).await?
            }
        };
        session.format.show(&found, &CHASSIS)
    }
}
