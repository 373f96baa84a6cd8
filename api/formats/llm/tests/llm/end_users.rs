//! Whom a request names as its end user.

use octelium_llm::end_user;
use proptest::prelude::*;
use serde_json::json;

use crate::support::{CHAT, CONVERSE, MESSAGES, RESPONSES, read, seeded};

#[test]
fn each_protocol_has_its_member() {
    let metadata = |id: &str| json!({ "metadata": { "user_id": id } });
    for (path, members, expected) in [
        (CHAT, json!({ "user": " ann " }), Some("ann")),
        (CHAT, json!({ "user": 42 }), Some("42")),
        (CHAT, json!({ "user": { "id": "ann" } }), None),
        (CHAT, json!({ "user": "ann", "safety_identifier": "hash" }), Some("ann")),
        (CHAT, json!({ "safety_identifier": "hash", "user": "ann" }), Some("ann")),
        (RESPONSES, json!({ "safety_identifier": "hash", "user": "" }), Some("hash")),
        (CHAT, metadata("ann"), None),
        (MESSAGES, metadata("user_17"), Some("user_17")),
        (MESSAGES, metadata(r#"{"device_id":"a8","account_uuid":"","session_id":"cd"}"#), None),
        (MESSAGES, metadata("user_a8_account__session_cd"), None),
        (CONVERSE, json!({ "requestMetadata": { "user_id": "ann" } }), Some("ann")),
    ] {
        assert_eq!(read(path, members.clone()).unwrap().end_user.as_deref(), expected, "{members}");
    }
}

proptest! {
    #![proptest_config(seeded(64))]

    #[test]
    fn long_names_are_bounded_and_stay_apart(start in ".{0,200}") {
        let [one, other] = ["a", "b"].map(|end| end_user::named(&format!("{start}{end}")).unwrap());
        prop_assert!(one != other && one.len() <= end_user::BYTES_MAX);
    }
}
