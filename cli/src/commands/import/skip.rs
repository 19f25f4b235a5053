//! The reasons for which an import skips an item. The other items go on.

use bessemer_runtime::chain;
use reqwest::StatusCode;

use crate::failure::Failure;
use crate::files::inventory::node::RecordError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Skip {
    #[error("a takeover has put it into maintenance in Ironic")]
    Marked,
    #[error(
        "both Ironic and this site control it; if Ironic's record is the current one, set \
         driver_info.observe_only=true here first"
    )]
    TwoControllers,
    #[error("it was taken over before; use --observe-only or --take-over")]
    TakenOver,
    #[error("Ironic does not show the maintenance")]
    NotMarked,
    #[error("it no longer matches --select")]
    Deselected,
    #[error("{cause}. {control}")]
    WhileMarked { cause: Box<Self>, control: String },
    #[error("its node is skipped")]
    Node,
    #[error("one of its ports, a VIF or its allocation is skipped")]
    Part,
    #[error("Ironic masks secrets in its steps; create it by hand")]
    MaskedSteps,
    #[error("the {kind} belongs to node {other} here; delete it here, or select that node too")]
    OfAnotherNode { kind: String, other: String },
    #[error("it is `{state}`; bring it to enroll, manageable, available or active in Ironic")]
    State { state: String },
    #[error("it needs storage_interface `cinder`; {remedy}")]
    Cinder { remedy: &'static str },
    #[error("Ironic masks driver_info.{key}; give it in --passwords")]
    MaskedSecret { key: String },
    #[error("its {key} have changed in Ironic meanwhile")]
    PartsChanged { key: &'static str },
    #[error("{conflict}; if another record here is out of date, correct or delete it")]
    Conflict { conflict: String },
    #[error("no conductor of its group is online; see `bessemer conductor list`")]
    NoConductor,
    #[error(
        "its BMC now reports {seen}; correct its address, or run `bessemer node accept-machine`"
    )]
    OtherMachine { seen: String },
    #[error(
        "its lessee has outlasted its instance; run `bessemer node set {id} --unset \
         lessee{keep}`"
    )]
    StaleLessee { id: String, keep: &'static str },
    #[error("its lessee would outlast its instance: {error}")]
    LesseeNotMarked { error: bessemer_client::Error },
    #[error("cannot put it into maintenance in Ironic: {cause}")]
    Maintenance { cause: ChangeError },
    #[error("cannot set extra.{key} in Ironic: {cause}")]
    Extra { key: String, cause: ChangeError },
    #[error("network_interface `{name}` is not supported; change it in Ironic")]
    NetworkInterface { name: String },
    #[error("network_interface `{name}` needs the setting {key}; set that first")]
    NetworkSetting { name: String, key: String },
    #[error("its maintenance in Ironic was ended or changed meanwhile")]
    MaintenanceChanged,
    #[error("its {field} has changed in Ironic meanwhile")]
    FieldChanged { field: String },
    #[error("it was changed here meanwhile")]
    ChangedHere,
    #[error("Ironic cannot reach its BMC, and would end the maintenance once it can")]
    PowerFailure,
    #[error("Ironic is changing its power state")]
    PowerChanging,
    #[error("{states}; make the states equal, or use --prefer ironic")]
    StatesDiffer { states: String },
    #[error("its `{field}` in Ironic would be lost; unset it there, or use --prefer ironic")]
    WouldLose { field: String },
    #[error(
        "{doubt}; {states}. Check the machine, and name the record that is right with --prefer"
    )]
    Doubt { doubt: String, states: String },
    #[error(
        "this site has returned it as `{here}`, and it is `{there}` in Ironic{instance}; unless \
         Ironic has changed the machine since, correct its record there before it is overwritten"
    )]
    Returned { here: String, there: String, instance: &'static str },
    #[error("{name} is {own} here and {other} in Ironic; make them equal")]
    SettingDiffers { name: String, own: String, other: String },
    #[error(
        "it is {flag} here, which Ironic's state `{state}` does not allow; if that state is \
         right, unset `{field}` here"
    )]
    Flag { flag: String, state: String, field: String },
    #[error(transparent)]
    Cluster(#[from] bessemer_client::Error),
    #[error(transparent)]
    Invalid(#[from] bessemer_domain::Invalid),
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The error of a probe.
    #[error("{0}")]
    Bmc(String),
    #[error("{}", .0.message())]
    Failed(Failure),
}

/// A change that Ironic has not made.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeError {
    #[error("a conductor has locked it")]
    Locked,
    #[error("the login may only read")]
    ReadOnly,
    #[error("{0}")]
    Status(StatusCode),
    #[error("{}", chain(.0))]
    Connection(reqwest::Error),
}
