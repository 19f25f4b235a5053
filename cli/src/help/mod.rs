//! The help pages. clap renders them; this module adds examples and groups of commands, and
//! shortens the page for `-h`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory};
use console::style;
use serde::Deserialize;

use crate::command_line::CommandLine;
use crate::output::print_unescaped;

const WIDTH: usize = 100;

const SHORT_FOOTER: &str = "`--help` describes all options, including the global ones.";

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

/// The page that the arguments ask for. They begin with the program.
fn requested(arguments: &[OsString]) -> String {
    page(&mut with_help(), arguments)
}

fn with_help() -> Command {
    with_topics(CommandLine::command(), "", &mut topics()).term_width(WIDTH)
}

fn page(root: &mut Command, arguments: &[OsString]) -> String {
    let Err(help) = root.try_get_matches_from_mut(arguments) else { return String::new() };
    match console::colors_enabled() {
        true => help.render().ansi().to_string(),
        false => help.render().to_string(),
    }
}

/// Completes the help of a command and of those below it.
fn with_topics(command: Command, path: &str, topics: &mut BTreeMap<String, Topic>) -> Command {
    let topic = topics.remove(path).unwrap_or_default();
    let command = command.mut_args(|argument| shorten(argument, &topic.common));
    let command = command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        with_topics(below, path.trim_start(), topics)
    });

    let others = command.get_arguments().filter(|argument| {
        argument.is_hide_short_help_set() && !argument.is_global_set() && !argument.is_hide_set()
    });
    let others: Vec<_> = others.filter_map(Arg::get_long).map(|long| format!("--{long}")).collect();
    let mut after = Vec::new();
    if !topic.examples.is_empty() {
        let lines: String = topic.examples.lines().map(|line| format!("\n  {line}")).collect();
        after.push(heading("Examples") + &lines);
    }
    after.extend(command.get_after_help().map(ToString::to_string));
    let long = after.join("\n\n");
    if !others.is_empty() {
        after.insert(0, format!("{} {}", heading("More options"), others.join(" ")));
    }
    after.push(SHORT_FOOTER.to_owned());
    let command = command.after_help(after.join("\n\n")).after_long_help(long);
    if topic.groups.is_empty() { command } else { with_groups(command, path, &topic.groups) }
}

/// `-h` shows the first sentence of a common option, and leaves the other options out.
fn shorten(argument: Arg, common: &[String]) -> Arg {
    let is_listed = common.iter().any(|long| argument.get_long() == Some(long));
    let is_common = argument.is_positional() || common.is_empty() || is_listed;
    let is_shown = is_common && !argument.is_global_set();
    let short = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let long = argument.get_long_help().map_or_else(|| short.clone(), ToString::to_string);
    let argument = argument.help(first_sentence(&short)).long_help(long);
    // The value of a variable may be a token.
    let takes_values = argument.get_action().takes_values();
    argument.hide_short_help(!is_shown).hide_env_values(takes_values)
}

/// clap lists all subcommands under one heading.
fn with_groups(command: Command, path: &str, groups: &[(String, Vec<String>)]) -> Command {
    let mut short = heading("Commands");
    let mut long = Vec::new();
    for (title, names) in groups {
        short += &format!("\n  {title:<16} {}", names.join(", "));
        let members = names.iter().filter_map(|name| command.find_subcommand(name));
        let summaries = members.enumerate().map(|(order, below)| {
            let about = below.get_about().map(ToString::to_string).unwrap_or_default();
            below.clone().about(first_sentence(&about)).display_order(order)
        });
        let group = Command::new("group").subcommands(summaries).disable_help_subcommand(true);
        let rows = group
            .term_width(WIDTH)
            .help_template("{all-args}")
            .disable_help_flag(true)
            .render_help()
            .to_string();
        // The first line is clap's heading.
        let rows = rows.lines().skip(1).flat_map(|row| ["\n", row]);
        long.push(heading(&format!("{title} commands")) + &String::from_iter(rows));
    }
    let name = format!("bessemer {path}");
    command
        .mut_subcommands(|below| below.hide(true))
        .override_usage(format!("{} [OPTIONS] <COMMAND>", name.trim_end()))
        .before_help(short)
        .before_long_help(long.join("\n\n"))
        .help_template(
            "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}",
        )
}

fn heading(title: &str) -> String {
    style(format!("{title}:")).bold().underlined().to_string()
}

fn first_sentence(text: &str) -> String {
    text.split(". ").next().unwrap_or_default().trim_end_matches('.').to_owned()
}
