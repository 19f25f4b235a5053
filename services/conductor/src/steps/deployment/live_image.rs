//! Examines a live image before Anaconda is booted for it.

use bessemer_domain::Reason;
use bessemer_domain::order::queries::readiness::live_image::{self, Kind};
use bessemer_image::format::{Content, probe};
use bessemer_runtime::chain;

use crate::http::origin;
use crate::steps::common::context::{Context, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::read_back;

/// The offsets and signatures of squashfs, XFS, EROFS and ISO 9660.
const FILE_SYSTEMS: [(usize, &[u8]); 4] =
    [(0, b"hsqs"), (0, b"XFSB"), (1024, b"\xe2\xe1\xf5\xe0"), (0x8001, b"CD001")];

/// Checks the live image, if the kickstart installs it.
pub(crate) async fn check(
    context: &Context,
    job: &Job,
    url: &str,
    kickstart: &str,
) -> Result<(), Failure> {
    let commands = kickstart.lines().filter(|line| line.trim_start().starts_with("liveimg"));
    let mut words = commands.flat_map(|line| line.split([' ', '"', '\'']));
    if !words.any(|word| word.ends_with(url)) {
        return Ok(());
    }
    // The machine may get another response than the conductor, but no system is stopped to try.
    let has_system = read(context, job, |state, node| state.system(node).is_some())?;
    match origin::peek(url).await {
        Ok(start) => Ok(live_image::check(url, kind_of(&start.content))?),
        Err(error) if has_system && error.status() == Some(http::StatusCode::NOT_FOUND) => {
            let message = "the live image's server returned 404 Not Found";
            Err(Failure::new(Reason::LiveImageUnusable, message))
        }
        // The server may admit only the machines' network.
        Err(error) => {
            live_image::check(url, None)?;
            let cause = chain(&error.without_url());
            let note = format!("the conductor cannot read the live image: {cause}");
            read_back::not_verified(context, job, &note).await
        }
    }
}

fn kind_of(start: &[u8]) -> Option<Kind> {
    let has = |(at, mark): (usize, &[u8])| start.get(at..).is_some_and(|it| it.starts_with(mark));
    match probe(start) {
        Content::TAR | Content::Compressed(_) => Some(Kind::Archive),
        // A hybrid ISO also has a partition table.
        _ if FILE_SYSTEMS.into_iter().any(has) => Some(Kind::FileSystem),
        Content::Gpt | Content::Mbr | Content::Image(_) => Some(Kind::Disk),
        // The signature of ext4 is too short to be tested earlier.
        _ if has((0x438, b"\x53\xef")) => Some(Kind::FileSystem),
        _ => start.trim_ascii_start().first().is_none_or(|it| *it == b'<').then_some(Kind::NoImage),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_kind_from_first_bytes() {
        let marked = |at, mark: &[u8]| [&vec![0; at], mark, &[0; 512]].concat();
        for (start, expected) in [
            (marked(257, b"ustar"), Some(Kind::Archive)),
            (marked(0, b"\x28\xb5\x2f\xfd"), Some(Kind::Archive)),
            (marked(0, b"hsqs"), Some(Kind::FileSystem)),
            (marked(0x438, b"\x53\xef"), Some(Kind::FileSystem)),
            (marked(0, b"QFI\xfb\0\0\0\x03"), Some(Kind::Disk)),
            (b"\n<!doctype html>".to_vec(), Some(Kind::NoImage)),
            (Vec::new(), Some(Kind::NoImage)),
            (vec![0; 4096], None),
        ] {
            assert_eq!(kind_of(&start), expected, "{:?}", start.get(..8));
        }
    }
}
