//! Some names are safe to use only together with a step that no type enforces. Each test lists the functions that use such a name, so a
//! new one fails here, and is told the step.

use std::{collections::BTreeSet, fs};

use crate::{name_at, root};

/// The crates that run in a node.
const NODE: &[&str] = &["actors", "consensus", "k8s", "node", "plugins", "policy"];

/// The path and code of each file of the product at or below `tops`, without tests and comments.
pub fn sources(tops: &[&str]) -> Vec<(String, String)> {
    let mut paths: Vec<_> = tops.iter().map(|top| root().join(top)).collect();
    let mut files = Vec::new();
    while let Some(path) = paths.pop() {
        if ["tests", "testkit", "benches", "target"].iter().any(|name| path.with_extension("").ends_with(name)) {
            continue;
        }

        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension() == Some("rs".as_ref()) {
            let text = fs::read_to_string(&path).unwrap();
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let code = product.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect();
            files.push((path.strip_prefix(root()).unwrap().display().to_string(), code));
        }
    }
    files
}

/// `listed` has a line `PATH: FUNCTION…` for each file. Code counts for the last function that begins before it.
#[track_caller]
fn assert_only_in(tops: &[&str], is_use: impl Fn(&str) -> bool, listed: &str, advice: &str) {
    let mut found = BTreeSet::new();
    for (path, code) in sources(tops) {
        let using = code.split("fn ").skip(1).filter(|function| is_use(function));
        found.extend(using.map(|function| format!("{path}: {}", name_at(function))));
    }

    let rows = listed.lines().filter_map(|line| line.trim().split_once(": "));
    let listed: BTreeSet<_> =
        rows.flat_map(|(path, names)| names.split(' ').map(move |name| format!("{path}: {name}"))).collect();
    let new = Vec::from_iter(found.difference(&listed));
    assert!(new.is_empty(), "{new:?}: {advice}. Then list the function in this test");
    let gone = Vec::from_iter(listed.difference(&found));
    assert!(gone.is_empty(), "take {gone:?} off the list in this test");
}

/// Whether code has one of the words, other than as the end of a longer name.
fn any_of(words: &str) -> impl Fn(&str) -> bool {
    let is_in_name = |sign: char| sign.is_alphanumeric() || sign == '_';
    move |code| {
        let mut all = words.split(' ').flat_map(|word| code.match_indices(word));
        all.any(|(at, word)| at > 0 && !(word.starts_with(is_in_name) && code[..at].ends_with(is_in_name)))
    }
}

#[test]
fn code_that_recognizes_a_token_knows_imported_keys() {
    assert_only_in(
        &[NODE, &["cli"]].concat(),
        any_of("TokenKind::Access TOKEN_CHARS TOKEN_START"),
        "cli/src/commands/run/environment.rs: has_token
         node/control/src/identity/auth/access_token.rs: verify
         node/control/src/identity/auth/session.rs: tokens
         node/control/src/identity/oauth2/introspect.rs: active
         node/control/src/identity/oauth2/revoke.rs: revoked
         node/proxy/src/identity/authenticate.rs: is_ours verify basic_token
         node/proxy/src/identity/query_key.rs: move_to_header
         node/proxy/src/identity/strip_credentials.rs: repeats_credential finds_credential holds_token
         node/proxy/src/llm/voice/subprotocol.rs: token_of_secret
         node/proxy/src/observe/symptoms/caller.rs: symptom is_key
         node/tokens/src/imported.rs: token
         node/tokens/src/lib.rs: verify",
        "an imported key has neither our signature nor our form, so ask `access_token::verify` or the proxy's `TokenVerifier`",
    );
}

#[test]
fn code_that_names_a_login_knows_that_it_may_be_suspended() {
    assert_only_in(
        NODE,
        any_of("login_key( record::name_of("),
        "actors/src/login.rs: is_withdrawn
         actors/src/sessions/dependency.rs: of_session
         node/control/src/identity/login/browser.rs: provider_logout
         node/control/src/identity/login/exchange.rs: subject_token
         node/control/src/identity/login/id_jag.rs: proof_of_grant
         node/control/src/identity/login/provider.rs: finish
         node/control/src/identity/login/record.rs: name_of count_suspended login_prefix
         node/control/src/identity/login/rounds.rs: recheck_queue",
        "a suspended log-in has another name, so end a log-in with `record::end`, and continue one with `record::resume`",
    );
}

#[test]
fn each_pass_over_the_rules_considers_the_ancestors_of_a_task() {
    let advice =
        "this asks the rules about one Session, so repeat it for `Context::of_parent` unless no task gets here";
    assert_only_in(
        &["policy"],
        any_of(".slot( .slot_range( .all_rules( policy.rule( self.rule(index"),
        "policy/src/approval.rs: required_by of_one_author
         policy/src/could_allow.rs: first_effect
         policy/src/evaluate.rs: decide_one
         policy/src/marks.rs: marks depends_on_marks
         policy/src/marks/newer.rs: depends_on_newer_marks
         policy/src/outlook.rs: sift_among sources indexes possible_result of
         policy/src/plan.rs: decide_one charge plan rule
         policy/src/policy.rs: slot
         policy/src/policy/resource_rules.rs: denial_of_resource
         policy/src/restriction.rs: of allows_somebody
         policy/src/term.rs: is_granted
         policy/src/trace.rs: trace_approvals last_effect slot",
        advice,
    );
    // Of the passes that `policy` exports, these leave the ancestors to their callers.
    assert_only_in(
        &["actors", "node/control", "node/proxy", "node/src", "plugins"],
        any_of(
            "trace( trace_approvals( policy::approvals( .sift( .sift_among( Outlook::of( Restrictions::of( denial_of_resource(",
        ),
        "actors/src/reach.rs: new find sift_for_targets is_denied sift_all sift outlook
         node/control/src/change/plan/shares.rs: escaping_key
         node/control/src/change/rights/accidental.rs: implicit_grant
         node/control/src/change/rights/keys.rs: escaped escaped_later
         node/control/src/change/rights/owners.rs: denial
         node/control/src/change/rights/powers.rs: add_rules trace
         node/control/src/change/rights/roles.rs: if_permitted
         node/control/src/explain/review/compare/likeness.rs: sift matching_rules
         node/control/src/explain/why/case.rs: by_rules deciding_ancestor
         node/control/src/explain/why/rules.rs: with_approvals",
        advice,
    );
}

#[test]
fn code_that_admits_without_a_rule_considers_requirements() {
    assert_only_in(
        NODE,
        |code| code.contains("is_allowed: true, reason") || code.contains(".is_allowed = "),
        "actors/src/access.rs: gates_then or_without_model
         node/control/src/explain/why/recorded.rs: answer
         node/proxy/src/decision/approval.rs: find
         node/proxy/src/inbound/cors.rs: preflight
         node/proxy/src/llm/stages.rs: decide_message
         node/proxy/src/mcp.rs: finish
         node/src/endpoints/call.rs: decide",
        "marks and approvals hold outside the order of rules, so ask `unmet_requirements` before a request reads or changes data",
    );
}

#[test]
fn the_relay_of_a_sandbox_knows_each_response_that_may_carry_a_token() {
    assert_only_in(
        &["node/proxy"],
        any_of(".sealer( .sign_identity( .mint SecretRequest"),
        "node/proxy/src/built_in.rs: create_client_secret
         node/proxy/src/identity/authenticate.rs: sign_identity cookie
         node/proxy/src/identity/browser/handshake.rs: ask start finish
         node/proxy/src/inbound/routed.rs: choose
         node/proxy/src/llm/admit.rs: take_key
         node/proxy/src/llm/files/upload_token.rs: parameter
         node/proxy/src/llm/voice/secret.rs: create
         node/proxy/src/mcp/seal.rs: new
         node/proxy/src/upstream/identity_token.rs: set
         node/proxy/src/upstream/persistence.rs: begin",
        "if a response gets something that stands for a token, remove it in cli/src/commands/run/relay/headers.rs, or set \
         `X-Octelium-Task`, for which the relay withholds the response",
    );
}

#[test]
fn code_that_serves_a_request_knows_no_caller_at_an_anonymous_route() {
    assert_only_in(
        &["node/proxy/src/a2a", "node/proxy/src/plugins", "node/proxy/src/upstream"],
        any_of(".session() exchange.caller"),
        "node/proxy/src/a2a/marks.rs: inherit may_inherit of
         node/proxy/src/plugins/cache.rs: send
         node/proxy/src/plugins/rate_limit.rs: limit_of_key
         node/proxy/src/upstream/error_pages.rs: fetch
         node/proxy/src/upstream/forward/destinations.rs: destinations
         node/proxy/src/upstream/mirrors.rs: start_all",
        "at an anonymous route only rules know the caller, so ask `disclosed_session` for all that a plugin or an upstream gets",
    );
}

#[test]
fn each_lasting_listener_survives_a_restart() {
    assert_only_in(
        NODE,
        any_of("TcpListener::bind( TcpSocket:: socket.listen("),
        "node/src/admin/socket.rs: listen
         node/src/cluster/bootstrap.rs: find_cluster
         node/src/listener/accept.rs: listen probe
         node/src/quickstart/upstream.rs: start
         node/src/system/handover.rs: listen",
        "a restart closes this listener, so open it with `handover::listen`",
    );
}

#[test]
fn the_planner_reads_a_whole_kind_only_where_a_restore_can_afford_it() {
    assert_only_in(
        &["node/control/src/change/plan", "node/control/src/change/plan.rs"],
        any_of(".list( .scan( .rows(kind .rows(Kind state.names("),
        "node/control/src/change/plan.rs: list
         node/control/src/change/plan/allow.rs: suggestion similar_service
         node/control/src/change/plan/closed.rs: gaps
         node/control/src/change/plan/coverage/callers.rs: metered_services
         node/control/src/change/plan/guard.rs: check_payer
         node/control/src/change/plan/model_names.rs: model_names
         node/control/src/change/plan/notifiers.rs: warn_of_signing_secrets
         node/control/src/change/plan/people.rs: check_portal
         node/control/src/change/plan/search.rs: rows_with_rules rows
         node/control/src/change/plan/selectors.rs: may_search_all_services names stored_faults
         node/control/src/change/plan/shares.rs: escaping_key
         node/control/src/change/plan/switch.rs: losses new_meanings
         node/control/src/change/plan/teams.rs: services_concerned check_teams
         node/control/src/change/plan/traps.rs: warn_of_traps",
        "a restore plans many batches, so for a kind that grows with the number of people, search by a term or skip it if `is_restore`",
    );
}

/// Whether the message among these arguments of a logging macro has a placeholder for more than a constant.
fn has_placeholder(arguments: &str) -> bool {
    let arguments = arguments.replace("\\\"", "");
    let mut depth = 1;
    for (index, part) in arguments.split('"').enumerate() {
        if index % 2 == 1 {
            if depth == 1 && part.split('{').skip(1).any(|name| !name.starts_with(char::is_uppercase)) {
                return true;
            }
            continue;
        }

        for sign in part.chars() {
            depth += i32::from(sign == '(') - i32::from(sign == ')');
            if depth == 0 {
                return false;
            }
        }
    }
    false
}

#[test]
fn the_messages_of_log_lines_quote_no_resources_or_requests() {
    assert_only_in(
        NODE,
        |code| ["info!(", "warn!(", "error!("].iter().flat_map(|name| code.split(name).skip(1)).any(has_placeholder),
        "actors/src/membership.rs: publish
         node/control/src/cluster/archive.rs: failed
         node/control/src/identity/connect/watch.rs: lost
         node/control/src/resources/owned.rs: change_batch
         node/records/src/access/retention.rs: evict
         node/src/certificates.rs: leaf
         node/src/certificates/certificate.rs: log
         node/src/cluster/bootstrap.rs: permit
         node/src/listener/throttled_warning.rs: note flush
         node/src/main.rs: run
         node/src/node/control_plane.rs: report_edition
         node/src/node/quorum.rs: watch
         node/src/pod.rs: wait_for
         node/src/pod/watch.rs: watch
         node/src/quickstart.rs: start_and_explain
         node/src/system/descriptors.rs: fit
         node/src/system/memory.rs: announce
         node/src/tasks.rs: supervise",
        "bug reports show a line's message, so put what may come from a resource or a request into a field",
    );
}
