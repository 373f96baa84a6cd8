//! Writes results as JUnit XML, which CI systems show in a pull request.

use std::{fs, path::Path};

use anyhow::Context;

use crate::{Report, plain};

/// A suite for each PolicyTest, and a case for each request.
pub fn of(report: &Report) -> String {
    let (mut suites, mut all, mut all_failed) = (String::new(), 0, 0);
    for suite in &report.suites {
        let (name, tests, failed) = (escaped(&suite.name), suite.cases.len(), suite.failures().count());
        suites += &format!("  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failed}\" errors=\"0\">\n");
        for case in &suite.cases {
            let (title, file, line) = (escaped(&case.name), escaped(&case.at.source), case.at.line);
            suites += &format!("    <testcase classname=\"{name}\" name=\"{title}\" file=\"{file}\" line=\"{line}\"");
            if case.result.has_passed {
                suites += "/>\n";
                continue;
            }
            let (message, details) =
                (escaped(&case.result.message), escaped(&format!("{}\n{}", case.at, case.explanation())));
            suites += &format!(">\n      <failure message=\"{message}\">{details}</failure>\n    </testcase>\n");
        }
        suites += "  </testsuite>\n";
        all += tests;
        all_failed += failed;
    }
    document(&format!("tests=\"{all}\" failures=\"{all_failed}\" errors=\"0\""), &suites)
}

/// A run that didn't get to its tests, as one error. Without it, the report of an earlier run would be shown.
pub fn of_error(message: &str, details: &[String]) -> String {
    const COUNTS: &str = r#"tests="1" failures="0" errors="1""#;
    let error = format!("<error message=\"{}\">{}</error>", escaped(message), escaped(&details.join("\n")));
    let case = format!("    <testcase classname=\"octelium\" name=\"the tests can be run\">{error}</testcase>\n");
    document(COUNTS, &format!("  <testsuite name=\"octelium\" {COUNTS}>\n{case}  </testsuite>\n"))
}

/// Writes what `xml` makes, if there is a `file`.
///
/// # Errors
/// If the file can't be written.
pub fn write(file: Option<&Path>, xml: impl FnOnce() -> String) -> anyhow::Result<()> {
    file.map_or(Ok(()), |file| fs::write(file, xml()).with_context(|| format!("cannot write {}", file.display())))
}

fn document(counts: &str, suites: &str) -> String {
    format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {counts}>\n{suites}</testsuites>\n")
}

/// For attributes and content alike. XML 1.0 (§2.2) has no form for most control characters, U+FFFE and U+FFFF.
fn escaped(text: &str) -> String {
    let mut xml = String::with_capacity(text.len());
    for character in plain(text).chars() {
        match character {
            '&' | '<' | '>' | '"' | '\n' | '\t' => xml += &format!("&#{};", u32::from(character)),
            '\u{fffe}' | '\u{ffff}' => xml.extend(character.escape_unicode()),
            _ => xml.push(character),
        }
    }
    xml
}
