//! The sections with which an installer reports. From `%pre` on, a loop repeats its status and the
//! end of its log to every conductor. `%onerror` and the last `%post` end that loop.

use std::time::Duration;

use bessemer_domain::model::ids::NodeId;

const FUNCTIONS: &str = include_str!("report.sh");
const WATCH: &str = include_str!("watch.sh");

/// Replaced once the kickstart is complete.
const FATAL_LINES: &str = "@FATAL_LINES@";

/// The longest interval between two reports.
const INTERVAL_MAX: Duration = Duration::from_secs(15);

/// The scripts of one installer.
pub(super) struct Reports {
    functions: String,
    interval: Duration,
}

impl Reports {
    /// `silence` is the time after which the conductor gives an agent up.
    pub(super) fn new(node: NodeId, urls: &[String], token: &str, silence: Duration) -> Self {
        let functions = without_comments(FUNCTIONS)
            .replace("@NODE@", &node.to_string())
            .replace("@URLS@", &urls.join(" "))
            .replace("@TOKEN@", token);
        Self { functions, interval: (silence / 4).clamp(Duration::from_secs(1), INTERVAL_MAX) }
    }

    /// Adds the sections to a template's text, around Bessemer's other additions.
    pub(super) fn add_to(&self, mut text: String, commands: &str, seed: &str) -> String {
        let Self { functions, interval } = self;
        let watch = without_comments(WATCH).replace("@INTERVAL@", &interval.as_secs().to_string());
        let begin = format!("%pre\n{functions}{watch}%end\n");
        // Later line numbers change if it comes earlier, so it does only where it must.
        let first_fatal = lines(&text).find(|(_, line)| is_fatal(line) && is_pre(line));
        let first_fatal = first_fatal.map(|(offset, _)| offset);
        text.push_str(commands);
        text.insert_str(first_fatal.unwrap_or(text.len()), &begin);
        let last = |section, report| {
            format!("\n{section}\n{functions}rm -f \"$running\"\ndeliver {report}\n%end\n")
        };
        text.push_str(&last(
            "%onerror",
            r#"error "the installer gave up; its log ends: $(log_end)""#,
        ));
        text.push_str(seed);
        text.push_str(&last("%post --nochroot", "end 'the system is installed'"));
        let fatal = (1..).zip(text.lines()).filter(|(_, line)| is_fatal(line));
        let numbers: Vec<_> = fatal.map(|(number, _): (u32, _)| number.to_string()).collect();
        text.replace(
            FATAL_LINES,
            &if numbers.is_empty() { "none".into() } else { numbers.join("|") },
        )
    }
}

/// The lines with their offsets.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.split_inclusive('\n').scan(0, |end, line| {
        *end += line.len();
        Some((*end - line.len(), line))
    })
}

/// Whether the line begins a script whose failure ends the installation.
fn is_fatal(line: &str) -> bool {
    line.trim_start().starts_with("%p") && line.split_whitespace().any(|it| it == "--erroronfail")
}

fn is_pre(line: &str) -> bool {
    line.split_whitespace().next() == Some("%pre")
}

pub(super) fn without_comments(script: &str) -> String {
    let is_code = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    script.split_inclusive('\n').filter(is_code).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kickstart(template: &str) -> String {
        let node = NodeId::new(uuid::Uuid::nil());
        let urls = ["http://a/v1/heartbeat/n".to_owned(), "http://b/v1/heartbeat/n".to_owned()];
        let reports = Reports::new(node, &urls, "token", Duration::from_secs(120));
        reports.add_to(template.to_owned(), "poweroff\n", "")
    }

    #[test]
    fn template_keeps_its_lines_and_its_fatal_scripts_are_known() {
        let template = "cmdline\n%pre\n%end\n%post --erroronfail\nfalse\n%end\n";
        let text = kickstart(template);
        assert!(text.starts_with(template) && text.contains("at line (4)$"), "{text}");
        assert!(text.contains("in http://a/v1/heartbeat/n http://b/v1/heartbeat/n ;"), "{text}");
        assert!(!text.contains('@'), "{text}");
    }

    #[test]
    fn loop_starts_before_a_script_that_can_end_the_installation() {
        let text = kickstart("cmdline\n%pre --erroronfail\nfalse\n%end\n");
        assert!(text.starts_with("cmdline\n%pre\nrunning="), "{text}");
        let line = text.lines().position(|it| it == "%pre --erroronfail").unwrap() + 1;
        assert!(text.contains(&format!("at line ({line})$")), "{text}");
    }
}
