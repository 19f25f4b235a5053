//! Finds a node's playbooks. A caller who may edit a node must not choose what runs on the
//! conductor, so only the configured directory, and what it links to, can be named.

use std::path::{Path, PathBuf};

use bessemer_domain::Reason;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_secrets::Section;
use serde_json::Value;

use crate::config::AnsibleConfig;
use crate::steps::common::context::{Context, values_of};
use crate::steps::common::job::Failure;

const IMPORT_DEPTH_MAX: usize = 8;

pub(super) struct Directory<'a> {
    pub(super) config: &'a AnsibleConfig,
    pub(super) node: &'a Node,
    pub(super) path: PathBuf,
    /// The `ansible_*` keys of `driver_info`.
    settings: JsonMap,
}

impl<'a> Directory<'a> {
    pub(super) fn of(context: &'a Context, node: &'a Node) -> Result<Self, Failure> {
        let Some(config) = &context.settings.ansible else {
            let message = format!(
                "conductor {} runs no playbooks: its configuration has no [ansible]",
                context.cluster.own.id
            );
            return Err(Failure::new(Reason::AnsibleNotConfigured, message));
        };
        let settings =
            values_of(context, node, Section::DriverInfo, |key| key.starts_with("ansible_"))?;
        let mut directory = Self { config, node, path: config.playbooks_dir.clone(), settings };
        if let Some(named) = directory.setting("ansible_playbooks_path") {
            let message = format!(
                "driver_info.ansible_playbooks_path `{named}` is not a directory in {}; move it \
                 there, or link to it from there",
                config.playbooks_dir.display()
            );
            directory.path = within(&config.playbooks_dir, named)
                .ok_or_else(|| Failure::new(Reason::NoPlaybook, message))?;
        }
        if let Some(key) = directory
            .setting("ansible_key_file")
            .filter(|it| !it.starts_with('/') || !Path::new(it).is_file())
        {
            let message =
                format!("driver_info.ansible_key_file `{key}` is not a file on the conductor");
            return Err(Failure::new(Reason::InvalidNode, message));
        }
        Ok(directory)
    }

    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        self.settings.get(key).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    pub(super) fn user(&self) -> &str {
        self.setting("ansible_username")
            .or_else(|| self.setting("ansible_deploy_username"))
            .unwrap_or(&self.config.user)
    }

    pub(super) fn deploy_playbook(&self) -> Result<PathBuf, Failure> {
        self.required("ansible_deploy_playbook", &self.config.deploy_playbook)
    }

    pub(super) fn shutdown_playbook(&self) -> Result<Option<PathBuf>, Failure> {
        let flag = self
            .node
            .spec
            .driver_info
            .get("deploy_forces_oob_reboot")
            .map(Value::to_string)
            .unwrap_or_default();
        if ["true", "yes", "on", "1"]
            .iter()
            .any(|it| flag.trim_matches('"').eq_ignore_ascii_case(it))
        {
            return Ok(None);
        }
        self.optional("ansible_shutdown_playbook", "shutdown.yaml")
    }

    /// The file that the node names by `key`, or else the default one.
    pub(super) fn required(&self, key: &str, default: &str) -> Result<PathBuf, Failure> {
        let name = self.setting(key).unwrap_or(default);
        let path = self.path.join(name);
        if name.starts_with('.') || path.parent() != Some(&self.path) || !path.is_file() {
            let message =
                format!("driver_info.{key} `{name}` is not a file in {}", self.path.display());
            return Err(Failure::new(Reason::NoPlaybook, message));
        }
        Ok(path)
    }

    /// The same, where the default file need not exist.
    pub(super) fn optional(&self, key: &str, default: &str) -> Result<Option<PathBuf>, Failure> {
        match self.required(key, default) {
            Err(_) if self.setting(key).is_none_or(|name| name == default) => Ok(None),
            found => found.map(Some),
        }
    }
}

fn within(root: &Path, named: &str) -> Option<PathBuf> {
    let path = root.join(named).canonicalize().ok().filter(|it| it.is_dir())?;
    let entries = std::fs::read_dir(root).ok()?.flatten().map(|entry| entry.path());
    let mut allowed = entries.chain([root.to_owned()]).filter_map(|it| it.canonicalize().ok());
    allowed.any(|it| path.starts_with(it)).then_some(path)
}

/// Whether the playbook expects Ironic's inventory, with the host `conductor`. A play for `all`
/// must not get that host: it would write the conductor's own disks.
pub(super) fn has_ironic_form(playbook: &Path) -> bool {
    let Some(patterns) = host_patterns(playbook, IMPORT_DEPTH_MAX) else { return false };
    let mut words = patterns.split([' ', ',', ':', '"', '[', ']']);
    !patterns.contains(['*', '~', '!', '{'])
        && !words.clone().any(|it| ["all", "ungrouped"].contains(&it))
        && words.any(|it| ["conductor", "ironic"].contains(&it))
}

/// The `hosts` of all plays. `None` if a file cannot be read; Ansible then reports the cause.
fn host_patterns(playbook: &Path, depth: usize) -> Option<String> {
    let plays: Vec<serde_json::Value> =
        serde_saphyr::from_slice(&std::fs::read(playbook).ok()?).ok()?;
    let of_play = |play: &serde_json::Value| match play
        .get("import_playbook")
        .or_else(|| play.get("ansible.builtin.import_playbook"))
    {
        Some(name) => {
            host_patterns(&playbook.parent()?.join(name.as_str()?), depth.checked_sub(1)?)
        }
        None => serde_json::to_string(play.get("hosts")?).ok(),
    };
    plays.iter().map(of_play).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_play_for_all_hosts_never_gets_the_conductor() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("add.yaml"), "- hosts: conductor").unwrap();
        let playbook = home.path().join("deploy.yaml");
        for (hosts, expected) in [
            ("ironic", true),
            ("all", false),
            ("[ironic, all]", false),
            ("'{{ x }}'", false),
            ("'*'", false),
        ] {
            std::fs::write(&playbook, format!("- import_playbook: add.yaml\n- hosts: {hosts}"))
                .unwrap();
            assert_eq!(has_ironic_form(&playbook), expected, "{hosts}");
        }
    }

    #[test]
    fn another_directory_needs_a_link() {
        let [root, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let named = other.path().to_str().unwrap();
        assert_eq!([within(root.path(), named), within(root.path(), "..")], [None, None]);
        std::os::unix::fs::symlink(named, root.path().join("site")).unwrap();
        assert!(within(root.path(), named).is_some());
    }
}
