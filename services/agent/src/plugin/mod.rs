//! Plug-ins: executables in a directory that do steps of their own, and the built-in ones. `docs/reference/step-plugins.md` is their
//! protocol.

mod record;

mod step;

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::agent::OfferedStep;
use bessemer_process::{Cut, Process};
use serde::Deserialize;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::{inject_files, tpm};

pub(crate) use step::run;

/// The timeout of `describe`.
const DESCRIBE_LIMIT: Duration = Duration::from_secs(10);

/// Largest description. All of them travel in one message, of 1 MiB at most.
const DESCRIPTION_BYTES_MAX: usize = 64 * 1024;

/// A plug-in that does not describe its steps.
#[derive(Debug, thiserror::Error)]
enum DescribeError {
    #[error("cannot be run: {error}")]
    Spawn { error: io::Error },
    #[error("`describe` took longer than {} s", DESCRIBE_LIMIT.as_secs())]
    TimedOut,
    #[error("`describe` was stopped")]
    Stopped,
    #[error("`describe` failed: {error}")]
    Wait { error: io::Error },
    #[error("`describe` ended with {status}{output}")]
    Failed { status: std::process::ExitStatus, output: String },
    #[error("`describe` prints more than {DESCRIPTION_BYTES_MAX} bytes")]
    TooLong,
    #[error("`describe` prints an invalid description: {error}")]
    Shape { error: serde_json::Error },
}

/// The steps offered by this machine's plug-ins.
#[derive(Debug, Default)]
pub(crate) struct Plugins {
    steps: Vec<(Plugin, OfferedStep)>,
    faults: Vec<String>,
}

/// The implementation of a step.
#[derive(Debug)]
enum Plugin {
    InjectFiles,
    ClearTpm,
    Program(PathBuf),
}

/// The output of `describe`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Description {
    steps: Vec<OfferedStep>,
}

impl Plugins {
    /// Runs `describe` on each plug-in, in name order. Failures are recorded and are not fatal.
    pub(crate) async fn ask(directory: &Path) -> Self {
        let mut plugins = Self::default();
        let files = match executables(directory) {
            Ok(files) => files,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                plugins.note_fault(directory, &error.to_string());
                Vec::new()
            }
        };
        for file in files {
            match describe(&file).await {
                Ok(steps) => plugins.add(&file, steps),
                Err(fault) => plugins.note_fault(&file, &fault.to_string()),
            }
        }
        // Built-in steps come last, so that a site can override them.
        for (plugin, step) in
            [(Plugin::InjectFiles, inject_files::offered()), (Plugin::ClearTpm, tpm::offered())]
        {
            if plugins.find(&step.name).is_none() {
                plugins.steps.push((plugin, step));
            }
        }
        plugins
    }

    fn add(&mut self, file: &Path, steps: Vec<OfferedStep>) {
        for step in steps {
            if self.find(&step.name).is_some() {
                let fault = format!("step `{}` is already offered by another plug-in", step.name);
                self.note_fault(file, &fault);
            } else {
                tracing::info!(plugin = %file.display(), step = step.name, "step offered");
                self.steps.push((Plugin::Program(file.to_owned()), step));
            }
        }
    }

    fn note_fault(&mut self, file: &Path, fault: &str) {
        tracing::warn!(plugin = %file.display(), fault, "plug-in cannot be used");
        self.faults.push(format!("{}: {fault}", file.display()));
    }

    /// All steps.
    pub(crate) fn steps(&self) -> impl Iterator<Item = &OfferedStep> {
        self.steps.iter().map(|(_, step)| step)
    }

    /// The errors of plug-ins that failed to load.
    pub(crate) fn faults(&self) -> &[String] {
        &self.faults
    }

    fn find(&self, name: &str) -> Option<(&Plugin, &OfferedStep)> {
        let (plugin, step) = self.steps.iter().find(|(_, step)| step.name == name)?;
        Some((plugin, step))
    }
}

/// The executables in a directory, excluding hidden files and editor backups.
fn executables(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_meant = !name.starts_with('.') && !name.ends_with('~');
        // Follows links. One that is broken stays in the list, and is reported when it cannot run.
        let is_program = std::fs::metadata(&path)
            .map_or(true, |it| it.is_file() && it.permissions().mode() & 0o111 != 0);
        if is_meant && is_program {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

async fn describe(file: &Path) -> Result<Vec<OfferedStep>, DescribeError> {
    let mut command = Command::new(file);
    command.arg("describe");
    let process = Process::spawn(command).map_err(|error| DescribeError::Spawn { error })?;
    let mut printed = Vec::new();
    let keep = |line: &[u8]| {
        if printed.len() <= DESCRIPTION_BYTES_MAX {
            printed.extend_from_slice(line);
            printed.push(b'\n');
        }
    };
    let never = CancellationToken::new();
    let ended = process.finish(Vec::new(), DESCRIBE_LIMIT, &never, keep).await;
    let (status, said) = ended.map_err(|cut| match cut {
        Cut::TimedOut => DescribeError::TimedOut,
        Cut::Stopped => DescribeError::Stopped,
        Cut::Io(error) => DescribeError::Wait { error },
    })?;
    if !status.success() {
        return Err(DescribeError::Failed { status, output: said.as_reason() });
    }
    if printed.len() > DESCRIPTION_BYTES_MAX {
        return Err(DescribeError::TooLong);
    }
    let description: Description =
        serde_json::from_slice(&printed).map_err(|error| DescribeError::Shape { error })?;
    Ok(description.steps)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn plugin(directory: &Path, name: &str, script: &str) {
        let path = directory.join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    #[tokio::test]
    async fn loads_all_plugins_and_reports_faults() {
        let home = tempfile::tempdir().unwrap();
        let describe = |name: &str| format!("echo '{{\"steps\": [{{\"name\": \"{name}\"}}]}}'");
        plugin(home.path(), "10-good", &describe("burn_in"));
        plugin(home.path(), "20-twice", &describe("burn_in"));
        plugin(home.path(), "30-words", "echo hello");
        plugin(home.path(), "40-fails", "echo no such card >&2; exit 3");
        plugin(home.path(), ".hidden", &describe("hidden"));
        fs::write(home.path().join("README"), "not to be run").unwrap();

        let plugins = Plugins::ask(home.path()).await;
        let names: Vec<_> = plugins.steps().map(|step| step.name.as_str()).collect();
        assert_eq!(names, ["burn_in", "inject_files", "clear_tpm"]);
        let faults = plugins.faults();
        assert_eq!(faults.len(), 3, "{faults:?}");
        assert!(
            faults[0].ends_with("20-twice: step `burn_in` is already offered by another plug-in")
        );
        assert!(faults[1].contains("30-words: `describe` prints an invalid description"));
        assert!(faults[2].ends_with("`describe` ended with exit status: 3: no such card"));
    }

    #[tokio::test]
    async fn broken_link_is_a_fault_and_hides_no_other_plugin() {
        let home = tempfile::tempdir().unwrap();
        for name in ["10-broken", ".#20-editor"] {
            std::os::unix::fs::symlink("missing", home.path().join(name)).unwrap();
        }
        std::os::unix::fs::symlink("/bin/false", home.path().join("30-asked")).unwrap();
        let plugins = Plugins::ask(home.path()).await;
        let [broken, asked] = plugins.faults() else { panic!("{plugins:?}") };
        assert!(broken.contains("10-broken") && asked.contains("30-asked"), "{plugins:?}");
    }

    #[tokio::test]
    async fn tolerates_missing_directory() {
        let home = tempfile::tempdir().unwrap();
        let plugins = Plugins::ask(&home.path().join("steps.d")).await;
        assert!(
            matches!(plugins.steps[..], [(Plugin::InjectFiles, _), (Plugin::ClearTpm, _)]),
            "{plugins:?}"
        );
        assert!(plugins.faults().is_empty(), "{plugins:?}");
    }

    #[tokio::test]
    async fn plugin_overrides_built_in_step() {
        let home = tempfile::tempdir().unwrap();
        plugin(home.path(), "own", "echo '{\"steps\": [{\"name\": \"inject_files\"}]}'");
        let plugins = Plugins::ask(home.path()).await;
        assert!(
            matches!(plugins.steps[..], [(Plugin::Program(_), _), (Plugin::ClearTpm, _)]),
            "{plugins:?}"
        );
    }
}
