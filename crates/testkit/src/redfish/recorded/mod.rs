//! A BMC that serves a recorded tree, enforces the rules that the tree advertises, and behaves as
//! its vendor documents.

mod archive;
mod behaviour;
mod firmware;
mod machine;
mod media;
mod storage;
mod tree;

use std::collections::BTreeSet;

use http::StatusCode;
use http::header::LOCATION;
use serde_json::{Value, json};

use super::fault::refusal;
use super::service::{Boot, Reply, merge};

pub use archive::Archive;
pub use behaviour::{Behaviour, Quirk};
use tree::key;
pub use tree::{Tree, target};

const TASKS: &str = "/redfish/v1/TaskService/Tasks";
const PAGE_MEMBERS: usize = 3;

/// A refusal with status 400, or the response.
type Handled = Result<Reply, String>;

/// The state of a BMC that is simulated from a recording.
#[derive(Debug)]
pub struct Recorded {
    pub tree: Tree,
    /// The vendor's behaviours that the tree does not show.
    pub behaviours: BTreeSet<Behaviour>,
    pub quirks: BTreeSet<Quirk>,
    /// The path of the system that boots.
    pub system: String,
    /// What the machine has booted, in order: `cd URL`, `network`, `disk` or `stuck`.
    pub boots: Vec<String>,
    /// The firmware images that were installed, as URL or content, with the request's targets.
    pub installed: Vec<(String, Value)>,
    /// Changes of power that were not reported yet.
    pub(super) switches: Vec<Option<Boot>>,
    /// Tasks that run at the next boot.
    staged: Vec<(String, Job)>,
    /// Whether Dell's first boot device is the virtual CD, and if so whether only once.
    first_boot_cd: Option<bool>,
    has_settings_job: bool,
    is_just_off: bool,
}

/// The work of a task.
#[derive(Debug)]
enum Job {
    Install(String, Value),
    CreateVolume(String, Value),
    DeleteVolume(String),
}

impl Recorded {
    #[must_use]
    pub fn new(tree: Tree) -> Self {
        let root = tree.get("/redfish/v1");
        let systems = tree.members(&root["Systems"]);
        let system = systems
            .iter()
            .find(|path| tree.get(path)["Boot"].get("BootSourceOverrideTarget").is_some())
            .or_else(|| systems.first())
            .cloned()
            .unwrap_or_default();
        let behaviours = behaviour::of(
            root,
            tree.get(&system),
            tree.follow(&tree.get(&system)["Links"]["ManagedBy"][0]),
        );
        let quirks = behaviour::quirks_of(tree.get(&system));
        let (boots, installed, switches, staged) = Default::default();
        Self {
            tree,
            behaviours,
            quirks,
            system,
            boots,
            installed,
            switches,
            staged,
            first_boot_cd: None,
            has_settings_job: false,
            is_just_off: false,
        }
    }

    /// The system's resource.
    #[must_use]
    pub fn system(&self) -> &Value {
        self.tree.get(&self.system)
    }

    /// The path of the BMC's own resource.
    #[must_use]
    pub fn manager(&self) -> String {
        target(&self.system()["Links"]["ManagedBy"][0])
    }

    fn has(&self, behaviour: Behaviour) -> bool {
        self.behaviours.contains(&behaviour)
    }

    fn has_quirk(&self, quirk: Quirk) -> bool {
        self.quirks.contains(&quirk)
    }

    pub(super) fn answer(&mut self, method: &str, path: &str, body: &Value) -> Reply {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        if self.has(Behaviour::Unlicensed)
            && ["/virtualmedia", "/secureboot"].iter().any(|part| key(path).contains(part))
        {
            return Reply::new(
                StatusCode::FORBIDDEN,
                refusal("Not licensed to perform this request."),
            );
        }
        if method != "GET" && std::mem::take(&mut self.is_just_off) {
            let id = if self.has(Behaviour::NotReadyAfterOff) {
                "IDRAC.2.8.SYS518"
            } else {
                "iLO.2.15.InvalidOperationForSystemState"
            };
            return Reply::new(
                StatusCode::BAD_REQUEST,
                json!({"error": {"@Message.ExtendedInfo": [{"MessageId": id}]}}).to_string(),
            );
        }
        let handled = match method {
            "POST" => self.post(path, body),
            "PATCH" if body["Attributes"].get("ServerBoot.1.FirstBootDevice").is_some() => {
                Ok(self.patch_first_boot(&body["Attributes"]))
            }
            _ if self.tree.get(path).is_null() => {
                Ok(Reply::new(StatusCode::NOT_FOUND, refusal("The resource does not exist.")))
            }
            "GET" => Ok(self.show(path, query)),
            "PATCH" => self.patch(path, body),
            _ if key(path).contains("/volumes/") => self.delete_volume(path),
            _ if key(path).contains("/subscriptions/") => {
                self.tree.remove(path);
                Ok(Reply::done())
            }
            _ => Ok(not_allowed()),
        };
        handled.unwrap_or_else(|message| Reply::new(StatusCode::BAD_REQUEST, refusal(&message)))
    }

    fn show(&self, path: &str, query: &str) -> Reply {
        let mut body = self.tree.get(path).clone();
        if let Some(members) =
            body["Members"].as_array().filter(|_| self.has(Behaviour::Pages)).cloned()
        {
            let skip =
                query.strip_prefix("$skip=").and_then(|count| count.parse().ok()).unwrap_or(0);
            body["Members"] = members.iter().skip(skip).take(PAGE_MEMBERS).cloned().collect();
            if skip + PAGE_MEMBERS < members.len() {
                body["Members@odata.nextLink"] =
                    format!("{path}?$skip={}", skip + PAGE_MEMBERS).into();
            }
        }
        Reply::new(StatusCode::OK, body.to_string())
    }

    fn patch(&mut self, path: &str, body: &Value) -> Handled {
        if body.get("Boot").is_some() {
            return self.patch_boot(path, &body["Boot"]);
        }
        if body.get("Attributes").is_some() {
            return self.patch_bios(path, body);
        }
        if body.get("Image").is_some() {
            return self.patch_drive(path, body);
        }
        tree::check_values(self.tree.get(path), body)?;
        if !self.has_quirk(Quirk::IgnoresChanges) {
            merge(self.tree.edit(path), body);
        }
        Ok(Reply::done())
    }

    fn post(&mut self, path: &str, body: &Value) -> Handled {
        if let Some((owner, name, entry)) = self.tree.action(path) {
            self.tree.check_parameters(&entry, body)?;
            return match name.as_str() {
                "Reset" if owner == key(&self.system) => self.reset(body),
                "InsertMedia" => self.insert_by_action(&owner, body),
                "VmmControl" if body["VmmControlType"] == "Connect" => {
                    self.insert(&owner, &body["Image"])
                }
                "EjectMedia" | "VmmControl" => Ok(self.eject(&owner)),
                "EnableRMedia" => self.enable_remote_media(body),
                "ImportSystemConfiguration" => self.import(body),
                "DeleteJobQueue" => Ok(self.clear_jobs()),
                "ConvertToRAID" => Ok(self.convert_drives(body)),
                "SimpleUpdate" => self.simple_update(body),
                _ => Ok(not_allowed()),
            };
        }
        match key(path).rsplit('/').next() {
            _ if self.takes_uploads(path) => self.upload(path, body),
            Some("volumes") => self.create_volume(path, body),
            Some("jobs") => {
                self.has_settings_job = true;
                Ok(Reply::done())
            }
            Some("subscriptions") => {
                let id =
                    (self.tree.get(path)["Members"].as_array().map_or(0, Vec::len) + 1).to_string();
                let location = self.tree.add_member(path, &id, body.clone());
                Ok(Reply::new(StatusCode::CREATED, String::new()).with(LOCATION, &location))
            }
            _ => Ok(not_allowed()),
        }
    }

    /// A task in this state, and the response that announces it.
    fn task(&mut self, state: &str, message: &str) -> (String, Reply) {
        let id = self.tree.paths().count().to_string();
        let path = self.tree.add_member(
            TASKS,
            &id,
            json!({"TaskState": state, "Messages": [{"Message": message}]}),
        );
        let reply = Reply::new(StatusCode::ACCEPTED, String::new()).with(LOCATION, &path);
        (path, reply)
    }

    /// Runs a job now or at the next boot.
    fn start(&mut self, job: Job, is_staged: bool) -> Reply {
        if !is_staged {
            self.run(job);
            return self.task("Completed", "The task has completed.").1;
        }
        let (path, reply) = self.task("Starting", "Task successfully scheduled.");
        self.staged.push((path, job));
        reply
    }

    fn run(&mut self, job: Job) {
        match job {
            _ if self.has_quirk(Quirk::IgnoresChanges) => {}
            Job::Install(image, targets) => {
                self.installed.push((image, targets));
                self.raise_bios_version();
            }
            Job::CreateVolume(collection, volume) => {
                let id = format!("Volume{}", self.tree.paths().count());
                self.tree.add_member(&collection, &id, volume);
            }
            Job::DeleteVolume(path) => self.tree.remove(&path),
        }
    }

    fn run_staged(&mut self) {
        for (task, job) in std::mem::take(&mut self.staged) {
            self.run(job);
            merge(self.tree.edit(&task), &json!({"TaskState": "Completed", "Messages": []}));
        }
    }
}

fn not_allowed() -> Reply {
    Reply::new(
        StatusCode::METHOD_NOT_ALLOWED,
        refusal("The resource does not support the request."),
    )
}
