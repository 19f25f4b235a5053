//! A state that is read from a snapshot and events of any feature level.

use std::io::{Read, Seek};

use super::{level_7, level_8, snapshot};
use crate::machine::{Event, EventRecord, SealedEvent, State, Subject, Tip};
use crate::model::ids::CommandId;
use crate::model::{EventHash, FeatureLevel, Timestamp};

/// Folds a history whose events may be of several feature levels. The default is the state before
/// the first event.
#[derive(Debug, Clone, Default)]
pub struct Reader {
    level: FeatureLevel,
    pub(super) state: State,
    /// Empty from level 8 on.
    old: level_7::Records,
    /// The URLs of conductors that have not registered yet, which level 8 accepted.
    early_urls: snapshot::HttpUrls,
}

impl Reader {
    /// Continues from `state` with events of this level. Below level 8, `state` must have no nodes.
    pub(super) fn at_level(level: FeatureLevel, state: State) -> Self {
        Self { level, state, ..Self::default() }
    }

    /// Reads a snapshot, or the state in a backup.
    ///
    /// # Errors
    /// If the bytes are damaged, or a later version wrote them in a form that this one cannot read.
    pub fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        // An earlier layout is noticed within its first fields.
        if let Ok(state) = State::decode(json) {
            return Ok(Self::at_level(FeatureLevel::CURRENT, state));
        }
        let (level, state, early_urls) = snapshot::rearrange(json)?;
        let mut reader = Self { early_urls, ..Self::at_level(level, state) };
        if level <= level_7::LAST {
            reader.old = level_7::Records::decode(json)?;
        }
        Ok(reader)
    }

    /// Reads a snapshot. One of today's level is never in memory as a whole, because its text is
    /// half as large as the state itself.
    ///
    /// # Errors
    /// As for [`Self::decode`], or if `json` cannot be read.
    pub fn read(mut json: impl Read + Seek) -> Result<Self, serde_json::Error> {
        if let Ok(state) = State::read(&mut json) {
            return Ok(Self::at_level(FeatureLevel::CURRENT, state));
        }
        let mut whole = Vec::new();
        json.rewind().and_then(|()| json.read_to_end(&mut whole)).map_err(serde_json::Error::io)?;
        Self::decode(&whole)
    }

    /// The level of the data. A state without a history has today's.
    #[must_use]
    pub const fn level(&self) -> FeatureLevel {
        if self.state.cluster_id.is_some() { self.level } else { FeatureLevel::CURRENT }
    }

    /// The last event that was folded.
    #[must_use]
    pub const fn tip(&self) -> Tip {
        self.state.tip
    }

    /// The number of a subject's events that were folded.
    #[must_use]
    pub fn version_of(&self, subject: &Subject) -> u64 {
        self.state.version_of(subject)
    }

    /// Folds an event. Whole subjects may be left out, except for the cluster.
    pub fn fold(&mut self, record: &EventRecord, hash: EventHash) {
        if let Event::ClusterInitialised { feature_level, .. } = record.event {
            self.level = feature_level;
        }
        if let Event::FeatureLevelRaised { to, .. } = record.event {
            self.raise(to);
        }
        if self.level <= level_7::LAST {
            self.old.fold(&mut self.state, self.level, record, hash);
        } else {
            self.state.evolve_subject(record, hash);
        }
        self.hold_early_url(record);
        self.state.tip = Tip { revision: record.revision, hash };
    }

    fn hold_early_url(&mut self, record: &EventRecord) {
        match (&record.subject, &record.event) {
            (_, Event::HttpUrlChanged { conductor, url }) => {
                self.early_urls.remove(conductor);
                if let (None, Some(url)) = (self.state.conductor(conductor), url) {
                    self.early_urls.insert(conductor.clone(), url.clone());
                }
            }
            (Subject::Conductor(id), Event::ConductorRegistered { .. }) => {
                if let Some(url) = self.early_urls.remove(id) {
                    self.state.conductors[id].http_url = Some(url);
                }
            }
            _ => {}
        }
    }

    /// Runs the conversions of the levels up to `to`, in order.
    fn raise(&mut self, to: FeatureLevel) {
        if self.level <= level_7::LAST {
            self.old.raise(&mut self.state, self.level, to);
        }
        if self.level <= level_8::LAST && to > level_8::LAST {
            level_8::convert(&mut self.state);
            crate::network::rules::index::renew_all(&mut self.state);
        }
        self.level = to;
    }

    /// The state in today's form, to be read. Only [`Self::convert`] gives one that may go on.
    #[must_use]
    pub fn into_state(mut self) -> State {
        self.raise(FeatureLevel::CURRENT);
        self.state
    }

    /// The state in today's form. Older data also gets the event that records its conversion.
    #[must_use]
    pub fn convert(
        self,
        id: CommandId,
        at: Timestamp,
        actor: &str,
    ) -> (State, Option<SealedEvent>) {
        let from = self.level();
        let mut state = self.into_state();
        let raised = (from < FeatureLevel::CURRENT).then(|| {
            state.now = state.now.max(at);
            let event = Event::FeatureLevelRaised { to: FeatureLevel::CURRENT, from: Some(from) };
            state.seal(actor, id, Subject::Cluster, event)
        });
        (state, raised)
    }
}
