//! Reports over rows in memory.

use octelium_actors::router::Routes;
use octelium_api::control::SummarizeUsageRequest as Request;
use octelium_consensus::state::usage::{API, Labels, Span, Sums};

use super::*;

/// 2026-12-01.
const FIRST: u32 = 20_788;

fn row(day: u32, user: &str, groups: &[&str], micro_dollars: u64) -> (Labels, Sums, Span) {
    let (groups, service) = (groups.iter().map(ToString::to_string).collect(), "ai.default".to_owned());
    let labels = Labels { day, user: user.to_owned(), groups, service, ..Labels::default() };
    (labels, Sums { micro_dollars, ..Sums::default() }, Span::Day)
}

fn three() -> Vec<(Labels, Sums, Span)> {
    vec![row(FIRST, "ann", &["red", "blue"], 1), row(FIRST + 1, "bob", &["red"], 10), row(FIRST + 1, "", &[], 100)]
}

fn run(rows: &[(Labels, Sums, Span)], by: &str, request: Request) -> Result<SummarizeUsageResponse, Rejection> {
    let query = Query::new(&Request { by: by.split(',').map(str::to_owned).collect(), ..request })?;
    let scan: summary::Scan<'_> = &|selection, visit| {
        let rows = rows.iter().filter(|(labels, _, span)| *span == Span::Month || selection.days.contains(&labels.day));
        rows.for_each(|(labels, sums, span)| visit(labels, sums, *span));
        Ok(())
    };
    summary::respond(&query, scan, &Routes::empty(""), Vec::new())
}

/// The names and the cost of each row, and then the total.
fn text(found: &SummarizeUsageResponse) -> String {
    let rows = found.rows.iter().chain(&found.total);
    rows.map(|row| format!("{}={}", row.names.join("/"), row.micro_dollars)).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_report_by_group_says_when_it_counts_twice() {
    let all = run(&three(), "group", Request::default()).unwrap();
    assert_eq!((&*text(&all), all.warnings.len()), ("=100 blue=1 red=11 =111", 1));
    let red = run(&three(), "group,user", Request { group: "red".into(), service: "ai".into(), ..Request::default() })
        .unwrap();
    assert_eq!((&*text(&red), red.warnings.len()), ("red/ann=1 red/bob=10 =11", 0));
}

#[test]
fn rows_without_a_stored_payer_add_up_too() {
    let mut rows = [vec![row(FIRST, "ann", &["red", "blue"], 2), row(FIRST, "red", &[], 1000)], three()].concat();
    rows[0].0.payer = "blue".to_owned();
    let of = |payer: &str| text(&run(&rows, "payer", Request { payer: payer.into(), ..Request::default() }).unwrap());
    assert_eq!(of(""), "(anonymous)=100 (unknown)=1 blue=2 red=10 user:red=1000 =1113");
    assert_eq!(of("red"), "red=10 =10");
}

#[test]
fn all_but_the_costliest_are_added_up_for_each_day() {
    let found = run(&three(), "day,user", Request { top: 1, ..Request::default() }).unwrap();
    assert_eq!(text(&found), "2026-12-01/(other)=1 2026-12-02/=100 2026-12-02/(other)=10 =111");
}

#[test]
fn an_operation_is_never_shown_as_a_model() {
    let mut rows = three();
    for ((labels, ..), [provider, model]) in rows.iter_mut().zip([["openai", "gpt"], [API, "gpt"], [API, "search"]]) {
        labels.provider = provider.to_owned();
        labels.model = model.to_owned();
    }
    let of = |by, request| text(&run(&rows, by, request).unwrap());

    assert_eq!(of("provider,model,operation", Request::default()), "//gpt=10 //search=100 openai/gpt/=1 =111");
    assert_eq!(of("user", Request { model: "gpt".into(), ..Request::default() }), "ann=1 =1");
    assert_eq!(of("user", Request { operation: "gpt".into(), ..Request::default() }), "bob=10 =10");
    assert_eq!(of("user", Request { provider: API.into(), ..Request::default() }), "=0");
    assert_eq!(of("model", Request { top: 1, ..Request::default() }), "(other)=110 gpt=1 =111");
}

#[test]
fn an_excerpt_has_the_costliest_first_and_the_whole_total() {
    let of = |request| run(&three(), "user", request).map(|found| (text(&found), found.row_count)).ok();
    assert_eq!(of(Request { limit: 1, offset: 1, ..Request::default() }), Some(("bob=10 =111".into(), 3)));
    assert_eq!(of(Request { limit: 1, offset: 9, ..Request::default() }), Some(("=111".into(), 3)));
    assert_eq!(of(Request { limit: 9, search: "AN".into(), ..Request::default() }), Some(("ann=1 =111".into(), 1)));
    let first_names = vec!["bob".to_owned(), String::new()];
    assert_eq!(of(Request { first_names, ..Request::default() }), Some(("=100 bob=10 =111".into(), 0)));
    assert_eq!(of(Request { offset: 1, ..Request::default() }), None);
    assert_eq!(of(Request { limit: 1, is_paged: true, ..Request::default() }), None);
}

#[test]
fn the_first_and_the_last_day_are_included() {
    for (since, until, month, expected) in [
        ("", "2026-12-01", "", Some("2026-12-01=1 =1")),
        ("2026-12-02", "2026-12-02", "2026-12", Some("2026-12-02=110 =110")),
        ("", "", "2026-11", Some("=0")),
        ("2026-12-02", "2026-12-01", "", None),
        ("2026-02-30", "", "", None),
        ("", "2026-12-01T10:00", "", None),
        ("", "", "2026-13", None),
        ("2026-12-01", "", "2026-11", None),
    ] {
        let request = Request { since: since.into(), until: until.into(), month: month.into(), ..Request::default() };
        assert_eq!(run(&three(), "day", request).ok().as_ref().map(text).as_deref(), expected);
    }
    assert!(["office", "day,day"].iter().all(|by| run(&three(), by, Request::default()).is_err()));
}

#[test]
fn a_month_without_its_days_is_named_where_that_matters() {
    let (labels, sums, _) = row(FIRST, "ann", &[], 1);
    let rows = [(labels, sums, Span::Month)];
    for (by, since, until, warning) in [
        ("month", "2026-12-01", "2026-12-31", ""),
        ("month", "2026-12-02", "", "didn't ask for"),
        ("month", "", "2026-12-30", "didn't ask for"),
        ("day", "", "", "in place of its days"),
    ] {
        let found = run(&rows, by, Request { since: since.into(), until: until.into(), ..Request::default() }).unwrap();
        assert_eq!((&*text(&found), found.warnings.is_empty()), ("2026-12=1 =1", warning.is_empty()));
        assert!(found.warnings.concat().ends_with(warning));
    }
}

#[test]
fn pages_end_between_months_and_count_everything_once() {
    let rows: Vec<_> = (0..396).map(|day| row(FIRST + day, &(day % 5).to_string(), &[], 1)).collect();
    assert!(run(&rows, "user,month", Request::default()).is_err());
    let page = |since: &str| {
        run(&rows, "user,month", Request { since: since.into(), is_paged: true, ..Request::default() }).unwrap()
    };
    let pages =
        std::iter::successors(Some(page("")), |last| (!last.next_since.is_empty()).then(|| page(&last.next_since)));
    let costs: Vec<_> = pages.flat_map(|page| page.rows).map(|row| row.micro_dollars).collect();
    assert_eq!((costs.len(), costs.iter().sum::<u64>()), (13 * 5, 396));
}
