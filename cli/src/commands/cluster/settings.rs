//! `cluster settings`.

use bessemer_proto::v1::{GetSiteSettingsRequest, SiteSettings, UpdateSiteSettingsRequest};

use crate::failure::Failure;
use crate::output::View;
use crate::session::Session;

const SETTINGS: View<SiteSettings> = View {
    columns: &[],
    name: |_| String::new(),
    fields: |settings, _| vec![("Automated clean", settings.automated_clean().to_string())],
};

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// Whether nodes without an `automated_clean` of their own are erased before they are offered.
    #[arg(long, value_name = "BOOL")]
    automated_clean: Option<bool>,
}

impl Settings {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let settings = if self.automated_clean.is_some() {
            let mut request = UpdateSiteSettingsRequest::default();
            request.settings.get_or_insert_default().automated_clean = self.automated_clean;
            session.client.update_site_settings(request).await?
        } else {
            session.client.get_site_settings(GetSiteSettingsRequest::default()).await?
        };
        session.format.show(&settings, &SETTINGS)
    }
}
