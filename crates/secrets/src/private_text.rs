//! Seals the [`Private`] texts: the queries and logins of URLs, kickstart templates and files.
//!
//! A URL keeps its host and path, so the core can still validate it. The nonce is derived from the
//! text, so that equal URLs stay equal. A ciphertext is bound to no node, because a rollout gives one
//! request to many. No request can bring one, so a copy is of no use to a client.

use std::borrow::Cow;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::ManagementChange;
use bessemer_domain::deployment::{
    ChangeText, change_private_map, change_private_property, change_private_value, kickstart_facts,
};
use bessemer_domain::model::secret::{Private, SEALED_PREFIX};
use bessemer_domain::node::{FieldChange, Node};
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::{RequestedStep, Step};
use serde_json::Value;

use crate::seal::Binding;
use crate::{KeyRing, NotOpened};

/// The places of the login and the query in a word that has an HTTP URL.
fn private_parts(word: &str) -> Vec<std::ops::Range<usize>> {
    let starts =
        ["http://", "https://"].into_iter().filter_map(|it| Some(word.find(it)? + it.len()));
    let Some(start) = starts.min() else { return Vec::new() };
    let end_of = |marks: &[char]| word[start..].find(marks).map_or(word.len(), |at| start + at);
    let login = word[start..end_of(&['/', '?'])].rfind('@').map(|at| start..start + at);
    let query = end_of(&['?']) + 1..word.len();
    login.into_iter().chain([query]).filter(|it| !it.is_empty()).collect()
}

/// Replaces each private part for which `change` has a new text.
fn change_parts(kind: Private, text: &mut String, mut change: impl FnMut(&str) -> Option<String>) {
    if kind == Private::Whole {
        if let Some(changed) = change(text) {
            *text = changed;
        }
    } else if kind == Private::Kickstart {
        let is_sealed = text.starts_with(SEALED_PREFIX);
        let whole = if is_sealed { text.lines().next().unwrap_or_default() } else { text.as_str() };
        let Some(mut changed) = change(whole) else { return };
        if changed.starts_with(SEALED_PREFIX) {
            changed.extend(kickstart_facts(text).flat_map(|it| ["\n", it]));
        }
        *text = changed;
    } else if text.contains("://") {
        let words = text.split(' ').map(|word| {
            let mut word = word.to_owned();
            for part in private_parts(&word).into_iter().rev() {
                if let Some(changed) = change(&word[part.clone()]) {
                    word.replace_range(part, &changed);
                }
            }
            word
        });
        *text = Vec::from_iter(words).join(" ");
    }
}

/// Base64 has two characters that would end the login of a URL, and a key's name may have `-`.
fn with_alphabet(sealed: &str, [from, to]: [[&str; 2]; 2]) -> String {
    let (name, bytes) = sealed.rsplit_once(':').unwrap_or_default();
    format!("{name}:{}", bytes.replace(from[0], to[0]).replace(from[1], to[1]))
}

/// A text that [`KeyRing::seal_whole`] has sealed, or that was never sealed, as it was given.
///
/// # Errors
/// [`NotOpened`].
pub fn opened_whole(keys: Option<&KeyRing>, text: &str) -> Result<String, NotOpened> {
    if !text.starts_with(SEALED_PREFIX) {
        return Ok(text.to_owned());
    }
    let place = Binding::SHARED;
    let keys = keys.ok_or_else(|| NotOpened::NoKeys { place: place.path.to_owned() })?;
    let sealed = with_alphabet(text, [["-", "_"], ["+", "/"]]);
    match keys.open_one(&place, &sealed.into())? {
        Value::String(plain) => Ok(plain),
        _ => Err(NotOpened::Wrong { place: place.path.to_owned() }),
    }
}

/// Opens the sealed parts of a text. One that cannot be opened stays, and the error says why.
pub fn open_text(keys: Option<&KeyRing>, kind: Private, text: &mut String) -> Option<NotOpened> {
    let mut error = None;
    if text.contains(SEALED_PREFIX) {
        change_parts(kind, text, |part| {
            opened_whole(keys, part).map_err(|it| error = Some(it)).ok()
        });
    }
    error
}

/// The sealed parts of a text.
#[must_use]
pub fn sealed_parts(kind: Private, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    if text.contains(SEALED_PREFIX) {
        change_parts(kind, &mut text.to_owned(), |part| {
            found.extend(part.starts_with(SEALED_PREFIX).then(|| part.to_owned()));
            None
        });
    }
    found
}

/// Whether a private part of the text is not sealed.
#[must_use]
pub fn has_unsealed_text(kind: Private, text: &str) -> bool {
    let mut is_found = false;
    change_parts(kind, &mut text.to_owned(), |part| {
        is_found |= !part.starts_with(SEALED_PREFIX);
        None
    });
    is_found
}

/// The node with its private texts as they were given, as far as the keys open them.
#[must_use]
pub fn shown_node<'a>(keys: Option<&KeyRing>, node: &'a Node) -> Cow<'a, Node> {
    let mut shown = Cow::Borrowed(node);
    let mut open = |kind, text: &mut String| drop(open_text(keys, kind, text));
    let is_sealed = |text: &String| text.contains(SEALED_PREFIX);
    let has_staged = node.machine.staged.iter().any(|it| is_sealed(&it.source));
    if node.has_sealed_texts() || has_staged || node.management.virtual_media.iter().any(is_sealed)
    {
        let node = shown.to_mut();
        node.change_private(&mut open);
        let staged = node.machine.staged.iter_mut().map(|it| &mut it.source);
        staged.chain(&mut node.management.virtual_media).for_each(|it| open(Private::Url, it));
    }
    shown
}

impl KeyRing {
    /// Seals a text with the newest key, whether it is plain or has an older one.
    ///
    /// # Errors
    /// [`NotOpened`] if the older key is missing.
    pub fn seal_whole(&self, text: &str) -> Result<String, NotOpened> {
        let sealed = self.seal_repeatably(&opened_whole(Some(self), text)?.into());
        let sealed =
            sealed.ok_or_else(|| NotOpened::NoKeys { place: Binding::SHARED.path.to_owned() })?;
        Ok(with_alphabet(sealed.as_str().unwrap_or_default(), [["+", "/"], ["-", "_"]]))
    }

    /// Seals the private parts of a text. One with a missing key stays, and the error says so.
    pub fn seal_text(&self, kind: Private, text: &mut String) -> Option<NotOpened> {
        let mut error = None;
        change_parts(kind, text, |part| self.seal_whole(part).map_err(|it| error = Some(it)).ok());
        error
    }
}

/// The steps that a command brings.
pub(crate) fn steps_of(body: &mut CommandBody) -> Vec<&mut RequestedStep> {
    match body {
        CommandBody::Order(order) => match &mut order.action {
            Action::Service(steps) => Vec::from_iter(steps),
            Action::Clean(steps) => {
                let requested = steps.iter_mut().filter_map(|step| match step {
                    Step::Plugin(step) | Step::Firmware(step) => Some(&mut **step),
                    _ => None,
                });
                requested.collect()
            }
            other => deploy_steps(other.deployment_mut()),
        },
        CommandBody::CreateTemplate { spec, .. } | CommandBody::UpdateTemplate { spec, .. } => {
            Vec::from_iter(&mut spec.steps)
        }
        other => deploy_steps(other.deployment_mut()),
    }
}

fn deploy_steps(order: Option<&mut DeployOrder>) -> Vec<&mut RequestedStep> {
    order.into_iter().flat_map(|order| &mut order.spec.deploy_steps).collect()
}

/// Visits the private texts of a command, except for those in its steps' arguments. A step may come
/// from a template, and the API refuses a client's step that has a sealed value.
pub fn change_requested(body: &mut CommandBody, change: ChangeText<'_>) {
    if let Some(DeployOrder { spec, .. }) = body.deployment_mut() {
        let steps = std::mem::take(&mut spec.deploy_steps);
        spec.change_private(change);
        spec.deploy_steps = steps;
    }
    match body {
        CommandBody::CreateNode { spec, .. } => spec.change_private(change),
        CommandBody::UpdateNode { changes, .. } => {
            for field in changes {
                match field {
                    FieldChange::DriverInfo(map) | FieldChange::InstanceInfo(map) => {
                        change_private_map(map, change);
                    }
                    FieldChange::DriverInfoKey(key, Some(value))
                    | FieldChange::InstanceInfoKey(key, Some(value)) => {
                        change_private_value(key, value, change);
                    }
                    FieldChange::Properties(map) => {
                        map.iter_mut()
                            .for_each(|(key, it)| change_private_property(key, it, change));
                    }
                    FieldChange::PropertiesKey(key, Some(value)) => {
                        change_private_property(key, value, change);
                    }
                    _ => {}
                }
            }
        }
        CommandBody::Order(order) => {
            if let Action::Management(ManagementChange::VirtualMedia(Some(url))) = &mut order.action
            {
                change(Private::Url, url);
            }
        }
        _ => {}
    }
    body.health_url_mut().into_iter().for_each(|url| change(Private::Url, url));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seal::tests::ring;

    #[test]
    fn sealed_url_keeps_its_place_and_is_equal_for_equal_urls() {
        let (_file, keys) = ring(&[&crate::generate_key()]);
        for given in [
            "https://images/a.qcow2?X-Amz-Signature=MARKER&b=/+",
            "https://anna:MARKER@images/a.qcow2",
            "quiet config.url=http://anna:MARKER@images/a?token=MARKER  console=tty0",
        ] {
            let [mut sealed, mut again] = [given.to_owned(), given.to_owned()];
            assert_eq!(
                [&mut sealed, &mut again].map(|it| keys.seal_text(Private::Url, it)),
                [None, None]
            );
            assert!(!sealed.contains("MARKER") && sealed.contains("images/a"), "{sealed}");
            assert!(
                has_unsealed_text(Private::Url, given) && !has_unsealed_text(Private::Url, &sealed)
            );
            keys.seal_text(Private::Url, &mut again);
            assert_eq!(sealed, again);
            assert!(open_text(None, Private::Url, &mut again).is_some());
            assert_eq!(
                (open_text(Some(&keys), Private::Url, &mut sealed), &*sealed),
                (None, given)
            );
        }
    }

    #[test]
    fn text_without_a_private_part_is_unchanged() {
        let (_file, keys) = ring(&[&crate::generate_key()]);
        for given in
            ["https://images/a@1.qcow2", "oci://registry/a@sha256:00", "what?", "http://a/?"]
        {
            let mut text = given.to_owned();
            keys.seal_text(Private::Url, &mut text);
            assert_eq!(text, given);
        }
    }

    #[test]
    fn sealed_kickstart_shows_only_whether_it_chooses_disks() {
        let (_file, keys) = ring(&[&crate::generate_key()]);
        let given = "rootpw MARKER\nignoredisk --only-use=sda\n";
        let mut text = given.to_owned();
        keys.seal_text(Private::Kickstart, &mut text);
        keys.seal_text(Private::Kickstart, &mut text);
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), ["ignoredisk"]);
        open_text(Some(&keys), Private::Kickstart, &mut text);
        assert_eq!(text, given);
    }
}
