//! The text of one command's help.

use clap::builder::PossibleValue;
use clap::{Arg, Command};
use console::style;

use super::Topic;
use super::layout::{GLUE, column, entry, wrap};

/// The length of the page for `-h`.
pub(super) const SHORT_LINES_MAX: usize = 40;

const GLOBAL_HEADING: &str = "Global options";

pub(super) struct Page<'a> {
    pub(super) root: &'a Command,
    pub(super) command: &'a Command,
    pub(super) usage: String,
    pub(super) topic: Topic,
    /// Whether it is for `--help`, and not for `-h`.
    pub(super) is_long: bool,
}

/// A heading, and terms with their descriptions.
type Section = (String, Vec<(String, String)>);

fn heading(title: &str) -> String {
    style(format!("{title}:")).bold().to_string()
}

impl Page<'_> {
    pub(super) fn render(&self) -> String {
        let mut lines = self.lines(false);
        if !self.is_long && lines.len() > SHORT_LINES_MAX {
            lines = self.lines(true);
        }
        lines.join("\n") + "\n"
    }

    fn is_root(&self) -> bool {
        self.command.get_name() == self.root.get_name()
    }

    /// With `is_condensed`, the commands of a group are only named.
    fn lines(&self, is_condensed: bool) -> Vec<String> {
        let long_about = self.command.get_long_about().filter(|_| self.is_long);
        let about = long_about.or_else(|| self.command.get_about()).map(ToString::to_string);
        let mut blocks: Vec<_> =
            about.iter().flat_map(|it| it.split("\n\n")).map(|it| wrap("", 0, it)).collect();
        blocks.push(wrap("", "Usage: ".len(), &self.usage.replace(" <", &format!("{GLUE}<"))));
        blocks.extend(render_sections(&self.commands(is_condensed)));
        blocks.extend(render_sections(&self.arguments()));
        blocks.extend(self.other_options());
        if !self.topic.examples.is_empty() {
            let examples = self.topic.examples.lines().map(|it| format!("  {it}"));
            blocks.push(std::iter::once(heading("Examples")).chain(examples).collect());
        }
        let after = self.command.get_after_help().map(ToString::to_string);
        blocks.extend(after.map(|it| it.lines().map(str::to_owned).collect()));
        blocks.extend(self.global_options());
        blocks.join(&String::new())
    }

    fn commands(&self, is_condensed: bool) -> Vec<Section> {
        let describe = |command: &Command| {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            (command.get_name().to_owned(), first_sentence(&about))
        };
        let groups = self.topic.groups.iter();
        if groups.len() == 0 {
            let own = self.command.get_subcommands().filter(|it| it.get_name() != "help");
            return vec![("Commands".to_owned(), own.map(describe).collect())];
        }
        if is_condensed {
            let named = groups.map(|(title, names)| (title.clone(), names.join(", ")));
            return vec![("Commands".to_owned(), named.collect())];
        }
        let section = |(title, names): &(String, Vec<String>)| {
            let commands = names.iter().filter_map(|it| self.command.find_subcommand(it));
            (format!("{title} commands"), commands.map(describe).collect())
        };
        groups.map(section).collect()
    }

    /// The command's own arguments that the page can show.
    fn own(&self) -> impl Iterator<Item = &Arg> {
        let is_shown = |it: &&Arg| {
            let is_built_in = ["help", "version"].contains(&it.get_id().as_str())
                && !it.get_action().takes_values();
            let is_general = it.is_global_set() || is_built_in;
            !it.is_hide_set() && (!is_general || (self.is_long && self.is_root()))
        };
        self.command.get_arguments().filter(is_shown)
    }

    fn is_described(&self, argument: &Arg) -> bool {
        let common = &self.topic.common;
        let is_common = |long| common.is_empty() || common.iter().any(|it| it == long);
        self.is_long || argument.get_long().is_none_or(is_common)
    }

    fn arguments(&self) -> Vec<Section> {
        let mut sections: Vec<Section> =
            ["Arguments", "Options"].map(|it| (it.to_owned(), Vec::new())).into();
        let mut described: Vec<_> = self.own().filter(|it| self.is_described(it)).collect();
        if !self.is_long {
            let common = || self.topic.common.iter();
            described.sort_by_key(|arg| common().position(|it| arg.get_long() == Some(it)));
        }
        for argument in described {
            let title = match argument.get_help_heading().filter(|_| self.is_long) {
                _ if argument.is_positional() => "Arguments",
                Some(title) => title,
                None => "Options",
            };
            let row = (term(argument), self.description(argument));
            match sections.iter_mut().find(|it| it.0 == title) {
                Some(section) => section.1.push(row),
                None => sections.push((title.to_owned(), vec![row])),
            }
        }
        sections
    }

    fn description(&self, argument: &Arg) -> String {
        let long_help = argument.get_long_help().filter(|_| self.is_long);
        let help =
            long_help.or_else(|| argument.get_help()).map(ToString::to_string).unwrap_or_default();
        let mut text = if self.is_long { help } else { first_sentence(&help) };
        let takes_values = argument.get_action().takes_values();
        let defaults = argument.get_default_values().iter().map(|it| it.to_string_lossy());
        let defaults = defaults.collect::<Vec<_>>().join(",");
        if takes_values && !defaults.is_empty() && !argument.is_hide_default_value_set() {
            text += &format!(" [default:{GLUE}{defaults}]");
        }
        text += &variable(argument);
        let values = shown_values(argument);
        if self.is_long && values.iter().any(|it| it.get_help().is_some()) {
            text += "\nPossible values:";
            for value in values {
                let help = value.get_help().map(|it| format!(": {it}")).unwrap_or_default();
                text += &format!("\n- {}{help}", value.get_name());
            }
        } else {
            text += &value_names(argument);
        }
        text
    }

    /// The names of the options that `-h` does not describe.
    fn other_options(&self) -> Option<Vec<String>> {
        let others = self.own().filter(|it| !self.is_described(it));
        let names: Vec<_> = others.filter_map(|it| Some(format!("--{}", it.get_long()?))).collect();
        let first = format!("{} ", heading("More options"));
        (!names.is_empty()).then(|| wrap(&first, 2, &names.join(" ")))
    }

    /// Only the program's own `--help` describes them. That of a command names their variables
    /// and values.
    fn global_options(&self) -> Option<Vec<String>> {
        if !self.is_long {
            let text = "`--help` describes all options, and `bessemer --help` the global ones.";
            return Some(vec![text.to_owned()]);
        }
        if self.is_root() {
            return None;
        }
        let options = self.command.get_arguments().filter(|it| it.is_global_set());
        let mut rows: Vec<_> =
            options.map(|it| (term(it), variable(it) + &value_names(it))).collect();
        rows.push(("-h, --help".to_owned(), "`bessemer --help` describes these".to_owned()));
        render_sections(&[(GLOBAL_HEADING.to_owned(), rows)]).pop()
    }
}

/// The descriptions of all sections begin in one column.
fn render_sections(sections: &[Section]) -> Vec<Vec<String>> {
    let column = column(sections.iter().flat_map(|it| &it.1).map(|it| it.0.as_str()));
    let render = |(title, rows): &Section| {
        let entries = rows.iter().flat_map(|(term, description)| entry(term, description, column));
        std::iter::once(heading(title)).chain(entries).collect()
    };
    sections.iter().filter(|it| !it.1.is_empty()).map(render).collect()
}

fn flag(option: &Arg) -> String {
    let short = option.get_short().map_or_else(|| " ".repeat(4), |it| format!("-{it}, "));
    format!("{short}--{}", option.get_long().unwrap_or_default())
}

/// The flag with its value, or the name of a positional argument.
fn term(argument: &Arg) -> String {
    let text = argument.to_string();
    match argument.get_long() {
        Some(long) => flag(argument) + text.trim_start_matches('-').trim_start_matches(long),
        None => text,
    }
}

fn variable(argument: &Arg) -> String {
    let name = argument.get_env().map(|it| it.to_string_lossy());
    name.map(|name| format!(" [env:{GLUE}{name}]")).unwrap_or_default()
}

fn shown_values(argument: &Arg) -> Vec<PossibleValue> {
    let is_shown = argument.get_action().takes_values() && !argument.is_hide_possible_values_set();
    argument.get_possible_values().into_iter().filter(|it| is_shown && !it.is_hide_set()).collect()
}

fn value_names(argument: &Arg) -> String {
    let values = shown_values(argument);
    let names: Vec<_> = values.iter().map(PossibleValue::get_name).collect();
    if names.is_empty() {
        return String::new();
    }
    format!(" [possible{GLUE}values:{GLUE}{}]", names.join(", "))
}

fn first_sentence(text: &str) -> String {
    text.split(". ").next().unwrap_or_default().trim_end_matches('.').to_owned()
}
