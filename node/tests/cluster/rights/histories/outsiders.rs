//! Nobody learns a name, amount or call that is neither theirs nor their team's.
//!
//! Each observer asks the same [`questions`] before and after others do some work, and must get the same answers. The questions
//! name people, keys and teams before those exist, so asking about an outsider must also equal asking about nobody.

mod questions;
mod world;

use std::{collections::BTreeMap, ops::Range};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use futures_util::future::join_all;
use serde_json::{Value, json};

use self::{
    questions::{CONSOLE_PAGES, PORTAL_PAGES, Question},
    world::{Observer, Work, World},
};
use super::{Dice, seeds};
use crate::{
    fixtures::people::support::{PORTAL, browser::Page},
    support::{
        by_tier,
        calendar::wait_for_day,
        json::{JsonApi, control, request},
    },
};

const DEFAULT_SEEDS: Range<usize> = 0..1;
/// These change with the time. `pages` has positions for following, which an own view doesn't get.
const VOLATILE: [&str; 6] = ["since", "until", "coveredMilliseconds", "perSecond", "lastUsedAt", "pages"];
const NOBODYS_CALL: &str = "0123456789abcdef0123456789abcdef";

/// By the question, or by the page's path.
type Answers = BTreeMap<String, Value>;

fn without_volatile(value: &mut Value, also: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| without_volatile(item, also)),
        Value::Object(members) => {
            members.retain(|name, _| !VOLATILE.contains(&name.as_str()) && name != also);
            members.values_mut().for_each(|member| without_volatile(member, also));
        }
        _ => {}
    }
}

/// An error names times and the ID of its own call. No name in this test has a digit.
fn without_numbers(message: &str) -> String {
    Vec::from_iter(message.split(' ').filter(|word| !word.contains(|sign: char| sign.is_ascii_digit()))).join(" ")
}

/// What a page tells, apart from times: its rows, links and amounts, and how often it has a name that may be hidden.
fn digest(page: &Page) -> Value {
    let text = page.text();
    assert!(page.status < 500 && page.status != 429, "{page:?}");
    let is_amount = |sign: char| sign.is_ascii_digit() || sign == '.';
    let amounts = text.split('$').skip(1).map(|rest| rest.split(|sign| !is_amount(sign)).next());
    let counts = ["<tr", "<li>", "<option", "<a ", "zed-", "hush-"].map(|part| (part, text.matches(part).count()));
    json!({ "status": page.status, "amounts": Vec::from_iter(amounts), "counts": counts })
}

impl World {
    /// Follows the cursors, since where a search pauses depends on the machine's speed.
    async fn ask(&self, api: &mut JsonApi, observer: Observer, (method, message): &Question) -> Value {
        let mut message = message.clone();
        let mut records = Vec::new();
        loop {
            let answer = api.send(&request(method, message.to_string()).token(self.token_of(observer))).await;
            if answer.header("connection") == Some("close") {
                *api = JsonApi::connect(&self.office.cluster).await;
            }
            let mut body = answer.json();
            let is_understood = answer.status != 400 || method.ends_with("CreatePersonalKey");
            let is_answered = answer.status < 429 && body["code"] != "unimplemented";
            assert!(is_understood && is_answered, "{observer:?} asks {method} {message}: {body}");

            // Asking leaves records too.
            let lines = body["records"].take();
            let lines = lines.as_array().into_iter().flatten().filter_map(Value::as_str);
            records.extend(lines.filter(|line| !line.contains("octelium-api")).map(str::to_owned));
            let cursor = body["cursor"].take();
            if let Some(text) = cursor.as_str().filter(|text| !text.is_empty()) {
                self.assert_tells_no_call(observer, text);
                message["cursor"] = cursor;
                continue;
            }

            // Like a response's headers, its balance tells a key what is left of the amounts that it shares.
            without_volatile(&mut body, if observer == Observer::Key { "left" } else { "" });
            // A list's state is the index of the log.
            if let Some(meta) = body.get_mut("listResponseMeta") {
                meta["state"].take();
            }
            body["message"] = body["message"].as_str().map(without_numbers).into();
            body["records"] = records.into();
            return body;
        }
    }

    fn assert_tells_no_call(&self, observer: Observer, cursor: &str) {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(cursor).unwrap();
        let hex = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
        assert!(!self.calls_hidden_from(observer).any(|id| hex.contains(id)), "{observer:?} gets the cursor {hex}");
    }

    async fn answers(&self, observer: Observer, questions: &[Question]) -> Answers {
        let mut api = JsonApi::connect(&self.office.cluster).await;
        let mut all = Answers::new();
        for question in questions {
            all.insert(format!("{} {}", question.0, question.1), self.ask(&mut api, observer, question).await);
        }

        let (browser, paths) = match observer {
            Observer::Member => (&self.portal, PORTAL_PAGES),
            Observer::Lead => (&self.console, CONSOLE_PAGES),
            Observer::Key | Observer::Loner => return all,
        };
        for path in paths {
            all.insert(format!("page {path}"), digest(&browser.open(&format!("{PORTAL}{path}")).await));
        }
        all
    }

    async fn offered_models(&self) -> Vec<Value> {
        let mut api = JsonApi::connect(&self.office.cluster).await;
        let mut all = Vec::new();
        for observer in Observer::ALL {
            for question in questions::about_models() {
                all.push(self.ask(&mut api, observer, &question).await);
            }
        }
        all
    }

    async fn ask_about_call(&self, observer: Observer, id: &str) -> [Value; 2] {
        let mut api = JsonApi::connect(&self.office.cluster).await;
        let search = json!({ "limit": 10, "filter": { "decision": id, "whose": "VISIBLE" } });
        [
            self.ask(&mut api, observer, &(control("ReadAccessLog"), search)).await,
            self.ask(&mut api, observer, &(control("ExplainDecision"), json!({ "id": id }))).await,
        ]
    }

    /// An ID can't be asked for before its call is made, so the answers are compared with those about one that no call has.
    async fn a_hidden_call_is_like_none(&self, observer: Observer) {
        // Each waits a second for a record that may still come.
        let ids = [NOBODYS_CALL].into_iter().chain(self.calls_hidden_from(observer).step_by(5));
        let answers = join_all(ids.map(|id| self.ask_about_call(observer, id))).await;
        assert!(answers.len() > 1 && answers.iter().all(|it| *it == answers[0]), "{observer:?}: {answers:#?}");
    }
}

fn compare(seed: usize, work: Work, observer: Observer, before: &Answers, after: &Answers) {
    let mut changed = Vec::from_iter(after.keys().filter(|question| before[*question] != after[*question]));
    if (observer, work) == (Observer::Key, Work::MemberOutsideTeam) {
        // A key that may do all that its User may lists and ends that User's tasks.
        changed.retain(|question| !question.contains("ListTasks"));
    }
    if work.is_seen_by(observer) {
        for view in ["SummarizeUsage", "ReadAccessLog", "SummarizeAccessLog", "ListBalances"] {
            assert!(changed.iter().any(|it| it.contains(view)), "{observer:?} misses {work:?} in {view}");
        }
        let is_on_pages = observer == Observer::Member || work == Work::MemberForTeam;
        assert!(!is_on_pages || changed.iter().any(|it| it.starts_with("page")), "{observer:?}'s pages miss {work:?}");
        return;
    }

    let leaks = changed.iter().map(|it| format!("{it}\n  before: {}\n  after:  {}", before[*it], after[*it]));
    let leaks = Vec::from_iter(leaks).join("\n");
    assert!(leaks.is_empty(), "HISTORY_SEEDS={seed}..{}: {observer:?} learns of {work:?} from\n{leaks}", seed + 1);
}

#[tokio::test]
async fn no_answer_changes_with_the_work_of_outsiders() {
    for seed in seeds(DEFAULT_SEEDS) {
        // Answers are compared over time, so no Budget may renew in between.
        tokio::time::sleep(wait_for_day()).await;
        let mut dice = Dice(seed as u64);
        let mut world = World::start().await;
        let models = world.offered_models().await;
        world.first_calls().await;
        let questions = questions::all(&mut dice);
        let mut answers = Vec::new();
        for observer in Observer::ALL {
            answers.push(world.answers(observer, &questions).await);
        }

        let mut remaining = Work::ALL[..by_tier(3, 4)].to_vec();
        while !remaining.is_empty() {
            let work = remaining.swap_remove(dice.below(remaining.len()));
            world.run(work, &mut dice).await;
            for (observer, before) in Observer::ALL.into_iter().zip(&mut answers) {
                let after = world.answers(observer, &questions).await;
                compare(seed, work, observer, before, &after);
                *before = after;
            }
        }

        assert_eq!(world.offered_models().await, models);
        join_all(Observer::ALL.map(|observer| world.a_hidden_call_is_like_none(observer))).await;
        world.office.cluster.stop().await;
    }
}
