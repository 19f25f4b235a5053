//! Folds the moves of a node's ports.

use crate::machine::Event;
use crate::model::network::{Attachment, Move, Placement};

impl Attachment {
    pub(crate) fn fold(&mut self, event: &Event) {
        if let Event::NetworkMoveStarted { change } = event {
            self.applied.take_if(|it| it.network != change.target.network || self.is_stale);
            self.pending = Some(Move::clone(change));
            self.failure = None;
            self.is_stale = false;
        } else if let Event::NetworkMoveFinished { placement } = event {
            self.forget_ports();
            self.applied = Some(Placement::clone(placement));
        } else if let Event::NetworkMoveFailed { message } = event {
            self.failure = Some(message.clone());
        } else if matches!(event, Event::NetworkForgotten {}) {
            self.forget_ports();
        } else if let Event::VifAttached { vif } = event {
            self.vifs.push(vif.clone());
        } else if let Event::VifDetached { id } = event {
            self.vifs.retain(|vif| vif.id != *id);
        }
    }

    fn forget_ports(&mut self) {
        *self = Self { vifs: std::mem::take(&mut self.vifs), ..Self::default() };
    }
}
