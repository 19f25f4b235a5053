//! The settings of the node's switch ports, and its VIFs.

use super::NodeChange;
use crate::machine::Event;
use crate::model::network::{Attachment, Move, Placement};

pub(super) fn fold(attachment: &mut Attachment, change: &NodeChange<'_>) {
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
        _ => {}
    }
}

fn forget_ports(attachment: &mut Attachment) {
    *attachment =
        Attachment { vifs: std::mem::take(&mut attachment.vifs), ..Attachment::default() };
}
