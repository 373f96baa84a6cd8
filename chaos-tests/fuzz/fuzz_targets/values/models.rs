//! The changes that operators make to requests for models, the routes that they pass, and providers' lists of models.

use octelium_api::llm::passed;
use octelium_llm::{
    Overrides, Prompt, Protocol, Recognized,
    amend::{self, Amendment, Choice, Decision, Filter, Message, Mode, Pattern, Position, Role, Selector, Step, Tools},
    json::{Json, check},
    list,
};
use serde_json::Value;

const TEXT: &str = "Be \"brief\".";

fn assert_json(body: &[u8]) {
    assert_eq!(check(body), Ok(()), "{}", String::from_utf8_lossy(body));
}

/// An amended request is JSON, has the operator's instructions, and no longer has what the plugin takes from callers.
pub fn amendments(path: &str, body: &[u8]) {
    let Some(route) = Recognized::of("POST", path, Protocol::OpenAi) else { return };
    if Prompt::read(&route, body).is_err() || !Json::new(body).is_object() {
        return;
    }
    let apply = |body: &[u8], amendment| amend::apply(&route, body, &[Step { amendment, trusts_history: false }]);
    let changed = |amendment| apply(body, amendment).ok()?.body.inspect(|new| assert_json(new));
    for mode in [Mode::Prepend, Mode::Append, Mode::Replace, Mode::Reject] {
        let new = changed(Amendment::System(mode, TEXT.into()));
        assert!(new.is_none_or(|new| String::from_utf8_lossy(&new).contains(r#"Be \"brief\"."#)));
    }
    if let Some(new) = changed(Amendment::System(Mode::Replace, "".into())) {
        let refusal = apply(&new, Amendment::System(Mode::Reject, "".into())).err();
        assert_ne!(refusal, Some((0, amend::Error::Instructions)), "{}", String::from_utf8_lossy(&new));
    }
    for position in [Position::Prepend, Position::Append, Position::NewBefore, Position::NewAfter] {
        for (role, selector) in [(Role::User, Selector::All), (Role::Assistant, Selector::Last)] {
            changed(Amendment::Message(Message { role, position, selector }, TEXT.into()));
        }
    }
    let tools = |decision, choice| {
        let filters = vec![Filter(Pattern::Name("drop*".into()), decision)];
        Amendment::Tools(Tools { filters, first: Vec::new(), last: Vec::new(), choice })
    };
    changed(tools(Decision::Replace(r#"{"type":"function","function":{"name":"safe"}}"#.into()), Choice::None));
    for new in
        [Choice::Preserve, Choice::Auto].into_iter().filter_map(|choice| changed(tools(Decision::Remove, choice)))
    {
        let refusal = apply(&new, tools(Decision::Deny, Choice::Preserve)).err();
        assert!(!matches!(refusal, Some((_, amend::Error::Tool(_)))), "{}", String::from_utf8_lossy(&new));
    }
}

/// No `omit` or `defaults` breaks a body, or changes its model or whether it streams.
pub fn overrides(settings: &str, body: &[u8]) {
    let Ok((omit, defaults)) = serde_json::from_str::<(Vec<String>, _)>(settings) else { return };
    let (Ok(overrides), Ok(())) = (Overrides::new(&omit, &defaults), check(body)) else { return };
    for path in ["/v1/chat/completions", "/v1/responses", "/v1/messages", "/model/m/invoke"] {
        let route = Recognized::of("POST", path, Protocol::OpenAi).expect("it is a route");
        let Some(new) = overrides.apply(route.endpoint, body) else { continue };
        assert_json(&new);
        let [old, new] = [body, &new]
            .map(|body| Json::new(body).pick(["model", "stream"]).map(|value| (value.text(), value.raw() == b"true")));
        assert_eq!(old, new);
    }
}

/// A caller's list has the names that the provider's had.
pub fn list(body: &[u8]) {
    for protocol in [Protocol::OpenAi, Protocol::Anthropic, Protocol::Gemini] {
        let names = |body: &[u8]| list::read(protocol, body).map(|(name, _)| name).collect::<Vec<_>>();
        let entries: Vec<Value> = names(body).iter().map(|name| list::entry(protocol, name)).collect();
        assert_eq!(names(list::page(protocol, &entries).to_string().as_bytes()), names(body));
    }
}

/// A route that an operator passes takes no path that a provider could read as another. A model's name is escaped anew.
pub fn passed_route(route: &str, path: &str) {
    let Ok(passed) = route.parse::<passed::Route>() else { return };
    let (method, own) = route.split_once(' ').expect("it has a method");
    assert!(passed.find(method, &own.replace('*', "a")).is_some());

    if passed.find(method, path) == Some("") {
        assert!(path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.:".contains(&byte)), "{path}");
        assert!(!path.contains("//") && !path.contains("/."), "{path}");
        assert!(!path.to_ascii_lowercase().starts_with("/v1/files/"), "{path}");
    }
}
