//! What a model's name says about it, so that one which no table has yet is treated like its newest relatives.
//! The sources are LiteLLM's table and Pydantic AI's profiles.

use super::{EFFORTS, Parameters};
use crate::catalog::Feature as F;

/// Major and minor.
type Version = (u8, u8);
const NEWEST: Version = (u8::MAX, 0);

pub(super) fn of(name: &str) -> Option<Parameters> {
    let name = name.rsplit('/').next()?;
    // What follows the base of a fine-tuned model is its owner's choice.
    let name = name.strip_prefix("ft:").and_then(|name| name.split(':').next()).unwrap_or(name);
    let after = |family: &str| name.contains(family).then(|| name.split_once(family))?.map(|(_, rest)| rest);
    if let Some(rest) = after("claude") {
        Some(claude(rest, name.contains("anthropic.")))
    } else if let Some(rest) = after("gpt-") {
        gpt(rest).map(|model| Parameters { is_gpt: !rest.starts_with("oss"), ..model })
    } else if let Some(rest) = after("gemini-") {
        Some(gemini(rest))
    } else {
        matches!(name.as_bytes(), [b'o', b'1'..=b'9'] | [b'o', b'1'..=b'9', b'-', ..]).then(|| o_series(name))
    }
}

/// The version with which a text begins, as in `4-5` or `4.5`. A date is no minor version, and Azure's `35` is 3.5.
fn version(text: &str) -> Option<Version> {
    let mut numbers = text.split(|sign: char| !sign.is_ascii_digit());
    let major: u8 = numbers.next()?.parse().ok()?;
    let minor = numbers.next().filter(|minor| minor.len() <= 2).and_then(|minor| minor.parse().ok());
    Some(if major > 29 { (major / 10, major % 10) } else { (major, minor.unwrap_or(0)) })
}

fn has_word(name: &str, word: &str) -> bool {
    name.split(['-', ':', '@']).any(|own| own == word)
}

fn with(features: &[(F, bool)], efforts: &[&str]) -> Parameters {
    let mut parameters = Parameters::default();
    features.iter().for_each(|(feature, has)| parameters.set(*feature, *has));
    parameters.set_efforts(efforts);
    parameters
}

fn claude(name: &str, is_on_bedrock: bool) -> Parameters {
    let version = version(name.trim_start_matches(|sign: char| !sign.is_ascii_digit()));
    // An operator's own name may stand for any version.
    let Some(version) = version.or(has_word(name, "latest").then_some(NEWEST)) else {
        return Parameters { is_claude: true, ..Parameters::default() };
    };
    let is_largest = name.contains("fable") || name.contains("mythos");
    let always_thinks = is_largest || version >= (5, 5) && !name.contains("haiku");
    let has_schema = version >= (4, 5) && !(is_on_bedrock && version >= (4, 7));
    let features = [
        (F::Sampling, version < (4, 7)),
        (F::SamplingWithReasoning, false),
        (F::Reasoning, version >= (3, 7)),
        (F::AdaptiveThinking, version >= (4, 6)),
        (F::ThinkingBudget, version < (4, 7)),
        (F::EditedHistory, version < (5, 1)),
        (F::ForcedCall, !always_thinks || version < (5, 1)),
        (F::ForcedCallWithReasoning, false),
        (F::StrictTools, has_schema),
        (F::Schema, has_schema),
        (F::Prefill, version < (4, 6)),
        (F::CachePoints, version >= (3, 7) || version == (3, 5) && name.contains("haiku")),
        (F::HourCachePoints, version >= (4, 5)),
    ];
    let efforts = match version {
        (4, 6) => &["low", "medium", "high", "max"],
        _ if version < (4, 6) => &EFFORTS[1..4],
        _ => &EFFORTS[1..],
    };
    Parameters {
        is_claude: true,
        reasons_by_default: version >= (5, 0),
        can_skip_reasoning: Some(!always_thinks),
        ..with(&features, efforts)
    }
}

fn gpt(name: &str) -> Option<Parameters> {
    if name.starts_with("oss") {
        return Some(always_reasoning(&[]));
    }
    let version = version(name.strip_prefix("daybreak-blue-").unwrap_or(name));
    let version = version.or(has_word(name, "latest").then_some(NEWEST))?;
    let [is_pro, is_codex, is_chat] = ["pro", "codex", "chat"].map(|word| has_word(name, word));
    if version < (5, 0) || version == (5, 0) && is_chat || name.contains("-search") {
        return Some(with(&[(F::Reasoning, false)], &[]));
    }
    let efforts = match version {
        _ if is_chat => &["medium"],
        (5, 0) if is_pro => &["high"],
        _ if is_pro => &EFFORTS[2..5],
        (5, 0) if !is_codex => &EFFORTS[..4],
        (5, 0 | 1) => &EFFORTS[1..4],
        (5, _) => &EFFORTS[1..5],
        _ => &EFFORTS[1..],
    };
    let can_skip = matches!(version, (5, 1..)) && !(is_pro || is_codex || is_chat);
    Some(Parameters {
        needs_responses: is_pro || is_codex,
        needs_responses_for_tools: version >= (5, 4),
        reasons_by_default: !can_skip || version >= (5, 5),
        can_skip_reasoning: Some(can_skip),
        ..with(&[(F::SamplingWithReasoning, false), (F::Penalties, false), (F::Stops, false)], efforts)
    })
}

fn always_reasoning(features: &[(F, bool)]) -> Parameters {
    Parameters { reasons_by_default: true, can_skip_reasoning: Some(false), ..with(features, &EFFORTS[1..4]) }
}

fn o_series(name: &str) -> Parameters {
    let is_early = name.starts_with("o1-mini") || name.starts_with("o1-preview");
    let features = [
        (F::Sampling, false),
        (F::Stops, name.starts_with("o1") || name.starts_with("o3-mini")),
        (F::SerialCalls, false),
        (F::System, !is_early),
        (F::Reasoning, !is_early),
    ];
    let needs_responses = has_word(name, "pro") || name.contains("-deep-research");
    Parameters { is_gpt: true, needs_responses, ..always_reasoning(&features) }
}

fn gemini(name: &str) -> Parameters {
    let version = version(name).unwrap_or(NEWEST);
    let (is_pro, has_levels) = (has_word(name, "pro"), version >= (3, 0));
    let features = [
        (F::Reasoning, has_levels || version == (2, 5) && !name.contains("image")),
        (F::AdaptiveThinking, has_levels),
        (F::JsonWithTools, has_levels),
        (F::Penalties, version < (3, 5)),
    ];
    let efforts = match version {
        (3, 0) if is_pro => &["low", "high"],
        _ if is_pro || version >= (3, 7) => &EFFORTS[1..4],
        _ => &EFFORTS[..4],
    };
    Parameters {
        reasons_by_default: !name.contains("lite"),
        can_skip_reasoning: Some(!is_pro && !has_levels),
        ..with(&features, efforts)
    }
}
