//! Keeps the machines' firmware values and the parsed baselines current.

use std::sync::Arc;

use crate::firmware::baseline::Baseline;
use crate::machine::{Event, EventRecord, State, Subject};
use crate::model::ids::TemplateId;
use crate::plan::template::TemplateKind;

impl State {
    pub(crate) fn fold_firmware(&mut self, record: &EventRecord) {
        let Subject::Node(id) = record.subject else { return };
        if let Event::FirmwareRecorded { firmware } = &record.event {
            self.firmware.insert(id, firmware, record.at);
        } else if matches!(record.event, Event::FirmwareConfirmed {}) {
            self.firmware.confirm(id, record.at);
        } else if matches!(record.event, Event::FirmwareOutdated {}) {
            self.firmware.outdate(id);
        } else if matches!(record.event, Event::NodeDeleted {} | Event::MachineAccepted { .. }) {
            self.firmware.remove(id);
        }
    }

    pub(crate) fn index_baseline(&mut self, id: TemplateId) {
        let runbook = self.templates.get(id).filter(|it| it.spec.kind == TemplateKind::Runbook);
        let baseline = runbook.map(|it| Baseline::of(&it.spec.steps)).filter(|it| !it.is_empty());
        self.indexes.baselines.remove(&id);
        self.indexes.baselines.extend(baseline.map(|it| (id, Arc::new(it))));
    }
}
