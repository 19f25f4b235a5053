//! The settings of the node's switch ports, and its VIFs.

use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::network::{Attachment, Move, NetworkUser, Placement};
use crate::node::ProvisionState;
use crate::tenant::{Item, Transfer};

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold(attachment: &mut Attachment, change: &NodeChange<'_>) {
    match change.event() {
        Event::NetworkMoveStarted { change } => {
            let is_stale = std::mem::take(&mut attachment.is_stale);
            attachment.applied.take_if(|it| it.network != change.target.network || is_stale);
            attachment.pending = Some(Move::clone(change));
            attachment.failure = None;
        }
        Event::NetworkMoveFinished { placement } => {
            forget_ports(attachment);
            attachment.applied = Some(Placement::clone(placement));
        }
        Event::NetworkMoveFailed { message } => attachment.failure = Some(message.clone()),
        Event::NetworkForgotten {} => forget_ports(attachment),
        Event::VifAttached { vif } => attachment.vifs.push(vif.clone()),
        Event::VifDetached { id } => attachment.vifs.retain(|vif| vif.id != *id),
        // The adopted system has the networks that the node names, so a move can record them.
        Event::ProvisionStateChanged {
            from: ProvisionState::Adopting,
            to: ProvisionState::Active,
            ..
        } => {
            // An observed node is adopted without a move, and one from the backup must not resume.
            if attachment.is_stale && attachment.pending.is_some() {
                attachment.failure = Some("the move is from a backup, and was not resumed".into());
            }
            attachment.is_stale = false;
        }
        Event::NodeHandedOver { transfers } => transfer(attachment, transfers),
        _ => {}
    }
}

fn forget_ports(attachment: &mut Attachment) {
    *attachment =
        Attachment { vifs: std::mem::take(&mut attachment.vifs), ..Attachment::default() };
}

/// The networks that are in effect go with their system.
fn transfer(attachment: &mut Attachment, transfers: &[Transfer]) {
    let rename = |project: &mut String| {
        let has_system = |it: &&Transfer| it.items.iter().any(|it| matches!(it, Item::System(_)));
        let mut moved = transfers.iter().filter(has_system);
        if let Some(transfer) = moved.find(|it| it.from.tenant.name() == project) {
            transfer.to.tenant.name().clone_into(project);
        }
    };
    let usages = attachment.placements_mut().filter_map(|it| it.usage.as_mut());
    usages.for_each(|it| rename(&mut it.project));
    for reset in attachment.pending.iter_mut().flat_map(|it| &mut it.resets) {
        if let Some(NetworkUser::Project(project)) = &mut reset.user {
            rename(project);
        }
    }
    for vif in &mut attachment.vifs {
        let item = Item::Vif(vif.id.clone());
        if let Some(transfer) = transfers.iter().find(|it| it.items.contains(&item)) {
            transfer.to.tenant.name().clone_into(&mut vif.project);
        }
    }
}
