//! Virtual media.

use bessemer_testkit::redfish::drive;
use serde_json::json;

use super::super::server::{CD, ISO, SYSTEM};
use super::mock::{Call, MANAGER, Mock, TASK, link, refuse, refuse_first, reply, started};
use super::{Outcome, Row, fails_with, succeeds};

const FIRST: &str = "/redfish/v1/Systems/1/VirtualMedia/1";
const SECOND: &str = "/redfish/v1/Systems/1/VirtualMedia/2";
const PROTOCOLS: &str =
    "/Actions/#VirtualMedia.InsertMedia/TransferProtocolType@Redfish.AllowableValues";

fn holds_iso(bmc: &Mock, outcome: &Outcome) -> bool {
    outcome.is_ok() && bmc.media() == [ISO]
}

fn insert_old_medium(bmc: &Mock, path: &str) {
    bmc.bend(path, "/Inserted", json!(true));
    bmc.bend(path, "/Image", json!(ISO));
}

pub(super) const ROWS: &[Row] = &[
    Row {
        source: "Ironic 2125571",
        behaviour: "an iDRAC 10 lists its drives as 2, 1, and boots only drive 1",
        arrange: |bmc| {
            bmc.be_idrac("1.20.70.50");
            bmc.collect(SYSTEM, "VirtualMedia", &[("2", drive(SECOND)), ("1", drive(FIRST))]);
            insert_old_medium(bmc, SECOND);
        },
        calls: &[Call::BootIso],
        is_right: |bmc, outcome| holds_iso(bmc, outcome) && bmc.shows(FIRST, "/Image") == ISO,
    },
    Row {
        source: "sushy 2114737",
        behaviour: "the ejection of a medium that is gone gets an error, and the drive is empty",
        arrange: |bmc| {
            insert_old_medium(bmc, CD);
            bmc.on("POST", "EjectMedia", |_, bmc| {
                bmc.bend(CD, "/Inserted", json!(false));
                refuse(400, "Base.1.12.GeneralError")
            });
        },
        calls: &[Call::Eject],
        is_right: succeeds,
    },
    Row {
        source: "sushy 5.12.0, Ironic 988e870c0",
        behaviour: "an insertion needs the protocol, which only the allowable values show",
        arrange: |bmc| {
            bmc.bend(CD, PROTOCOLS, json!(["HTTP", "NFS"]));
            bmc.on("POST", "InsertMedia", |sent, _| {
                sent.body["TransferProtocolType"].is_null().then(|| refuse(400, "GeneralError"))?
            });
        },
        calls: &[Call::BootIso],
        is_right: holds_iso,
    },
    Row {
        source: "Ironic ae2b5f5f1, 1450d1e50",
        behaviour: "a BMC mounts only from NFS, and needs that protocol named",
        arrange: |bmc| {
            bmc.bend(CD, PROTOCOLS, json!(["NFS"]));
            bmc.on("POST", "InsertMedia", |sent, _| {
                let is_wrong = sent.body["TransferProtocolType"] != "NFS";
                is_wrong.then(|| refuse(400, "TransferProtocolType must be NFS"))?
            });
        },
        calls: &[Call::BootUrl("nfs://files.example/deploy.iso")],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.media().len() == 1,
    },
    Row {
        source: "sushy 2048430, 5.11.0",
        behaviour: "only the arguments of the message name the missing protocol",
        arrange: |bmc| {
            bmc.on("POST", "InsertMedia", |sent, _| {
                let message = json!({
                    "MessageId": "Base.1.18.1.ActionParameterMissing",
                    "MessageArgs": ["InsertMedia", "TransferProtocolType"],
                });
                let error = json!({"error": {"@Message.ExtendedInfo": [message]}});
                sent.body["TransferProtocolType"].is_null().then(|| reply(400, &error))?
            });
        },
        calls: &[Call::BootIso],
        is_right: holds_iso,
    },
    Row {
        source: "sushy 2071945",
        behaviour: "a DGX needs a user name and a password for a server that has none",
        arrange: |bmc| {
            bmc.on("POST", "InsertMedia", |sent, _| {
                let error = json!({"error": {"message": "the parameter UserName is missing"}});
                sent.body["Password"].is_null().then(|| reply(400, &error))?
            });
        },
        calls: &[Call::BootIso],
        is_right: holds_iso,
    },
    Row {
        source: "Ironic 8c95a7b50",
        behaviour: "the first drive is reserved for the BMC's console",
        arrange: |bmc| {
            bmc.collect(SYSTEM, "VirtualMedia", &[("1", drive(FIRST)), ("2", drive(SECOND))]);
            bmc.bend(FIRST, "/Actions/#VirtualMedia.InsertMedia", json!(null));
            bmc.on("PATCH", FIRST, |_, _| refuse(405, "OperationNotAllowed"));
        },
        calls: &[Call::BootIso],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SECOND, "/Image") == ISO,
    },
    Row {
        source: "Ironic 1069c0f1e",
        behaviour: "a drive shows its medium for a while after the ejection",
        arrange: |bmc| {
            insert_old_medium(bmc, CD);
            bmc.service().looks_until_shown = 2;
        },
        calls: &[Call::Eject, Call::BootIso],
        is_right: |bmc, it| holds_iso(bmc, it) && bmc.bodies("POST", "InsertMedia").len() == 1,
    },
    Row {
        source: "Ironic story 2008504",
        behaviour: "an insertion gets 500 for some seconds after an ejection",
        arrange: |bmc| {
            insert_old_medium(bmc, CD);
            bmc.on("POST", "InsertMedia", refuse_first(3, 500, "InternalError"));
        },
        calls: &[Call::Eject, Call::BootIso],
        is_right: holds_iso,
    },
    Row {
        source: "Ironic 2166702",
        behaviour: "the task of an accepted insertion fails",
        arrange: |bmc| {
            bmc.put(TASK, json!({"TaskState": "Exception", "Messages": [{"Message": "no route"}]}));
            bmc.on("POST", "InsertMedia", |_, _| started(TASK));
        },
        calls: &[Call::BootIso],
        is_right: |_, outcome| fails_with(outcome, "no route"),
    },
    Row {
        source: "sushy and Ironic 2039458",
        behaviour: "the drives are under the system, and there is no manager",
        arrange: |bmc| bmc.bend(SYSTEM, "/Links", json!({})),
        calls: &[Call::BootIso],
        is_right: holds_iso,
    },
    Row {
        source: "sushy dccdade",
        behaviour: "a Huawei system links its manager as `Managers`",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/VirtualMedia", json!(null));
            bmc.bend(SYSTEM, "/Links", json!({"Managers": [link(MANAGER)]}));
            let path = format!("{MANAGER}/VirtualMedia/CD");
            bmc.collect(MANAGER, "VirtualMedia", &[("CD", drive(&path))]);
        },
        calls: &[Call::BootIso],
        is_right: holds_iso,
    },
];
