//! Programs that do a part of a task. They do not outlive the agent.

mod bound;

use std::io::{self, Read};
use std::process::{ChildStdin, Command, Stdio};

/// Runs a program. On failure, the error includes its message.
pub(crate) fn run_checked(command: &mut Command) -> io::Result<()> {
    run_with_input(command, |_| Ok(()))
}

/// Runs a program whose standard input is written by `feed`.
pub(crate) fn run_with_input(
    command: &mut Command,
    feed: impl FnOnce(&mut ChildStdin) -> io::Result<()>,
) -> io::Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{program}: {error}"));
    let mut child = bound::bind(command)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(named)?;
    // If the program exits early, prefer its message to the write error.
    let fed = child.stdin.take().map_or(Ok(()), |mut stdin| feed(&mut stdin));
    let output = child.wait_with_output().map_err(named)?;
    if output.status.success() {
        return fed;
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} ended with {}: {}", output.status, said.trim())))
}

/// Runs a program and returns its output. Fails if that exceeds `limit_bytes`.
pub(crate) fn output_of(command: &mut Command, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let program = command.get_program().to_string_lossy().into_owned();
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{program}: {error}"));
    let mut child = bound::bind(command)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(named)?;
    let mut printed = Vec::new();
    let stdout = child.stdout.take();
    let read = stdout.map_or(Ok(0), |out| out.take(limit_bytes + 1).read_to_end(&mut printed));
    // The pipe is closed, so a program that keeps writing exits too.
    let status = child.wait().map_err(named)?;
    read.map_err(named)?;
    if printed.len() as u64 > limit_bytes {
        return Err(io::Error::other(format!("{program} prints more than {limit_bytes} bytes")));
    }
    if !status.success() {
        return Err(io::Error::other(format!("{program} ended with {status}")));
    }
    Ok(printed)
}

#[cfg(test)]
mod tests {

    /// The ramdisk's build checks the programs of this list.
    #[test]
    fn every_program_that_the_agent_names_is_listed_for_the_ramdisk() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let listed = std::fs::read_to_string(root.join("../../deploy/ramdisk/programs")).unwrap();
        let mut paths = vec![root.join("src")];
        let mut names = Vec::new();
        while let Some(path) = paths.pop() {
            paths.extend(
                crate::inventory::entries(&path).into_iter().filter(|it| !it.ends_with("tests")),
            );
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            for start in ["Command::new(\"", "HDPARM: &str = \""] {
                names.extend(
                    code.split(start).skip(1).map(|it| it.split('"').next().unwrap().to_owned()),
                );
            }
        }
        assert!(names.contains(&"hdparm".to_owned()), "{names:?}");
        names.retain(|name| name != "/bin/sh" && !listed.contains(&format!(" {name}\n")));
        assert_eq!(names, [""; 0]);
    }
}
