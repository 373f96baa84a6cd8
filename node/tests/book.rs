//! Runs the commands and manifests of the book, one test for each page. `book/README.md` explains how.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod book {
    pub mod command;
    mod editor;
    pub mod output;
    pub mod page;
    pub mod preparation;
    pub mod reader;
    pub mod sandbox;
}
#[path = "../../.ci/skip.rs"]
mod skip;

use std::{env, fs};

use book::{
    page::{Page, Runner, manual, repository},
    preparation::Preparation,
    reader, sandbox,
};

/// A test for each page: `quick_start` follows `quick-start.md`.
macro_rules! pages {
    ($($test:ident)*) => {
        const TESTS: &[&str] = &[$(stringify!($test)),*];

        $(#[test]
        fn $test() {
            follow(&page_of(stringify!($test)));
        })*
    };
}

pages! {
    quick_start first_ai_gateway mcp mcp_bridge a2a publish access login leaving web_applications tools passkeys paths migrating models providers budgets
    guards prompts policies approvals marks why calls shadow upstreams upstream_credentials headers cors grpc rate_limiting cache responses plugins
    containers tunnels certificates troubleshooting administration automate changing console backups cluster records telemetry metrics rescue
    configuration octeliumctl explain access_record rotation litellm usage conversations teams review jwt api_to_tools openapi mirrors error_pages external_authorization own_models
    prompt_caching self_service personal_keys
    gateway_api ingress_nginx install notifications frameworks ollama tasks imported_keys subscriptions editions to_a_server example_ai_gateway example_api_with_tools
    sandbox example_sandboxed_agent voice sell_an_api example_sell_an_api
}

fn page_of(test: &str) -> String {
    test.replace('_', "-") + ".md"
}

fn follow(name: &str) {
    std::thread::sleep(octelium_testkit::calendar::wait_for_day());
    let page = Page::read(name).unwrap();
    assert!(page.needs_test(), "{name} has nothing to run");
    let lacks_grpcurl = page.text.contains("\ngrpcurl ") && skip::tool("grpc/bin/grpcurl").is_none();
    if !lacks_grpcurl && sandbox::is_available() {
        reader::follow(&page, Preparation::of(name)).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// The examples in the help of `octeliumctl`, as one block.
#[test]
fn help() {
    std::thread::sleep(octelium_testkit::calendar::wait_for_day());
    let examples = fs::read_to_string(manual().join("cli/src/examples.sh")).unwrap();
    // The fence replaces the first line, a comment, so that the numbers of lines are those of the file.
    let page = Page::parse("examples.sh", &format!("```sh\n{}```", examples.split_once('\n').unwrap().1)).unwrap();
    if sandbox::is_available() {
        reader::follow(&page, Preparation::of("help")).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// Another manual may have pages that today's lacks, so the name comes from outside.
#[test]
#[ignore = ".ci/last-release runs it for each page"]
fn named_page() {
    match env::var("OCTELIUM_BOOK_PAGE").unwrap().as_str() {
        "help" => help(),
        "create" => create_and_delete_work_from_flags_alone(),
        test => follow(&page_of(test)),
    }
}

/// The book, and the pages for developers beside it.
fn all_pages() -> Vec<Page> {
    let top = manual().join("docs/src");
    let mut paths = vec![top.clone()];
    let mut pages = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(Page::read(path.strip_prefix(&top).unwrap().to_str().unwrap()).unwrap());
        }
    }
    pages
}

#[test]
fn every_page_with_commands_or_manifests_has_a_test() {
    let pages = all_pages();
    let has_test = |page: &Page| TESTS.iter().any(|test| page_of(test) == page.name);
    let wrong: Vec<_> =
        pages.iter().filter(|page| page.needs_test() != has_test(page)).map(|page| &page.name).collect();
    assert!(wrong.is_empty(), "these pages lack a test, or have one and nothing to run: {wrong:?}");
}

#[test]
fn every_preparation_has_its_test() {
    for entry in fs::read_dir(repository().join("node/tests/book/pages")).unwrap() {
        let path = entry.unwrap().path().with_extension("md");
        assert!(
            TESTS.iter().chain(&["help"]).any(|test| path.ends_with(page_of(test))),
            "no test follows {}",
            path.display()
        );
    }
}

#[test]
fn the_tests_that_pages_name_exist() {
    for page in all_pages() {
        for block in page.blocks() {
            if let Runner::Other(path) = &block.runner {
                assert!(repository().join(path).is_file(), "{}:{}: there is no {path}", page.name, block.line);
            }
        }
    }
}

#[test]
fn mistakes_on_a_page_are_found() {
    if !sandbox::is_available() {
        return;
    }
    let cluster = "start_cluster\nservice api";
    for (preparation, text, words) in [
        (
            "",
            "```sh\ntrue\nocteliumctl gte\ntrue\n```",
            &["wrong.md:3", "octeliumctl gte", "unrecognized subcommand"][..],
        ),
        ("", "```sh\nfalse | cat\n```", &["wrong.md:2: failed"]),
        ("", "```sh\necho \"$(false)\"\n```", &["wrong.md:2: failed"]),
        ("", "```sh\nfalse; true\n```", &["wrong.md:2: failed"]),
        ("", "```sh\noctelium-node start --domian a\n```", &["wrong.md:2", "--domian", "has exited"]),
        ("", "```sh\necho one\n```\n\n```text\ntwo\n```", &["wrong.md:2: didn't print `two`", "one"]),
        ("", "```yaml\ndomain: example.com\ndataDri: data\n```", &["wrong.md:2", "dataDri"]),
        ("", "```yaml\nclusters:\n- domian: example.com\n```", &["wrong.md:2", "domian"]),
        ("# before: gone", "```sh\ntrue\n```", &["waits for `gone`"]),
        ("# fails: true", "```sh\ntrue\n```", &["wrong.md:2: should have failed"]),
        (
            cluster,
            "```yaml\n# a.yaml\nkind: Group\nmetadata: {name: a}\nspec: {atrs: {}}\n```",
            &["wrong.md:2", "atrs"],
        ),
        (cluster, "```sh\ncurl --cacert ca.pem https://api.example.com/\n```", &["wrong.md:2: was refused"]),
    ] {
        let page = Page::parse("wrong.md", text).unwrap();
        let failure = reader::follow(&page, Preparation::parse(preparation)).expect_err(text);
        assert!(words.iter().all(|word| failure.contains(word)), "{failure}");
    }
}

#[test]
fn commands_that_do_not_end_run_in_the_background() {
    let text = "```sh\nocteliumctl logs -f\nocteliumctl top\nocteliumctl get group --watch\nresource Group late\n```\n\
                ```text\nADDED late …\n```";
    if sandbox::is_available() {
        let page = Page::parse("endless.md", text).unwrap();
        reader::follow(&page, Preparation::parse("start_cluster")).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
fn create_and_delete_work_from_flags_alone() {
    if sandbox::is_available() {
        let commands = fs::read_to_string(manual().join("node/tests/book/create.sh")).unwrap();
        let page = Page::parse("create.sh", &format!("```sh\n{commands}```")).unwrap();
        reader::follow(&page, Preparation::parse("start_ai_quickstart")).unwrap_or_else(|failure| panic!("{failure}"));
    }
}
