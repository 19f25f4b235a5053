//! The settings that hold for the whole site.

use bessemer_domain::{CommandBody, State};
use bessemer_proto::v1;
use bessemer_wire::Failure;

use super::api::{Api, Freshness};
use super::caller::Requester;

impl Api {
    pub(crate) async fn get_site_settings(
        &self,
        _requester: &Requester,
        _request: v1::GetSiteSettingsRequest,
    ) -> Result<v1::SiteSettings, Failure> {
        self.look(Freshness::Latest, settings).await
    }

    pub(crate) async fn update_site_settings(
        &self,
        requester: &Requester,
        request: v1::UpdateSiteSettingsRequest,
    ) -> Result<v1::SiteSettings, Failure> {
        let (caller, request) = requester.identify("update_site_settings", request)?;
        if let Some(enabled) = request.settings.and_then(|it| it.automated_clean) {
            self.submit(caller, CommandBody::SetAutomatedClean { enabled }).await?;
        }
        Ok(self.ledger.look(settings))
    }
}

fn settings(state: &State) -> v1::SiteSettings {
    let mut settings = v1::SiteSettings::default();
    settings.automated_clean = Some(state.automated_clean());
    settings
}
