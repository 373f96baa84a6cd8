//! Compares what a block printed with what the page shows.

/// The first line of `expected` that `output` lacks. Lines must appear in order, `…` stands for any text, and runs of
/// spaces are equal.
pub fn missing_line<'a>(expected: &'a str, output: &str) -> Option<&'a str> {
    let mut printed = output.lines().map(squeeze);
    let mut wanted = expected.lines().filter(|line| !matches!(line.trim(), "" | "…"));
    wanted.find(|line| {
        let pattern = squeeze(line);
        !printed.any(|line| matches(&pattern, &line))
    })
}

/// A line in which the gateway refuses a request. `curl` prints it and exits with 0.
pub fn refusal(output: &str) -> Option<&str> {
    let is_code = |word: &str| word.len() > 5 && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    output.lines().find(|line| line.split_once(": ").is_some_and(|(word, _)| is_code(word)))
}

fn squeeze(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn matches(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return pattern == line };
    let Some(line) = line.strip_prefix(start) else { return false };
    (0..=line.len()).filter_map(|skipped| line.get(skipped..)).any(|line| matches(rest, line))
}

#[test]
fn expected_lines_appear_whole_and_in_order() {
    let output = "HTTP/2 200 \r\nserver:   octelium\r\n\r\nid 12 of 34\n";
    assert_eq!(missing_line("HTTP/2 200\n…\n\nserver: octelium\nid … of …4\n", output), None);
    assert_eq!(missing_line("HTTP/2 20", output), Some("HTTP/2 20"));
    assert_eq!(missing_line("id … of 3", output), Some("id … of 3"));
    assert_eq!(missing_line("server: octelium\nHTTP/2 200", output), Some("HTTP/2 200"));
}
