//! `cluster settings`.

use bessemer_domain::node::rules::observe_only;
use bessemer_proto::v1::{
    GetSiteSettingsRequest, NodeFilter, SiteSetting, UpdateSiteSettingsRequest,
};

use crate::failure::Failure;
use crate::output::{Column, View, json};
use crate::session::Session;

const SETTINGS: View<SiteSetting> = View {
    columns: &[
        Column { title: "SETTING", wide: false, cell: |it, _| it.key.clone() },
        Column { title: "VALUE", wide: false, cell: |it, _| it.value.clone() },
        Column { title: "SOURCE", wide: false, cell: |it, _| it.source.clone() },
        Column { title: "DESCRIPTION", wide: true, cell: |it, _| it.description.clone() },
    ],
    name: |it| it.key.clone(),
    fields: |_, _| Vec::new(),
};

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// Settings to change. They override the configuration files of all hosts. `KEY=@FILE` reads
    /// the value from a file.
    #[arg(value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Reset a setting to the value in the hosts' files, or to its default; repeatable.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Whether nodes without an `automated_clean` of their own are erased before they are offered.
    #[arg(long, value_name = "BOOL")]
    automated_clean: Option<bool>,
}

impl Settings {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut request = UpdateSiteSettingsRequest::default();
        request.unset = self.unset;
        let clean = self.automated_clean.map(|it| format!("automated_clean={it}"));
        for assignment in self.set.iter().chain(&clean) {
            let (key, value) = assignment.split_once('=').ok_or_else(|| {
                Failure::refused(format!("`{assignment}` is not of the form KEY=VALUE"))
            })?;
            let value = match value.strip_prefix('@') {
                Some(path) => crate::files::input::value(path).map_err(|error| {
                    Failure::refused(format!("{key}: cannot read {path}: {error}"))
                })?,
                None => value.to_owned(),
            };
            if request.set.insert(key.trim().to_owned(), value).is_some() {
                return Err(Failure::refused(format!("{key} is given twice")));
            }
        }
        let keys: Vec<_> = request.set.keys().chain(&request.unset).cloned().collect();
        let mut settings = if keys.is_empty() {
            session.client.get_site_settings(GetSiteSettingsRequest::default()).await?
        } else {
            session.client.update_site_settings(request).await?
        };
        if keys.iter().any(|key| key.starts_with("raft.")) {
            eprintln!("note: each API service uses the new timing after its next restart");
        }
        if keys.iter().any(|key| key == observe_only::KEY) {
            note_controlled_nodes(session).await;
        }
        if session.format.is_data() {
            return session.format.data(&json(&settings));
        }
        settings.values.retain(|it| keys.is_empty() || keys.contains(&it.key));
        session.format.list(&settings.values, &SETTINGS)
    }
}

/// A node's own key overrides the site's setting, so that alone does not tell.
async fn note_controlled_nodes(session: &Session) {
    let Ok(nodes) = session.client.all_nodes_without_config_drives(&NodeFilter::default()).await
    else {
        return;
    };
    let count = nodes.iter().flat_map(|it| &it.status).filter(|it| !it.observe_only).count();
    if count > 0 {
        eprintln!(
            "note: this site may change {count} of its {} nodes; `bessemer node list --select \
             observe_only=false` shows them",
            nodes.len()
        );
    }
}
