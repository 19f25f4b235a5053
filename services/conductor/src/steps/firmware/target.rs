//! The images that a machine needs, and the check of its versions afterwards.

use std::collections::BTreeSet;

use bessemer_domain::Reason;
use bessemer_domain::firmware::FirmwareImage;
use bessemer_domain::node::observation::{NOT_VERIFIED, updated_note};
use bessemer_hardware::{Firmware, Role};

use crate::bmc::gate::Bmc;
use crate::steps::common::context::Context;
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::common::{checkpoint, read_back};

/// Separates the versions of a component's instances, in checkpoints and messages.
const AND: &str = " and ";

/// An image that is to be written.
#[derive(Debug, Clone)]
pub(super) struct Target<'a> {
    /// Its position in the step.
    pub(super) index: usize,
    pub(super) image: &'a FirmwareImage,
    pub(super) role: Role,
    /// The result of [`versions`] before the update.
    pub(super) before: String,
}

/// The distinct versions of a component's instances. Empty if the BMC reports none.
pub(super) fn versions(firmware: &Firmware, name: &str) -> String {
    let all: BTreeSet<_> =
        firmware.select(name).into_iter().map(|it| it.version.as_str()).collect();
    Vec::from_iter(all).join(AND)
}

/// Whether every instance has the image's `version`.
pub(super) fn has_version(image: &FirmwareImage, versions: &str) -> bool {
    versions.split(AND).all(|it| image.has_version(it))
}

/// The name and version of each running component.
pub(super) fn inventory(firmware: &Firmware) -> Vec<String> {
    let running = firmware.components.iter().filter(|it| !it.is_spare);
    running.map(|it| format!("{}: {}", it.name, it.version)).collect()
}

/// Whether a later image is for the same component, so that this one is an intermediate version.
pub(super) fn is_intermediate<'a>(
    image: &FirmwareImage,
    mut later: impl Iterator<Item = &'a FirmwareImage>,
) -> bool {
    later.any(|it| it.component.eq_ignore_ascii_case(&image.component))
}

/// The images whose components do not have their expected version. `found` is the current reading.
/// An intermediate version is not needed by a machine that has a later one, in this step or in
/// `later`.
pub(super) async fn needed<'a>(
    context: &Context,
    job: &Job,
    (images, later): (&'a [FirmwareImage], &[FirmwareImage]),
    found: &Firmware,
) -> Result<Vec<Target<'a>>, Failure> {
    let before = async { Ok(images.iter().map(|it| versions(found, &it.component)).collect()) };
    let before = checkpoint::remember(context, job, "versions", before).await?;
    // A BMC may hide a component while it writes that, and a successor must form the same groups.
    let role = |it: &FirmwareImage| {
        let listed = found.select(&it.component).first().map(|it| it.role);
        listed.unwrap_or_else(|| Role::named(&it.component)).into_str().to_owned()
    };
    let roles = async { Ok(images.iter().map(role).collect()) };
    let roles = checkpoint::remember(context, job, "roles", roles).await?;
    let mut targets = Vec::new();
    for (index, ((image, before), role)) in images.iter().zip(before).zip(roles).enumerate() {
        let name = &image.component;
        if before.is_empty() && image.version.is_some() {
            let message = format!(
                "the BMC reports no version for `{name}`; use a name that `bessemer node firmware` \
                 lists, or omit `version`"
            );
            return Err(Failure::new(Reason::StepArguments, message));
        }
        let mut own = images[index..]
            .iter()
            .chain(later)
            .filter(|it| it.component.eq_ignore_ascii_case(name));
        if own.any(|it| has_version(it, &before)) {
            read_back::note(context, job, format!("{name} skipped: it has version {before}"))
                .await?;
        } else {
            let role = role.parse::<Role>().unwrap_or_default();
            targets.push(Target { index, image, role, before });
        }
    }
    Ok(targets)
}

impl Target<'_> {
    /// Whether the BMC lists the expected version, or without one another than before.
    pub(super) fn is_listed(&self, firmware: &Firmware) -> bool {
        let now = versions(firmware, &self.image.component);
        match self.image.version {
            Some(_) => has_version(self.image, &now),
            None => !now.is_empty() && now != self.before,
        }
    }

    /// Waits for the new version. `inventory` precedes the update; it is given for the only image of
    /// a step, which may then have been for another component than it names.
    pub(super) async fn verify(
        &self,
        context: &Context,
        job: &Job,
        bmc: &Bmc<'_>,
        inventory: Option<&[String]>,
        is_confirmed: bool,
    ) -> Result<(), Failure> {
        let Self { image, before, .. } = self;
        let name = image.component.as_str();
        // With these names the BMC chooses the component by the image.
        let is_generic = ["bios", "bmc"].contains(&name);
        let inventory =
            inventory.filter(|_| image.version.is_none() && (is_generic || before.is_empty()));
        let read = || async {
            let firmware = bmc.firmware().await?;
            let now = versions(&firmware, name);
            if self.is_listed(&firmware) {
                let listed = firmware.select(name).first().map_or(name, |it| &it.name);
                return Ok::<_, AttemptError>(Ok(updated_note(listed, &now)));
            }
            if let Some(changed) = inventory.and_then(|it| changed(it, &firmware)) {
                return Ok(Ok(format!(
                    "{NOT_VERIFIED}{name} shows no new version; changed: {changed}"
                )));
            }
            Ok(Err(match &image.version {
                Some(version) => format!("{name} has version `{now}`, not `{version}`"),
                None => format!(
                    "{name} still has version `{now}`; if the image has that version, give `version` \
                     to skip it"
                ),
            }))
        };
        let is_readable =
            !before.is_empty() || (is_generic && inventory.is_some_and(|it| !it.is_empty()));
        let cause = if is_readable {
            let applied =
                read_back::until_applied(context, job, || async { Ok(read().await?.err()) });
            // The image may be the installed one. Metal3 cannot give a version, and repeats a failure.
            let may_be_same = image.version.is_none() && is_confirmed;
            match applied.await {
                Err(failure) if may_be_same && failure.reason == Reason::NotApplied.as_str() => {
                    "version unchanged, although the BMC reports success"
                }
                applied => applied.map(|()| "the BMC no longer shows the new version")?,
            }
        } else {
            "the BMC reports no version for it"
        };
        match job.retry(read).await? {
            Ok(note) => read_back::note(context, job, note).await,
            Err(_) => read_back::not_verified(context, job, &format!("{name}: {cause}")).await,
        }
    }
}

/// A component that had another version. Some are only listed while the machine is on.
fn changed(before: &[String], now: &Firmware) -> Option<String> {
    let was_listed = |line: &String| {
        let name = line.split_inclusive(": ").next().unwrap_or_default();
        before.iter().any(|old| old.starts_with(name))
    };
    inventory(now).into_iter().find(|line| was_listed(line) && !before.contains(line))
}

/// Divides the images before each that is for a component again, because an intermediate version
/// must run before the next one is written.
pub(super) fn rounds<'a>(targets: Vec<Target<'a>>) -> Vec<Vec<Target<'a>>> {
    let mut rounds = Vec::<Vec<Target<'a>>>::new();
    for target in targets {
        match rounds.last_mut() {
            Some(round) if !is_intermediate(target.image, round.iter().map(|it| it.image)) => {
                round.push(target);
            }
            Some(_) | None => rounds.push(vec![target]),
        }
    }
    rounds
}
