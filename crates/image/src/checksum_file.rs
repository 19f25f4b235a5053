//! Parses checksum files in the formats of `sha256sum` and similar tools.

use crate::digest::{Algorithm, Digest};

/// Largest checksum file that is read: ten thousand lines of sha512 are 1.3 MB and no mirror
/// directory is larger than that.
pub const MAX_CHECKSUM_FILE_BYTES: usize = 2 << 20;

/// Why a checksum file gives no digest.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub enum NoChecksum {
    #[error(
        "the checksum file is {found_bytes} bytes long, the limit is {MAX_CHECKSUM_FILE_BYTES}"
    )]
    TooLarge { found_bytes: usize },
    #[error("the checksum file is not text")]
    NotText,
    #[error("the checksum file has no md5, sha256 or sha512 of `{file_name}`")]
    NotListed { file_name: String },
    #[error("the checksum file has two different {algorithm} digests of `{file_name}`")]
    Ambiguous { file_name: String, algorithm: Algorithm },
}

/// Finds the strongest digest of `file_name` (percent-decoded, no directory) in a checksum file.
///
/// Understands lines of `sha256sum` (`digest  name`, `digest *name`), of BSD and openssl
/// (`SHA256 (name) = digest`), PowerShell's `Get-FileHash`, and a file that is one bare digest. A name with a directory counts
/// only if no line has the name alone.
/// Everything else is skipped: comments, signatures, other algorithms.
pub fn find(file: &[u8], file_name: &str) -> Result<Digest, NoChecksum> {
    if file.len() > MAX_CHECKSUM_FILE_BYTES {
        return Err(NoChecksum::TooLarge { found_bytes: file.len() });
    }
    // A comment, or the name of another file, may be in any encoding.
    let text = String::from_utf8_lossy(file);
    let text = text.trim_start_matches('\u{feff}');
    let lines: Vec<_> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    if let [only] = lines[..]
        && let Ok(bare) = Digest::parse(only)
    {
        return Ok(bare);
    }
    let entries: Vec<_> = lines.into_iter().filter_map(entry).collect();
    if entries.is_empty() && std::str::from_utf8(file).is_err() {
        return Err(NoChecksum::NotText);
    }
    let digests = |matches: &dyn Fn(&str) -> bool| -> Vec<Digest> {
        entries.iter().filter(|(_, name)| matches(name)).map(|(digest, _)| *digest).collect()
    };
    let mut listed = digests(&|name| name.strip_prefix("./").unwrap_or(name) == file_name);
    if listed.is_empty() {
        listed = digests(&|name| name.rsplit(['/', '\\']).next() == Some(file_name));
    }
    let file_name = file_name.to_owned();
    let Some(&strongest) = listed.iter().max_by_key(|digest| digest.algorithm()) else {
        return Err(NoChecksum::NotListed { file_name });
    };
    let algorithm = strongest.algorithm();
    if listed.iter().any(|other| other.algorithm() == algorithm && *other != strongest) {
        return Err(NoChecksum::Ambiguous { file_name, algorithm });
    }
    Ok(strongest)
}

/// [`find`] in the file `own_name`. One that is named after the image, as `NAME.sha256`, and lists
/// a single file, means the image by any name: mirrors link to a build, and to its checksum.
pub fn find_in_named(file: &[u8], own_name: &str, file_name: &str) -> Result<Digest, NoChecksum> {
    let found = find(file, file_name);
    let is_companion = own_name.strip_prefix(file_name).is_some_and(|it| it.starts_with('.'));
    if !is_companion || !matches!(found, Err(NoChecksum::NotListed { .. })) {
        return found;
    }
    let text = String::from_utf8_lossy(file);
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let mut names = lines.filter(|it| !it.starts_with('#')).filter_map(entry).map(|it| it.1);
    match names.next().filter(|first| names.all(|it| it == *first)) {
        Some(only) => find(file, only.strip_prefix("./").unwrap_or(only)),
        None => found,
    }
}

fn entry(line: &str) -> Option<(Digest, &str)> {
    bsd_line(line).or_else(|| gnu_line(line)).or_else(|| powershell_line(line))
}

/// `digest  name` or `digest *name`.
fn gnu_line(line: &str) -> Option<(Digest, &str)> {
    let (digest, rest) = line.split_once([' ', '\t'])?;
    let rest = rest.trim_start_matches([' ', '\t']);
    let name = rest.strip_prefix('*').unwrap_or(rest).trim_end();
    Some((Digest::parse(digest).ok()?, name))
}

/// `SHA256   DIGEST   C:\images\name`.
fn powershell_line(line: &str) -> Option<(Digest, &str)> {
    let (algorithm, rest) = line.split_once(' ')?;
    let algorithm: Algorithm = algorithm.to_ascii_lowercase().parse().ok()?;
    gnu_line(rest.trim_start()).filter(|(digest, _)| digest.algorithm() == algorithm)
}

/// `SHA256 (name) = digest`, and openssl's `SHA2-256(name)= digest`.
fn bsd_line(line: &str) -> Option<(Digest, &str)> {
    let (algorithm, rest) = line.split_once('(')?;
    let (name, digest) = rest.rsplit_once(')')?;
    let digest = digest.trim_start().strip_prefix('=')?.trim();
    let algorithm = algorithm.trim().to_ascii_lowercase().replace("sha2-", "sha");
    Some((Digest::parse_as(algorithm.parse().ok()?, digest).ok()?, name))
}

#[cfg(test)]
mod tests {
    use strum::VariantArray;

    use proptest::prelude::*;

    use super::*;

    fn digest(algorithm: Algorithm, digit: char) -> String {
        digit.to_string().repeat(algorithm.digest_bytes() * 2)
    }

    fn found(file: &str, name: &str) -> Result<String, NoChecksum> {
        find(file.as_bytes(), name).map(|digest| digest.to_string())
    }

    #[test]
    fn parses_every_line_format() {
        let sha256 = digest(Algorithm::Sha256, 'a');
        for line in [
            sha256.clone(),
            format!("{}\n\n", sha256.to_uppercase()),
            format!("{sha256}  disk.img"),
            format!("{sha256} *disk.img\r\n"),
            format!("{sha256}\tdisk.img"),
            format!("{sha256}  ./disk.img"),
            format!("{sha256}  /srv/images/disk.img"),
            format!("{}  old/disk.img\n{sha256}  disk.img", "b".repeat(64)),
            format!("# built today\n{sha256}\n"),
            format!(
                "# SHA256 (disk.img) = {}\nSHA256    {sha256}   C:\\out\\disk.img",
                "b".repeat(64)
            ),
            format!("SHA256 (disk.img) = {sha256}"),
            format!("SHA2-256(disk.img)= {sha256}"),
            format!("# a comment\n-----BEGIN PGP-----\nHash: SHA256\n\n{sha256}  disk.img\n"),
        ] {
            assert_eq!(found(&line, "disk.img"), Ok(sha256.clone()), "{line}");
        }
    }

    #[test]
    fn names_match_exactly() {
        let sha256 = digest(Algorithm::Sha256, 'a');
        for other in ["diskximg", "my-disk.img", "disk.img.bak", "disk.img/other"] {
            let file = format!("{sha256}  {other}\nSHA256 ({other}) = {sha256}\n");
            assert!(
                matches!(found(&file, "disk.img"), Err(NoChecksum::NotListed { .. })),
                "{other}"
            );
        }
        let odd = "a+b (1) [x].img";
        assert_eq!(found(&format!("{sha256}  {odd}"), odd), Ok(sha256.clone()));
        assert_eq!(found(&format!("SHA256 ({odd}) = {sha256}"), odd), Ok(sha256));
    }

    #[test]
    fn companion_file_may_name_the_build() {
        let sha256 = digest(Algorithm::Sha256, 'a');
        let one = format!("{sha256}  os-Build7.12.raw\n");
        let two = format!("{one}{sha256}  other.raw\n");
        let found = |file: &str, name| find_in_named(file.as_bytes(), name, "os.raw");
        assert_eq!(found(&one, "os.raw.sha256").unwrap().to_string(), sha256);
        for (file, name) in
            [(&one, "SHA256SUMS"), (&one, "os.raw2.sha256"), (&two, "os.raw.sha256")]
        {
            assert!(matches!(found(file, name), Err(NoChecksum::NotListed { .. })), "{name}");
        }
    }

    #[test]
    fn selects_strongest_digest_in_any_order() {
        let lines = Vec::from_iter(
            Algorithm::VARIANTS.iter().map(|&algorithm| format!("{}  d", digest(algorithm, 'b'))),
        );
        let [weak, middle, strong] = &lines[..] else { panic!("there are three algorithms") };
        let strongest = digest(Algorithm::Sha512, 'b');
        assert_eq!(found(&format!("{weak}\n{strong}\n{middle}"), "d"), Ok(strongest.clone()));
        assert_eq!(found(&format!("{strong}\n{middle}\n{weak}"), "d"), Ok(strongest.clone()));
        let other = format!("{}  d", digest(Algorithm::Md5, 'c'));
        assert_eq!(found(&format!("{weak}\n{other}\n{strong}"), "d"), Ok(strongest));
    }

    #[test]
    fn rejects_conflicting_digests_and_invalid_files() {
        let (one, two) = (digest(Algorithm::Sha256, '1'), digest(Algorithm::Sha256, '2'));
        assert!(matches!(
            found(&format!("{one}  d\n{two}  d"), "d"),
            Err(NoChecksum::Ambiguous { algorithm: Algorithm::Sha256, .. })
        ));
        assert!(found(&format!("{one}  d\n{one}  d"), "d").is_ok());
        let sha1 = "a".repeat(40);
        assert!(found(&format!("{sha1}  d"), "d").is_err());
        assert_eq!(find(&[0xff, 0xfe], "d"), Err(NoChecksum::NotText));
        let long = vec![b' '; MAX_CHECKSUM_FILE_BYTES + 1];
        assert!(matches!(find(&long, "d"), Err(NoChecksum::TooLarge { .. })));
    }

    proptest! {
        #[test]
        fn arbitrary_files_never_panic(file in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = find(&file, "d");
        }

        #[test]
        fn arbitrary_lines_never_panic(file in "([a-f0-9]{64}|SHA256|[ *()=./\n\\PC]){0,12}") {
            let _ = find(file.as_bytes(), "d");
        }
    }

    #[test]
    fn tolerates_latin_1_in_other_lines() {
        let digest = "a".repeat(64);
        let file = [b"# \xa9 Caf\xe9\n", digest.as_bytes(), b"  os.raw\nComment: \xe9\n"].concat();
        assert_eq!(find(&file, "os.raw").unwrap().to_string(), digest);
    }
}
