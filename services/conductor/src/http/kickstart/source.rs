//! The installation source as the conductor has resolved it. It is recorded in a comment before
//! the template, so that every conductor renders the same kickstart.

use bessemer_domain::deployment::InstallSource;
use serde_json::json;

const OPENING: &str = "{# source: ";
const CLOSING: &str = " #}";

/// The comment has no line break, so errors keep their line numbers.
pub(crate) fn with_source(template: &str, source: &InstallSource) -> String {
    format!("{OPENING}{}{CLOSING}{template}", json!(source).to_string().replace('#', "\\u0023"))
}

pub(super) fn without_source(template: &str) -> &str {
    template.strip_prefix(OPENING).and_then(|it| it.split_once(CLOSING)).map_or(template, |it| it.1)
}

pub(super) fn recorded(template: &str) -> Option<InstallSource> {
    serde_json::from_str(template.strip_prefix(OPENING)?.split_once(CLOSING)?.0).ok()
}

/// Ironic's templates do not pass the checksum on, so the installer would not verify the image.
pub(super) fn add_checksum(kickstart: &str, source: &InstallSource) -> String {
    let (InstallSource::LiveImage { url, .. }, Some(sha256)) = (source, source.sha256()) else {
        return kickstart.to_owned();
    };
    let complete = |line: &str| match line.trim_start().strip_prefix("liveimg ") {
        Some(options) if options.contains(url) && !options.contains("--checksum") => {
            format!("liveimg --checksum={sha256} {options}")
        }
        Some(_) | None => line.to_owned(),
    };
    kickstart.split_inclusive('\n').map(complete).collect()
}
