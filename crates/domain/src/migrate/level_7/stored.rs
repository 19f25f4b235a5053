//! The old parts of the nodes in a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;

use super::disks::Disks;
use super::interruption::Interruption;
use super::system::{Previous, Replaced, System};
use super::{Record, Records, Storage, Tenancy};
use crate::boot::url_secrets::UrlSecrets;
use crate::deployment::{Deployment, ImageChecksum};
use crate::disk::selection::Hints;
use crate::disk::survey::{PreviewedDisks, Survey};
use crate::inspection::Disk;
use crate::model::ids::{CommandId, NodeId};

#[derive(Deserialize)]
struct Snapshot {
    #[serde(default)]
    facts: BTreeMap<NodeId, Facts>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Facts {
    protected_disks: Vec<(Hints, Disk)>,
    expects_disks: bool,
    survey: Option<Arc<Survey>>,
    missing_disks: Vec<Disk>,
    unaffected_disks: Option<Arc<Survey>>,
    previewed_disks: Option<Box<PreviewedDisks>>,
    root_disk: Option<Disk>,
    keeps_root_disk: bool,
    source_checksum: Option<ImageChecksum>,
    previous: Option<Box<Previous>>,
    has_restored_deployment: bool,
    url_secrets: UrlSecrets,
    replaced: Option<Replaced>,
    adopted: Option<CommandId>,
    abandoned: Option<Box<Deployment>>,
    interruption: Option<Interruption>,
    handover: Tenancy,
}

impl Records {
    pub(in crate::migrate) fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        let Snapshot { facts } = serde_json::from_slice(json)?;
        Ok(Self(facts.into_iter().map(|(id, facts)| (id, facts.into())).collect()))
    }
}

impl From<Facts> for Record {
    fn from(facts: Facts) -> Self {
        let disks = Disks {
            protected: facts.protected_disks,
            await_confirmation: facts.expects_disks,
            survey: facts.survey,
            missing: facts.missing_disks,
            unaffected: facts.unaffected_disks,
            previewed: facts.previewed_disks,
        };
        let system = System {
            root_disk: facts.root_disk,
            keeps_root_disk: facts.keeps_root_disk,
            source_checksum: facts.source_checksum,
            previous: facts.previous,
            is_from_backup: facts.has_restored_deployment,
            url_secrets: facts.url_secrets,
            replaced: facts.replaced,
            adopted: facts.adopted,
            abandoned: facts.abandoned,
        };
        let storage = Storage { disks, system, interruption: facts.interruption };
        Self { storage, tenancy: facts.handover }
    }
}
