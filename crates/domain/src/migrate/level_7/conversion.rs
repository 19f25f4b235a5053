//! Converts a node's disks and system.

use std::sync::Arc;

use super::{Old, root_disk};
use crate::deployment::Deployment;
use crate::deployment::fold::DeploymentParts;
use crate::deployment::fold::system::{Installed, Origin, System};
use crate::disk::DiskPolicy;
use crate::disk::fold::Disks;
use crate::disk::survey::{Home, Place, Writer};
use crate::inspection::Disk;
use crate::machine::record::Storage;

pub(super) fn convert(old: Old<'_>) -> Storage {
    let recorded = &old.storage.system;
    let disks = disks(old);
    let system = system(old, &disks.known(old.node));
    let deployment = DeploymentParts {
        root_disk: recorded
            .root_disk
            .clone()
            .or_else(|| recorded.written_disk(old.node, old.level))
            .map(Box::new),
        left_disk: None,
        source_checksum: recorded.source_checksum.clone(),
        url_secrets: recorded.url_secrets.clone(),
    };
    let system = if recorded.is_from_backup { System::Restored(Box::new(system)) } else { system };
    Storage { disks, system, deployment }
}

fn disks(Old { state, node, storage, .. }: Old<'_>) -> Disks {
    let old = storage.disks.clone();
    let mut survey = old.survey.or(old.unaffected);
    if let Some(survey) = survey.as_mut().filter(|_| !old.missing.is_empty()) {
        // These levels kept the inventory while it had more disks than a survey.
        let had = DiskPolicy::default().disks_to_find(node) as usize;
        let fewer = had.saturating_sub(survey.present().len());
        let count = if survey.is_outdated { usize::MAX } else { fewer };
        Arc::make_mut(survey).missing_count = count.min(old.missing.len());
    }
    Disks {
        protected: old.protected,
        await_confirmation: old.await_confirmation,
        survey,
        is_erased: state.last_erasure(node.id).is_some_and(|it| !it.is_outdated),
        missing: old.missing,
        // These levels have left a hint for it in the node's properties.
        root_volume: None,
        previewed: old.previewed,
    }
}

fn system(of: Old<'_>, known_disks: &[Disk]) -> System {
    let Old { state, node, storage: old, .. } = of;
    let home = |place, of: &Deployment| Home::new(place, of.spec.root_device.clone());
    let known = root_disk::system_disk(of, known_disks);
    let known = known.map(|(disk, deployment)| home(Place::on(disk), deployment));
    let Some(intact) = old.intact(node) else {
        let Some(replaced) = old.system.replaced() else { return System::Empty(known) };
        let writer = if replaced.was_written { Writer::External } else { Writer::Adoption };
        let place = replaced.disks.last().cloned().map_or(Place::Unknown(writer), Place::on);
        let earlier = state.parts(node.id).inheritance.earlier.as_deref();
        let basis = node.deployment.as_deref().map(|own| earlier.unwrap_or(own));
        return System::Overwriting {
            home: known.or_else(|| Some(home(place, basis?))),
            former: replaced.disks.first().cloned().map(Box::new),
        };
    };
    let deployment = intact.deployment;
    // ironic-python-agent reports no memory use, and these levels recorded nothing better.
    let is_by_agent = deployment.install.is_some()
        || deployment.write.as_ref().is_some_and(|it| it.agent_peak_rss_bytes > 0);
    let writer = match (intact.is_adopted, is_by_agent) {
        (true, _) => Writer::Adoption,
        (false, true) => Writer::Agent,
        (false, false) => Writer::External,
    };
    let origin = match &old.system.previous {
        Some(it) => Origin::Previous(Box::new(deployment.clone()), it.source_checksum.clone()),
        None if node.provision.state.has_system() => Origin::Own,
        None => Origin::Abandoned(Box::new(deployment.clone())),
    };
    let has_disk = intact.is_adopted || deployment.spec.uses_disks();
    let installed = Installed {
        deployment: origin,
        home: known.or_else(|| has_disk.then(|| home(Place::Unknown(writer), deployment))),
        writer,
        boot_settings: old.interruption.as_ref().map(|it| it.settings),
    };
    if old.interruption.as_ref().is_some_and(|it| it.is_reverted) {
        System::Returning(installed)
    } else if intact.is_interrupted {
        System::Stopped(installed)
    } else {
        System::Running(installed)
    }
}
