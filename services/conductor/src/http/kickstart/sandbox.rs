//! Renders templates in a child process, so that exceeding a memory or time limit kills only that
//! process. It is this program under another name, like the image cache's decoder.
//!
//! minijinja has no access to files, the network or code, but a short template can exhaust memory.

use std::io::{self, Read as _, Write as _};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::time::timeout;

/// The `argv[0]` that selects the renderer.
const NAME: &str = "bessemer-kickstart";

/// Far more than a kickstart needs, because allocators reserve more than they use.
const ADDRESS_SPACE_BYTES: u64 = 1 << 30;

/// Processor time. A kickstart takes a few milliseconds.
const CPU_SECONDS: u64 = 5;

/// Wall-clock timeout, which allows for a busy host.
const LIMIT: Duration = Duration::from_secs(30);

/// Limit on instructions and on the data that they create: a hundred times what a long template
/// needs.
const FUEL: u64 = 1_000_000;

/// Maximum size of a rendered kickstart.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// A template that cannot be rendered. The rendering process sends it as JSON.
#[derive(Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TemplateError {
    #[error("it exceeds the memory or time limit for templates")]
    TooExpensive,
    #[error("cannot start the process that renders it: {error}")]
    Spawn { error: String },
    #[error("{line}{kind}{detail}")]
    Invalid { line: String, kind: String, detail: String },
    #[error("it renders to {bytes} bytes, more than {TEXT_BYTES_MAX}")]
    TooLong { bytes: usize },
}

#[derive(Debug, Serialize, Deserialize)]
struct Job {
    template: String,
    variables: Value,
}

/// Renders a template in the sandbox.
///
/// # Errors
/// A message with the template's error and its line.
pub(super) async fn render(template: &str, variables: Value) -> Result<String, TemplateError> {
    let job = serde_json::to_vec(&Job { template: template.to_owned(), variables })
        .expect("a job holds only JSON");
    let answer = timeout(LIMIT, ask(&job)).await;
    let answer = answer
        .map_err(|_| too_much())?
        .map_err(|error| TemplateError::Spawn { error: error.to_string() })?;
    serde_json::from_slice(&answer).unwrap_or_else(|_| Err(too_much()))
}

fn too_much() -> TemplateError {
    TemplateError::TooExpensive
}

async fn ask(job: &[u8]) -> io::Result<Vec<u8>> {
    // The child must not inherit the conductor's environment.
    let mut child = Command::new("/proc/self/exe")
        .arg0(NAME)
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
    if let Some(mut stdin) = stdin {
        stdin.write_all(job).await?;
    }
    let mut answer = Vec::new();
    if let Some(mut stdout) = stdout {
        stdout.read_to_end(&mut answer).await?;
    }
    child.wait().await?;
    Ok(answer)
}

/// Whether this program was started to render a kickstart. Then [`render_kickstart`] is all it
/// does.
#[must_use]
pub fn is_renderer() -> bool {
    std::env::args_os().next().is_some_and(|name| name == NAME)
}

/// Renders the template on standard input, within the limits of a template.
pub fn render_kickstart() -> ExitCode {
    match answer() {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn answer() -> io::Result<()> {
    let mut job = Vec::new();
    io::stdin().read_to_end(&mut job)?;
    for (resource, most) in
        [(Resource::Core, 0), (Resource::As, ADDRESS_SPACE_BYTES), (Resource::Cpu, CPU_SECONDS)]
    {
        setrlimit(resource, Rlimit { current: Some(most), maximum: Some(most) })?;
    }
    let answer = serde_json::to_vec(&evaluate(&serde_json::from_slice(&job)?))?;
    io::stdout().write_all(&answer)
}

/// The filter `quote`: a value as one word of a kickstart command or of the shell.
pub(super) fn quote(value: &str) -> Result<String, Error> {
    // pykickstart splits lines first, wherever Python does, and then words as a shell does.
    if value.contains(|it: char| it.is_control() || ['\u{2028}', '\u{2029}'].contains(&it)) {
        return Err(Error::new(
            ErrorKind::InvalidOperation,
            "a value with a control character cannot be quoted",
        ));
    }
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "%+,-./:=@_".contains(it);
    if !value.is_empty() && value.chars().all(is_plain) {
        return Ok(value.to_owned());
    }
    Ok(format!("'{}'", value.replace('\'', r#"'"'"'"#)))
}

fn evaluate(job: &Job) -> Result<String, TemplateError> {
    let mut environment = Environment::new();
    // A misspelt name is an error, but `{% if ks_options.liveimg_url %}` may test an undefined one.
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.set_fuel(Some(FUEL));
    let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build();
    environment.set_syntax(syntax.expect("the delimiters are the default ones"));
    environment.add_filter("quote", quote);
    let text = environment.render_str(&job.template, Serde(&job.variables)).map_err(|error| {
        if error.kind() == ErrorKind::OutOfFuel {
            return TemplateError::TooExpensive;
        }
        let line = error.line().map_or_else(String::new, |line| format!("line {line}: "));
        let expression = error.range().and_then(|range| job.template.get(range));
        let undefined = expression.filter(|_| error.kind() == ErrorKind::UndefinedError);
        let detail = undefined
            .or_else(|| error.detail())
            .map_or_else(String::new, |detail| format!(": {detail}"));
        TemplateError::Invalid { line, kind: error.kind().to_string(), detail }
    })?;
    if text.len() > TEXT_BYTES_MAX {
        return Err(TemplateError::TooLong { bytes: text.len() });
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(template: &str) -> Result<String, String> {
        let variables = json!({"ks_options": {"repo_url": "http://a/"}, "node": {"name": "n1"}});
        evaluate(&Job { template: template.to_owned(), variables }).map_err(|it| it.to_string())
    }

    #[test]
    fn renders_variables_and_reports_undefined_ones_with_line() {
        assert_eq!(of("url {{ ks_options.repo_url }}\n").unwrap(), "url http://a/\n");
        assert_eq!(of("{% if ks_options.liveimg_url %}a{% else %}b{% endif %}").unwrap(), "b");
        for wrong in ["a\n{{ ks_options.repo }}", "a\n{% if %}", "a\n{% include '/etc/passwd' %}"] {
            let reason = of(wrong).unwrap_err();
            assert!(reason.starts_with("line 2: "), "{reason}");
        }
    }

    #[test]
    fn stops_runaway_template() {
        let endless =
            "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}";
        let hungry = format!("{{% set a = 'aaaaaaaa' %}}{}", "{% set a = a ~ a %}".repeat(40));
        for template in [endless, &hungry] {
            assert_eq!(of(template), Err(TemplateError::TooExpensive.to_string()));
        }
        assert!(of("{{ 'a' * 2000000 }}").unwrap_err().contains("more than"));
    }

    #[test]
    fn quote_keeps_a_value_one_word() {
        let rendered = |url: &str| {
            let template = "url --url={{ url | quote }}".to_owned();
            evaluate(&Job { template, variables: serde_json::json!({"url": url}) })
        };
        assert_eq!(rendered("http://a/os").unwrap(), "url --url=http://a/os");
        assert_eq!(rendered("http://a/#x --proxy=b").unwrap(), "url --url='http://a/#x --proxy=b'");
        assert_eq!(rendered("it's").unwrap(), r#"url --url='it'"'"'s'"#);
        for line_end in ["\n", "\r", "\u{85}", "\u{2028}"] {
            assert!(
                rendered(&format!("a{line_end}%post"))
                    .unwrap_err()
                    .to_string()
                    .contains("control character")
            );
        }
    }
}
