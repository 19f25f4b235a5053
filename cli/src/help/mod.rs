//! The help pages. clap parses the arguments, and has neither groups of commands nor a short form
//! that leaves options out.

mod layout;
mod page;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory};
use serde::Deserialize;

use self::page::Page;
use crate::command_line::CommandLine;
use crate::output::print_unescaped;

/// The verbs of MAAS, and the commands of `node` that do the same.
const SYNONYMS: [(&str, &str); 2] = [("release", "undeploy"), ("commission", "inspect")];

/// The part of a command's help that its arguments do not describe.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Topic {
    /// The subcommands, under headings.
    groups: Vec<(String, Vec<String>)>,
    /// The options that `-h` describes. Empty for all.
    common: Vec<String>,
    examples: String,
}

/// By the command's path without the program.
fn topics() -> BTreeMap<String, Topic> {
    toml::from_str(include_str!("topics.toml")).expect("a test reads the topics")
}

/// Prints the help or the usage error that has ended the parsing.
pub(crate) fn report(mut error: clap::Error, arguments: &[OsString]) -> ExitCode {
    match error.kind() {
        ErrorKind::DisplayHelp => print_unescaped(&requested(arguments))
            .map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            eprint!("{}", console::strip_ansi_codes(&requested(arguments)));
            ExitCode::from(2)
        }
        _ => {
            suggest_synonym(&mut error);
            error.exit()
        }
    }
}

/// By spelling alone, `node release` would suggest `delete`, and `deploy` would suggest `demo`.
fn suggest_synonym(error: &mut clap::Error) {
    let typed = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let Some(typed) = typed else { return };
    let verb = SYNONYMS.iter().find(|it| it.0 == typed).map_or(&*typed, |it| it.1);
    let root = CommandLine::command();
    // Most groups have these, so they say nothing about nodes.
    let is_general = ["list", "show", "set", "create", "delete"].contains(&verb);
    if !is_general
        && root.find_subcommand("node").is_some_and(|it| it.find_subcommand(verb).is_some())
    {
        error
            .insert(ContextKind::SuggestedSubcommand, ContextValue::String(format!("node {verb}")));
    }
}

/// The page that valid arguments ask for, which begin with the program.
fn requested(arguments: &[OsString]) -> String {
    let root = CommandLine::command();
    let mut path = vec![&root];
    let mut is_long = false;
    let mut words = arguments.iter().skip(1).map(|it| it.to_string_lossy());
    while let Some(word) = words.next() {
        let current = path[path.len() - 1];
        if word == "-h" || word == "--help" {
            is_long = word == "--help";
            break;
        } else if let Some(next) = current.find_subcommand(&*word) {
            path.push(next);
        } else if word == "help" && current.has_subcommands() {
            is_long = true;
        } else if takes_next_word(&root, &word) {
            words.next();
        }
    }
    render(&path, is_long)
}

/// Only a global option can stand before a subcommand.
fn takes_next_word(root: &Command, word: &str) -> bool {
    let mut options = root.get_arguments().filter(|it| !it.is_require_equals_set());
    options.any(|it| {
        it.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
            || it.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}

fn render(path: &[&Command], is_long: bool) -> String {
    let names: Vec<_> = path.iter().map(|it| it.get_name()).collect();
    let topic = topics().remove(&names[1..].join(" ")).unwrap_or_default();
    let mut command = path[path.len() - 1].clone().bin_name(names.join(" "));
    if path.len() > 1 {
        command = command.args(path[0].get_arguments().filter(|it| it.is_global_set()));
    }
    // This also completes the arguments, without building every command below this one.
    let usage = command.render_usage().to_string();
    Page { root: path[0], command: &command, usage, topic, is_long }.render()
}
