//! Converts a record of feature level 7 or lower. Every member must get the same result.

use std::sync::Arc;

use super::{Storage as Old, root_disk};
use crate::machine::State;
use crate::machine::record::deployment::DeploymentParts;
use crate::machine::record::disks::Disks;
use crate::machine::record::system::{Installed, Origin, System};
use crate::machine::record::{Storage, StorageRecord};
use crate::model::Reason;
use crate::model::node::{Deployment, Disk, DiskPolicy, Node};
use crate::model::survey::{Home, Place, Writer};

/// `state` is still at the old level.
pub(crate) fn convert(state: &State, node: &Node) -> Storage {
    let old = &state.parts(node.id).legacy;
    let system = system(old, state, node);
    let deployment = DeploymentParts {
        root_disk: state.root_disk(node),
        source_checksum: old.system.source_checksum.clone(),
        url_secrets: old.system.url_secrets.clone(),
    };
    let system = if old.is_from_backup() { System::Restored(Box::new(system)) } else { system };
    Storage { disks: disks(old, state, node), system, deployment }
}

/// The system's disk, if a rebuild has failed for lack of it. The earlier levels left no warning.
pub(crate) fn lost_disk<'a>(state: &'a State, node: &Node) -> Option<&'a Disk> {
    state.failure_reason(node.id).filter(|it| *it == Reason::RootDiskChanged.as_str())?;
    let new = &state.parts(node.id).current;
    let own = new.system.home()?.disk()?.id_hint()?;
    new.disks.missing.iter().find(|it| it.id_hint().as_ref() == Some(&own))
}

fn disks(old: &Old, state: &State, node: &Node) -> Disks {
    let old = old.disks.clone();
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

fn system(old: &Old, state: &State, node: &Node) -> System {
    let home = |place, of: &Deployment| Home::new(place, of.spec.root_device.clone());
    let known = root_disk::system_disk(&old.system, state, node);
    let known = known.map(|(disk, deployment)| home(Place::Disk(disk), deployment));
    let Some(intact) = old.intact(node) else {
        let Some(replaced) = old.system.replaced() else { return System::Empty(known) };
        let writer = if replaced.was_written { Writer::External } else { Writer::Adoption };
        let place = replaced.disks.last().cloned().map_or(Place::Unknown(writer), Place::Disk);
        let basis = state.rebuild_basis(node, true);
        return System::Overwriting {
            home: known.or_else(|| Some(home(place, basis?))),
            former: replaced.disks.first().cloned(),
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
    if old.boot_settings_to_restore().is_some() {
        System::Returning(installed)
    } else if intact.is_interrupted {
        System::Stopped(installed)
    } else {
        System::Running(installed)
    }
}
