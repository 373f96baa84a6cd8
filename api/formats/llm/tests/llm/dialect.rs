//! LiteLLM's members, and the names in its responses.

use octelium_llm::{
    Invalid, Protocol, Recognized,
    dialect::{self, Standard, response::Renamer},
};

use crate::properties;

fn read(path: &str, body: &str) -> Result<Standard, Invalid> {
    properties::all(body.as_bytes());
    dialect::read(&Recognized::of("POST", path, Protocol::OpenAi).unwrap(), body.as_bytes(), None)
}

fn chat(members: &str) -> Result<Standard, Invalid> {
    read("/v1/chat/completions", &format!(r#"{{"model":"m",{members}}}"#))
}

#[test]
fn only_its_own_members_leave_a_body() {
    let cases = r#"
        chat/completions | {"model":"m","messages":[],"top_k":1} | unchanged
        chat/completions |  { "ttl":1 ,"id":2 , "model":"m", "tags":[],"messages":[1],"cache":null } |  {  "model":"m","messages":[1] }
        chat/completions | {"model":"m","metadata":{"a":"b"},"t\u0074l":1} | {"model":"m"}
        chat/completions | {"model":"m","n":1,"extra_body":{"n":2,"tags":[],"extra_body":{}}} | {"model":"m","n":2,"extra_body":{}}
        chat/completions | {"model":"m","seed":1,"additional_drop_params":["seed"]} | {"model":"m"}
        messages | {"model":"m","metadata":{"user_id":"u"}} | unchanged
        messages | {"id":1,"metadata":{"tags":[],"user_id":"u"},"model":"m","system":"s"} | {"metadata":{"user_id":"u"},"model":"m","system":"s"}
        responses | {"model":"m","metadata":{"tags":["t"],"a":"b"}} | {"model":"m","metadata":{"a":"b"}}"#;
    for case in cases.trim().lines() {
        let columns: Vec<_> = case.trim().split(" | ").collect();
        let body = read(&format!("/v1/{}", columns[0]), columns[1]).unwrap().body;
        assert_eq!(body.as_deref().map_or("unchanged", |body| str::from_utf8(body).unwrap()), columns[2]);
    }

    let field = |name, value| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let form =
        read("/v1/audio/transcriptions", &(field("num_retries", "2") + &field("model", "m") + "--b--\r\n")).unwrap();
    assert_eq!(form.body.unwrap(), (field("model", "m") + "--b--\r\n").as_bytes());
    assert_eq!(form.options.unwrap().retries, Some(2));
}

#[test]
fn what_is_unsafe_or_invalid_is_refused_by_its_name() {
    for (members, name) in [
        (r#""api_base":"x""#, "api_base"),
        (r#""extra_body":{"api_key":"x"}"#, "api_key"),
        (r#""fallbacks":[{"model":"n","aws_role_name":"x"}]"#, "aws_*"),
        (r#""extra_headers":{"Authorization":"x"}"#, "authorization"),
        (r#""input_cost_per_token":0"#, "input_cost*"),
        (r#""prompt_id":"p""#, "prompt_id"),
        (r#""Fallbacks":["n"]"#, "fallbacks"),
        (r#""fallbacks":[1]"#, "fallbacks"),
        (r#""timeout":-1"#, "timeout"),
        (r#""cache":{"no-cache":"perhaps"}"#, "no-cache"),
        (r#""metadata":"{""#, "metadata"),
        (r#""tags":["a\nb"]"#, "tags"),
    ] {
        assert!(matches!(chat(members), Err(Invalid::Member(refused, _)) if refused == name), "{members}");
    }
    assert!(chat(r#""api_key":null,"mock_timeout":false,"timeout":1e999,"stream_timeout":-0"#).is_ok());
}

#[test]
fn fallbacks_have_several_forms() {
    for list in
        [r#"["n"]"#, r#"[{"model":"n","tags":[]}]"#, r#"[{"*":["x"]},{"m":["n"]}]"#, r#"[{"x":["x"]},{"*":["n"]}]"#]
    {
        let Standard { body, options, .. } = chat(&format!(r#""seed":1,"fallbacks":{list}"#)).unwrap();
        let bodies: Vec<_> = options.unwrap().fallbacks.iter().map(|it| it.body(body.as_ref().unwrap())).collect();
        assert_eq!(bodies, [br#"{"seed":1,"model":"n"}"#], "{list}");
    }
}

#[test]
fn a_stream_changes_only_in_its_model() {
    let mut renamer = Renamer::new("new");
    assert_eq!(renamer.push(b": keep-alive\n\ndata: {\"model\":\"\"}\n\n"), None);

    let event = |model: &str| format!("data: {{{model},\"text\":\"\\\"model\\\": \\\"old\\\"\"}}\n\n").repeat(2);
    for _ in 0..2 {
        assert_eq!(renamer.push(event(r#""model": "old""#).as_bytes()).unwrap(), event(r#""model":"new""#).as_bytes());
    }
}

#[test]
fn only_the_model_at_the_top_of_a_response_is_found() {
    for before in ["", r#""id": "model", "#, r#""a\"model":"x","#, r#""a":{"model":"x"},"#, r#""a":"[","#] {
        let body = format!(r#"{{{before}"model": "m[1]","choices":[]}}"#);
        assert_eq!(&body[dialect::response::model_in(body.as_bytes()).unwrap()], r#""m[1]""#, "{body}");
    }
}
