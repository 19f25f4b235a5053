//! The step `firmware.update`: writes the images in groups, and activates and verifies each group.

use bessemer_domain::firmware::FirmwareImage;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_domain::{Reason, bmc};
use bessemer_hardware::{Role, Written};

use super::activation::{Group, wait_until_safe};
use super::flash;
use super::settings::{self, Settings};
use super::target::{self, Target};
use crate::bmc::gate::Bmc;
use crate::steps::boot::system_boot;
use crate::steps::common::context::{Context, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, read_back};
use crate::steps::restart::wait_until_idle;

/// `later` are the images of the plan's later steps. `settings` share the restart of the server, if
/// the images need one.
pub(super) async fn run(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    (images, later): (&[FirmwareImage], &[FirmwareImage]),
    settings: &Settings,
    resume: bool,
) -> Result<(), Failure> {
    if resume && !checkpoint::is_tracked(context, job) {
        wait_until_safe(context, job, bmc).await?;
    }
    if checkpoint::find(context, job, "versions").is_none() {
        wait_until_idle(job, bmc).await?;
    }
    let found = job.retry(|| bmc.firmware()).await?;
    let inventory = async { Ok(target::inventory(&found)) };
    let inventory = checkpoint::remember(context, job, "inventory", inventory).await?;
    let targets = target::needed(context, job, (images, later), &found).await?;
    if targets.is_empty() {
        return Ok(());
    }
    let rules = job.retry(|| bmc.update_rules()).await?;
    let stops_first = rules.bios_needs_power_off && targets.iter().any(|it| it.role == Role::Bios);
    // A wrong file is refused before any is written, and a missing one before the system is stopped.
    for target in targets.iter().filter(|it| !flash::has_begun(context, job, it)) {
        if stops_first || target.image.checksum.is_some() {
            flash::fetch(context, job, target.image).await?;
        }
    }
    let risks_a_cut = stops_first && bmc.stays_on();
    if risks_a_cut
        && read(context, job, bmc::queries::is_needed)?
        && job.retry(|| bmc.is_on()).await?
    {
        let message = "this BMC may cut the power to write the BIOS, and disable_power_off forbids \
                       a shutdown before that; turn it off for the update. No image was sent";
        return Err(Failure::new(Reason::NotApplied, message));
    }
    checkpoint::mark(context, job, Checkpoint::SENDS_FIRMWARE).await?;
    let inventory = (targets.len() == 1).then_some(&inventory[..]);
    let groups = target::rounds(targets.clone()).into_iter().flat_map(|round| {
        let roles: Vec<_> = round.iter().map(|it| it.role).collect();
        let members =
            move |places: Vec<usize>| Vec::from_iter(places.iter().map(|it| round[*it].clone()));
        rules.groups(&roles).into_iter().map(members)
    });
    for (number, members) in groups.collect::<Vec<_>>().into_iter().enumerate() {
        let is_done = format!("done_{number}");
        let group = Group { context, job, bmc, rules, number };
        let installed = Box::pin(install(&group, members, settings, inventory));
        checkpoint::once(context, job, &is_done, installed).await?;
    }
    // Two names can mean one component, so an image may have changed one that was skipped.
    for (index, image) in images.iter().enumerate() {
        if targets.iter().all(|it| it.index != index)
            && !target::is_intermediate(image, images[index + 1..].iter().chain(later))
        {
            let name = &image.component;
            read_back::until_applied(context, job, || async {
                let now = target::versions(&bmc.firmware().await?, name);
                Ok((!target::has_version(image, &now))
                    .then(|| format!("{name} now has version `{now}`")))
            })
            .await?;
        }
    }
    Ok(())
}

async fn install(
    group: &Group<'_>,
    targets: Vec<Target<'_>>,
    settings: &Settings,
    inventory: Option<&[String]>,
) -> Result<(), Failure> {
    let Group { context, job, bmc, rules, .. } = *group;
    let is_alone = rules.logic_goes_alone && targets.iter().any(|it| it.role == Role::Logic);
    let settings = if is_alone { &Settings::default() } else { settings };
    let activated = async {
        let mut written = write_all(group, targets).await?;
        let has_restarted = group.activate(&mut written, settings).await?;
        Ok((written, has_restarted))
    };
    let (written, has_restarted) = match activated.await {
        Ok(done) => done,
        Err(failure) => return group.undo_stop().await.and(Err(failure)),
    };
    for (target, Written { is_confirmed, .. }) in &written {
        target.verify(context, job, bmc, inventory, *is_confirmed).await?;
    }
    if has_restarted {
        settings::settle(context, job, bmc, settings).await?;
    }
    Ok(())
}

async fn write_all<'a>(
    group: &Group<'_>,
    targets: Vec<Target<'a>>,
) -> Result<Vec<(Target<'a>, Written)>, Failure> {
    let Group { context, job, bmc, rules, number } = *group;
    if !targets.iter().any(|it| flash::has_begun(context, job, it)) {
        system_boot::finish_own(context, job).await?;
    }
    let mut all = Vec::new();
    for mut target in targets {
        // An earlier group may have had an intermediate version.
        if number > 0 {
            let read = async {
                let found = job.retry(|| bmc.firmware()).await?;
                Ok(vec![target::versions(&found, &target.image.component)])
            };
            let name = format!("version_{}", target.index);
            target.before = checkpoint::remember(context, job, &name, read).await?.concat();
        }
        if target.role == Role::Bios && rules.bios_needs_power_off {
            group.stop().await?;
        }
        let written = flash::write(context, job, bmc, &target).await;
        all.push((target, written.map_err(|failure| with_leftovers(failure, &all))?));
    }
    Ok(all)
}

/// Names the images that a failure leaves written, because the next restart activates them.
fn with_leftovers(mut failure: Failure, written: &[(Target<'_>, Written)]) -> Failure {
    let names = Vec::from_iter(written.iter().map(|it| it.0.image.component.as_str())).join(", ");
    if !names.is_empty() {
        failure.message = format!(
            "{}. The BMC has already taken the image for {names}, and the next restart may activate it",
            failure.message.trim_end_matches('.')
        );
    }
    failure
}
