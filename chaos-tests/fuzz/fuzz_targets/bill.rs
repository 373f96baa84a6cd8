//! Providers' bills: no file or report panics, and compared rows add up to the bill. What a FOCUS file says doesn't depend on how it
//! is saved, and no name in it breaks a line.
//!
//! The input is read as a FOCUS file, and as one page of each report, a line for each.

#![no_main]

use std::ops::RangeInclusive;

use libfuzzer_sys::fuzz_target;
use octelium_bill::{
    Api, Bill, Date, Page, Report, Request, Row, Usage, compare,
    focus::{Reader, Selection, check_parts},
};
use octelium_llm::catalog::Provider;
use serde_json::Value;

const DAYS: RangeInclusive<Date> = Date::constant(2026, 12, 1)..=Date::constant(2026, 12, 3);
const TODAY: Date = Date::constant(2027, 1, 20);

fuzz_target!(|input: &[u8]| {
    for provider in ["bedrock", "azure", "vertex", "gemini", "openai"] {
        focus(provider, input);
    }
    reports(input);
});

fn recorded() -> Usage {
    let row = |model: &str| Row {
        day: *DAYS.start(),
        model: model.to_owned(),
        requests: 10,
        tokens: [1_000_000, 0, 0, 1_000],
        micro_dollars: 3_000_000,
        ..Row::default()
    };
    Usage { rows: ["gpt-5", "claude-sonnet-4-5", "gemini-2.5-flash"].map(row).into(), is_incomplete: false }
}

fn focus(provider: &str, file: &[u8]) {
    let provider = Provider::named(provider).expect("it is in the catalog");
    let read = |file: &[u8]| {
        let selection = Selection { provider, days: DAYS, today: TODAY, projects: Vec::new(), models: Vec::new() };
        let mut reader = Reader::new(selection);
        let mut usage = recorded();
        reader.add(file).and_then(|()| reader.finish(&mut usage)).map(|bill| (bill, usage))
    };
    let (bill, usage) = match read(file) {
        Ok(read) => read,
        Err(error) => return assert_one_line(&error.to_string()),
    };

    bill.lines.iter().flat_map(|line| [&line.item, &line.model]).chain(&bill.notes).for_each(|it| assert_one_line(it));
    check_comparison(&bill, &usage);
    if file.is_ascii() {
        let utf16: Vec<u8> = [0xff, 0xfe].into_iter().chain(file.iter().flat_map(|byte| [*byte, 0])).collect();
        assert_eq!(read(&utf16).ok().map(|(bill, _)| bill), Some(bill));
    }
}

fn assert_one_line(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?}");
}

fn reports(input: &[u8]) {
    let bodies = input.split(|byte| *byte == b'\n').map_while(|line| serde_json::from_slice::<Value>(line).ok());
    let reports = [Report::Costs, Report::Usage, Report::Usage, Report::Projects];
    let pages: Vec<_> = reports.into_iter().zip(bodies).map(|(report, body)| Page { report, body }).collect();
    for bill in [Api::OpenAi, Api::Anthropic].into_iter().filter_map(|api| api.read(&pages, &DAYS, TODAY).ok()) {
        check_comparison(&bill, &recorded());
    }

    let Some(Page { report, body }) = pages.into_iter().next() else { return };
    // A cursor adds one parameter, and nothing else.
    if let Ok(Some(next)) = (Request { report, target: String::new() }).after(&body) {
        let cursor = next.strip_prefix("&page=").expect("it is the only parameter");
        assert!(cursor.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'%'), "{next}");
    }
    let paths: Vec<String> = serde_json::from_value(body["dataFiles"].clone()).unwrap_or_default();
    check_parts(&paths, &[("manifest".to_owned(), body)]).ok();
}

/// No amount of a compared day is lost or doubled, apart from rounding.
fn check_comparison(bill: &Bill, usage: &Usage) {
    let comparison = compare(bill, usage, &DAYS);
    // Sums of larger amounts aren't exact.
    if bill.lines.iter().any(|line| line.micro_dollars.unsigned_abs() > 1 << 40) {
        return;
    }

    let compared = bill.lines.iter().filter(|line| comparison.days.contains(&line.day));
    let billed: i64 = compared.map(|line| line.micro_dollars).sum();
    let shown: i64 = comparison.rows.iter().map(|row| row.billed).sum();
    assert!(billed.abs_diff(shown) <= comparison.rows.len() as u64, "{bill:?}\n{comparison:?}");
}
