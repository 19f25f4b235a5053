//! Finds a node's baseline, and its drift from that.

use std::time::Duration;

use crate::firmware::Firmware;
use crate::firmware::baseline::{Baseline, Drift};
use crate::firmware::values::{CONFIRMATION_PERIOD, FirmwareValues};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::node::{Node, Trait};
use crate::plan::template::{Template, TemplateKind};
use crate::site::settings::{BASELINES, FIRMWARE_INTERVAL, OFF};

impl State {
    /// The node's recorded versions and settings. A conductor's share has none.
    ///
    /// They are stale once a system has been removed from the machine, whose user could change
    /// them, and when the timer has missed two readings.
    #[must_use]
    pub fn firmware_values(&self, node: NodeId) -> Option<FirmwareValues<'_>> {
        let mut values = self.firmware.get(node)?;
        if let Some(minutes) = self.site.setting(FIRMWARE_INTERVAL) {
            let period = Duration::from_mins(minutes).max(CONFIRMATION_PERIOD);
            values.is_stale |= self.now().since(values.read_at) > period * 2 + period / 2;
        }
        Some(values)
    }

    /// Whether a reading differs from the node's record.
    #[must_use]
    pub fn is_new_firmware(&self, node: NodeId, firmware: &Firmware) -> bool {
        self.parts(node).firmware.digest != Some(firmware.digest())
    }

    /// A runbook by name or id.
    #[must_use]
    pub fn runbook(&self, reference: &str) -> Option<&Template> {
        let found = match reference.parse() {
            Ok(id) => self.templates.get(id),
            Err(_) => {
                self.templates.find(&(TemplateKind::Runbook, Trait::runbook_name(reference).ok()?))
            }
        };
        found.filter(|it| it.spec.kind == TemplateKind::Runbook)
    }

    /// The entries of the setting `firmware.baselines`.
    pub fn baseline_names(&self) -> impl Iterator<Item = &str> {
        self.site.value(BASELINES.name).split(',').filter(|it| *it != OFF)
    }

    /// The values that a runbook names; `None` if there are none.
    #[must_use]
    pub fn baseline(&self, runbook: &Template) -> Option<&Baseline> {
        self.indexes.baselines.get(&runbook.id).map(|it| &**it)
    }

    /// The node's baseline: the first of `firmware.baselines` that suits its traits, or else the
    /// runbook of its automated cleaning. A runbook that names no value is no baseline.
    #[must_use]
    pub fn baseline_of(&self, node: &Node) -> Option<(&Template, &Baseline)> {
        if self.indexes.baselines.is_empty() {
            return None;
        }
        let listed = self.baseline_names().filter_map(|name| self.runbook(name));
        let mut suited = listed.filter(|it| it.spec.suits(&node.spec.traits));
        let parsed = |runbook| Some((runbook, self.baseline(runbook)?));
        suited.find_map(parsed).or_else(|| parsed(self.cleaning_runbook(node).ok()??))
    }

    /// The node's drift from its baseline; `None` if it has none.
    #[must_use]
    pub fn drift(&self, node: &Node) -> Option<Drift> {
        Some(self.baseline_of(node)?.1.drift(self.firmware_values(node.id)))
    }
}
