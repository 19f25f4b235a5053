//! Compares the output that the manual shows with a command's real output.

/// The first line of `documented` that `real` lacks. The lines must come in the same order, and may
/// leave out others. `…` stands for any text, and a word with a digit for any such word.
pub(crate) fn missing_line<'a>(documented: &'a str, real: &str) -> Option<&'a str> {
    let mut real = real.lines().map(normalize);
    let mut lines = documented.lines().filter(|line| !["", "…"].contains(&line.trim()));
    lines.find(|line| {
        let pattern = normalize(line);
        !real.any(|it| is_match(&pattern, &it))
    })
}

/// Removes the differences between runs: the widths of columns, and times, ids and addresses.
fn normalize(line: &str) -> String {
    let is_figure = |word: &str| word.contains(|it: char| it.is_ascii_digit());
    let words = line.split_whitespace().map(|it| if is_figure(it) { "0" } else { it });
    words.collect::<Vec<_>>().join(" ")
}

fn is_match(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return pattern == line };
    let Some(line) = line.strip_prefix(start.trim_end()) else { return false };
    let mut starts = line.char_indices().map(|(at, _)| at).chain([line.len()]);
    starts.any(|at| is_match(rest.trim_start(), &line[at..]))
}

#[test]
fn comparison_ignores_figures_but_not_words_or_order() {
    let real = "NAME  STATE\nn1    active\nnode n1 is `active` after 1m46s\n";
    assert_eq!(missing_line("NAME STATE\n…\nnode n7 is `active` after 3s\n", real), None);
    assert_eq!(missing_line("node … after …\n", real), None);
    assert_eq!(missing_line("n1 available\n", real), Some("n1 available"));
    assert_eq!(missing_line("n1 active\nNAME STATE\n", real), Some("NAME STATE"));
    assert_eq!(missing_line("node … before …\n", real), Some("node … before …"));
}
