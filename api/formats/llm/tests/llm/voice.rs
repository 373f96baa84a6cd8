//! Voice conversations: what callers may send, and what is charged.

mod bills;
mod messages;
#[path = "../../../../../chaos-tests/fuzz/fuzz_targets/shared/voice.rs"]
mod properties;

use octelium_llm::Protocol;
use proptest::{collection::vec, prelude::*, sample::Index};

use crate::support::seeded;

const SPEECH: &str = include_str!("../../../../../chaos-tests/fuzz/seeds/voice_openai/speech");
const BY_TIME: &str = include_str!("../../../../../chaos-tests/fuzz/seeds/voice_openai/by-time");
const TOOLS: &str = include_str!("../../../../../chaos-tests/fuzz/seeds/voice_gemini/tools");

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn all_ends_once_in_any_order_and_with_damage(order in vec(any::<Index>(), 1..16), damage in vec(any::<[Index; 2]>(), 0..4)) {
        for (protocol, seed) in [(Protocol::OpenAi, SPEECH), (Protocol::OpenAi, BY_TIME), (Protocol::Gemini, TOOLS)] {
            let lines: Vec<_> = seed.split_inclusive('\n').collect();
            let mut bytes: Vec<_> = order.iter().flat_map(|line| line.get(&lines).bytes()).collect();
            for [at, from] in &damage {
                *at.get_mut(&mut bytes) = *from.get(seed.as_bytes());
            }
            properties::check(protocol, &bytes);
        }
    }
}
