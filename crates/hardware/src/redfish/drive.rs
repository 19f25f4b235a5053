//! One virtual drive (DSP0268, `VirtualMedia`).

use std::time::Duration;

use reqwest::{StatusCode, Url};
use serde_json::{Map, Value, json};

use super::action::{Action, protocol_of};
use super::answer::Answer;
use super::resource::Resource;
use super::service::Service;
use super::{huawei, task};
use crate::poll::until;
use crate::{FenceCheck, HardwareError, Reaction};

/// How long a BMC may take to show a medium as inserted or gone: Ironic's limit.
pub(super) const MEDIUM_TIMEOUT: Duration = Duration::from_secs(60);

/// Some BMCs download the whole image in the task that inserts it.
const INSERT_TIMEOUT: Duration = Duration::from_secs(600);

const INSERT: &str = "#VirtualMedia.InsertMedia";
const EJECT: &str = "#VirtualMedia.EjectMedia";
const PROTOCOL: &str = "TransferProtocolType";

/// The kind of a medium.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Medium {
    /// A CD or DVD, from which machines boot.
    Cd,
    UsbStick,
}

/// A virtual drive, as it was last read.
pub(super) struct Drive(pub(super) Resource);

/// The outcome of an attempt to insert a medium.
pub(super) enum Insertion {
    Done,
    /// This drive does not accept this URL. Another drive or URL may work.
    Refused(HardwareError),
}

impl Drive {
    pub(super) fn takes(&self, medium: Medium) -> bool {
        let names: &[&str] = match medium {
            Medium::Cd => &["CD", "DVD"],
            Medium::UsbStick => &["USBStick"],
        };
        match self.0.body["MediaTypes"].as_array().filter(|types| !types.is_empty()) {
            Some(types) => types
                .iter()
                .filter_map(Value::as_str)
                .any(|of| names.iter().any(|name| of.eq_ignore_ascii_case(name))),
            // Older AMI BMCs list no types, and name their drives `CD1` and so on.
            None => medium == Medium::Cd && self.0.id().to_ascii_uppercase().contains("CD"),
        }
    }

    /// Its id as a key by which `CD2` comes before `CD10`. The order of a collection means nothing.
    pub(super) fn position(&self) -> (String, u64) {
        let id = self.0.id().to_ascii_lowercase();
        let name = id.trim_end_matches(|letter: char| letter.is_ascii_digit());
        (name.to_owned(), id[name.len()..].parse().unwrap_or_default())
    }

    fn has_image(&self) -> Result<bool, HardwareError> {
        Ok(self.0.text("/Image")?.is_some_and(|image| !["", "None"].contains(&image)))
    }

    /// BMCs without `Inserted` have an `Image` while there is one.
    pub(super) fn is_inserted(&self) -> Result<bool, HardwareError> {
        Ok(self.0.flag("/Inserted")?.unwrap_or(self.has_image()?))
    }

    pub(super) fn holds(&self, urls: &[String]) -> Result<bool, HardwareError> {
        Ok(self.is_inserted()?
            && self.0.text("/Image")?.is_some_and(|image| urls.iter().any(|url| url == image)))
    }

    /// Whether it has actions, but none that inserts: it is reserved for the BMC's own console.
    pub(super) fn lacks_insert_action(&self) -> bool {
        Action::of(&self.0, INSERT).is_none() && Action::of(&self.0, EJECT).is_some()
    }

    /// iLO 4 accepts `Image` alone, and names the other properties when it refuses them.
    async fn patch(
        &self,
        service: &Service,
        body: &Value,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let answer = service.patch(&self.0, body, entitled).await?;
        if answer.is_bad_request() && answer.mentions(&["Inserted", "WriteProtected"]) {
            return service.patch(&self.0, &json!({"Image": body["Image"]}), entitled).await;
        }
        Ok(answer)
    }

    async fn reread(&self, service: &Service) -> Result<Self, HardwareError> {
        service.get(&self.0.path).await.map(Self)
    }

    /// Inserts an image into the drive, which has been emptied.
    pub(super) async fn insert(
        &self,
        service: &Service,
        url: &str,
        entitled: FenceCheck<'_>,
    ) -> Result<Insertion, HardwareError> {
        // An ejection changes the ETag, and on some BMCs the list of actions.
        let reread = if self.is_inserted()? { Some(self.reread(service).await?) } else { None };
        let drive = reread.as_ref().unwrap_or(self);
        let first = Box::pin(drive.insert_once(service, url, entitled)).await;
        // A drive that shows no medium may still be connected to its last one.
        let is_conflict = matches!(
            &first,
            Err(HardwareError::Bmc { reaction: Some(Reaction::Status(409 | 500)), .. })
        );
        if matches!(first, Ok(Insertion::Done)) || !(is_conflict || drive.has_image()?) {
            return first;
        }
        let ejection = drive.request_ejection(service, entitled).await?;
        if task::finish(service, ejection, MEDIUM_TIMEOUT).await.is_err() {
            return first;
        }
        Box::pin(self.reread(service).await?.insert_once(service, url, entitled)).await
    }

    async fn insert_once(
        &self,
        service: &Service,
        url: &str,
        entitled: FenceCheck<'_>,
    ) -> Result<Insertion, HardwareError> {
        let answer = if let Some(action) = Action::of(&self.0, INSERT) {
            insert_by_action(service, &action.with_info(service).await?, url, entitled).await?
        } else if let Some((target, body)) = huawei::media_request(&self.0, Some(url)) {
            service.post(&target, &body, entitled).await?
        } else {
            let body = json!({"Image": url, "Inserted": true, "WriteProtected": true});
            self.patch(service, &body, entitled).await?
        };
        let is_refusal = answer.is_bad_request()
            || [StatusCode::METHOD_NOT_ALLOWED, StatusCode::NOT_IMPLEMENTED]
                .contains(&answer.status);
        let (request, is_accepted) = (answer.request.clone(), answer.status.is_success());
        if let Err(error) =
            task::finish(service, answer, service.change_timeout(INSERT_TIMEOUT)).await
        {
            // Some BMCs show a medium late: that of an earlier request, whose response was lost.
            let drive = self.reread(service).await?;
            return match drive.is_inserted()? {
                true if drive.holds(&[url.to_owned()])? => Ok(Insertion::Done),
                true => {
                    Err(drive.0.request.failed("another medium was inserted concurrently", true))
                }
                false if is_refusal || (is_accepted && !error.is_retryable()) => {
                    Ok(Insertion::Refused(naming_server(error, url)))
                }
                false => Err(naming_server(error, url)),
            };
        }
        let late = || {
            request.failed(
                format!(
                    "accepted, but {} s later the drive shows no medium",
                    service.change_timeout(MEDIUM_TIMEOUT).as_secs()
                ),
                true,
            )
        };
        self.wait_until(service, true).await?.map(|()| Insertion::Done).ok_or_else(late)
    }

    pub(super) async fn eject(
        &self,
        service: &Service,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        if !self.is_inserted()? {
            return Ok(());
        }
        let answer = self.request_ejection(service, entitled).await?;
        let request = answer.request.clone();
        if let Err(error) =
            task::finish(service, answer, service.change_timeout(MEDIUM_TIMEOUT)).await
        {
            // A BMC that has lost its connection to the medium refuses, and then shows none.
            let is_inserted = self.reread(service).await.and_then(|it| it.is_inserted());
            return if matches!(is_inserted, Ok(false)) { Ok(()) } else { Err(error) };
        }
        let late = || {
            request.failed(
                format!(
                    "accepted, but {} s later the medium is still there",
                    service.change_timeout(MEDIUM_TIMEOUT).as_secs()
                ),
                true,
            )
        };
        self.wait_until(service, false).await?.ok_or_else(late)
    }

    async fn request_ejection(
        &self,
        service: &Service,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let action = Action::of(&self.0, EJECT).map(|action| (action.target, json!({})));
        match action.or_else(|| huawei::media_request(&self.0, None)) {
            Some((target, body)) => service.post(&target, &body, entitled).await,
            None => self.patch(service, &json!({"Image": null, "Inserted": false}), entitled).await,
        }
    }

    async fn wait_until(
        &self,
        service: &Service,
        inserted: bool,
    ) -> Result<Option<()>, HardwareError> {
        until(service.change_timeout(MEDIUM_TIMEOUT), || async {
            Ok((self.reread(service).await?.is_inserted()? == inserted).then_some(()))
        })
        .await
    }
}

/// Adds the server of the image, which BMCs do not name when they cannot reach it.
fn naming_server(mut error: HardwareError, url: &str) -> HardwareError {
    if let (HardwareError::Bmc { answer, .. }, Ok(url)) = (&mut error, Url::parse(url)) {
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let server = format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default());
        *answer = format!(
            "{answer} (the BMC must be able to fetch the image from {server}; for a conductor's \
             images, see --bmc-address, http.advertised_url and driver_info.external_http_url)"
        );
    }
    error
}

/// BMCs differ in the parameters that they know and require. Those without `ActionInfo` name the
/// parameter when they refuse: it is then left out if it was sent, and added if it was not.
async fn insert_by_action(
    service: &Service,
    action: &Action,
    url: &str,
    entitled: FenceCheck<'_>,
) -> Result<Answer, HardwareError> {
    // AMI requires credentials even for a server that has none.
    let credentials = vec![("UserName", json!("none")), ("Password", json!("none"))];
    let mut groups = vec![
        (vec![(PROTOCOL, json!(protocol_of(url)))], false),
        (vec![("TransferMethod", json!("Stream"))], false),
        (credentials, false),
        (vec![("WriteProtected", json!(true))], true),
        (vec![("Inserted", json!(true))], true),
    ];
    let mut body = Map::from_iter([("Image".to_owned(), json!(url))]);
    let toggle = |body: &mut Map<_, _>, group: &[(&str, Value)]| {
        for (key, value) in group {
            if body.remove(*key).is_none() {
                body.insert((*key).to_owned(), value.clone());
            }
        }
    };
    for (group, is_usual) in &groups {
        if group.iter().any(|(key, _)| action.requires(key) || (*is_usual && action.accepts(key))) {
            toggle(&mut body, group);
        }
    }
    let lists_protocol = action.allowed(PROTOCOL).contains(&protocol_of(url).as_str());
    loop {
        let answer = service.post(&action.target, &Value::Object(body.clone()), entitled).await?;
        let words = answer.words_and_arguments();
        let group_in = |text: &str| {
            groups.iter().position(|(group, _)| group.iter().any(|(key, _)| text.contains(key)))
        };
        // Some name nothing, and only list values for the protocol that they need.
        let may_lack_protocol = lists_protocol && !body.contains_key(PROTOCOL);
        match group_in(&words).or_else(|| group_in(PROTOCOL).filter(|_| may_lack_protocol)) {
            Some(named) if answer.is_bad_request() => toggle(&mut body, &groups.remove(named).0),
            _ => return Ok(answer),
        }
    }
}
