//! Contexts: named cluster addresses and credentials, saved in a per-user file.

use std::collections::BTreeMap;
use std::env;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use bessemer_wire::format_version::TextFormat;
use clap::Subcommand;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::files::input;
use crate::output::{Format, Table, print};

/// Selects the context if neither `--context` nor `--api` is given. It is not bound to `--context`,
/// because it would then override `--api`.
const NAME_VARIABLE: &str = "BESSEMER_CONTEXT";

/// Overrides [`DEFAULT_FILE`].
pub(crate) const FILE_VARIABLE: &str = "BESSEMER_CONTEXTS_FILE";

/// Relative to the user's configuration directory.
const DEFAULT_FILE: &str = "bessemer/contexts.toml";

const FORMAT: TextFormat = TextFormat { name: "bessemer-contexts", version: 1 };

/// A cluster's addresses, and the credentials for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Context {
    /// URLs of its members.
    pub api: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<uuid::Uuid>,
    /// The default of `--confirm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm: Option<bool>,
}

/// The content of the contexts file.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
struct Contexts {
    /// The default context.
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    contexts: BTreeMap<String, Context>,
}

/// `bessemer context`.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Save this call's site and credentials under a name: `bessemer context save prod --api URL
    /// --ca-file FILE`.
    Save { name: String },
    /// Set the default context. The flags --context and --api and their environment variables
    /// override it. It keeps a --confirm that is given here.
    Use { name: String },
    /// List saved contexts.
    List,
    /// Delete a saved context.
    Delete { name: String },
}

impl ContextCommand {
    /// `given` is the context that the global options describe.
    pub(crate) fn run(self, given: Context, format: Format) -> Result<(), Failure> {
        let file = file()?;
        let mut all = Contexts::read(&file)?;
        match self {
            Self::List => return all.list(format),
            Self::Save { name } => {
                if given.api.is_empty() {
                    return Err(Failure::refused(
                        "--api is missing; give the URLs of the site's API services",
                    ));
                }
                all.current.get_or_insert_with(|| name.clone());
                all.contexts.insert(name, given.with_absolute_paths()?);
            }
            Self::Use { name } => {
                let mut context = all.find(&name, &file)?.clone();
                context.confirm = given.confirm.or(context.confirm);
                all.contexts.insert(name.clone(), context);
                all.current = Some(name);
            }
            Self::Delete { name } => {
                all.find(&name, &file)?;
                all.contexts.remove(&name);
                all.current = all.current.filter(|current| *current != name);
            }
        }
        all.write(&file)
    }
}

/// Returns the named context, or else the one that the environment selects, or else the current
/// one, if any.
pub(crate) fn find(name: Option<&str>) -> Result<Option<Context>, Failure> {
    let exported = env::var_os(NAME_VARIABLE).filter(|name| !name.is_empty());
    let exported = exported.map(|name| name.to_string_lossy().into_owned());
    let name = name.or(exported.as_deref());
    let file = match (file(), name) {
        (Ok(file), _) => file,
        (Err(_), None) => return Ok(None),
        (Err(failure), Some(_)) => return Err(failure),
    };
    let all = Contexts::read(&file)?;
    let Some(name) = name.or(all.current.as_deref()) else { return Ok(None) };
    all.find(name, &file).cloned().map(Some)
}

/// Saves a context and makes it the current one. Another site's context of that name is kept, and
/// this one gets a number.
pub(crate) fn make_current(name: &str, mut context: Context) -> Result<(), Failure> {
    let file = file()?;
    let mut all = Contexts::read(&file)?;
    let mut names =
        std::iter::once(name.to_owned()).chain((2..).map(|number| format!("{name}-{number}")));
    let name = names
        .find(|name| all.contexts.get(name).is_none_or(|other| other.ca_file == context.ca_file))
        .unwrap_or_default();
    context.confirm = context.confirm.or_else(|| all.contexts.get(&name)?.confirm);
    if all.current.as_ref() == Some(&name) && all.contexts.get(&name) == Some(&context) {
        return Ok(());
    }
    all.contexts.insert(name.clone(), context);
    all.current = Some(name);
    all.write(&file)
}

/// Writes a contexts file that has only this context.
pub(crate) fn write_only(file: &Path, name: &str, context: Context) -> Result<(), Failure> {
    Contexts { current: Some(name.to_owned()), contexts: [(name.to_owned(), context)].into() }
        .write(file)
}

impl Context {
    /// Makes paths absolute, so that the context works from any directory.
    fn with_absolute_paths(mut self) -> Result<Self, Failure> {
        let files = [
            &mut self.ca_file,
            &mut self.certificate_file,
            &mut self.key_file,
            &mut self.token_file,
        ];
        for file in files.into_iter().flatten() {
            *file = std::path::absolute(&*file).map_err(|error| {
                Failure::refused(format!(
                    "cannot make {} an absolute path: {error}",
                    file.display()
                ))
            })?;
        }
        Ok(self)
    }
}

impl Contexts {
    fn read(file: &Path) -> Result<Self, Failure> {
        let wrong = |error: &dyn std::fmt::Display| {
            Failure::refused(format!("cannot read {}: {error}", file.display()))
        };
        match input::value(file) {
            Ok(text) => {
                FORMAT.check(&text).map_err(|reason| wrong(&format!("it {reason}")))?;
                toml::from_str(&text).map_err(|error| {
                    let before =
                        error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
                    wrong(&format!(
                        "line {}: {}",
                        before.matches('\n').count() + 1,
                        input::without_value(&error.message())
                    ))
                })
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(wrong(&error)),
        }
    }

    fn write(&self, file: &Path) -> Result<(), Failure> {
        let failed = |error: &dyn std::fmt::Display| {
            Failure::failed(format!("cannot write {}: {error}", file.display()))
        };
        let text = FORMAT.marker() + &toml::to_string(self).map_err(|error| failed(&error))?;
        if let Some(directory) = file.parent() {
            std::fs::create_dir_all(directory).map_err(|error| failed(&error))?;
        }
        let mut out = crate::output::file::create(file)?;
        out.write_all(text.as_bytes()).and_then(|()| out.commit()).map_err(|it| failed(&it))
    }

    fn find(&self, name: &str, file: &Path) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            let known: Vec<_> = self.contexts.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "nothing".to_owned() } else { known.join(", ") };
            Failure::refused(format!("no context `{name}`; {} has {known}", file.display()))
                .hint("`bessemer --api URL context save NAME` saves one")
        })
    }

    fn list(&self, format: Format) -> Result<(), Failure> {
        match format {
            Format::Json | Format::Yaml => format.data(self),
            Format::Name => {
                print(&self.contexts.keys().map(|it| format!("{it}\n")).collect::<String>())
            }
            Format::Table | Format::Wide => {
                let mut table = Table::new(["CURRENT", "NAME", "API"]);
                for (name, context) in &self.contexts {
                    let is_current = self.current.as_ref() == Some(name);
                    let mark = if is_current { "*" } else { "" };
                    table.row(vec![mark.to_owned(), name.clone(), context.api.join(",")]);
                }
                print(&table.render())
            }
        }
    }
}

/// The path of the contexts file, following the XDG Base Directory Specification.
fn file() -> Result<PathBuf, Failure> {
    let path = |name: &str| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    path(FILE_VARIABLE)
        .or_else(|| path("XDG_CONFIG_HOME").map(|directory| directory.join(DEFAULT_FILE)))
        .or_else(|| path("HOME").map(|home| home.join(".config").join(DEFAULT_FILE)))
        .ok_or_else(|| {
            Failure::refused(format!(
                "cannot locate the contexts file; set {FILE_VARIABLE} or HOME"
            ))
        })
}
