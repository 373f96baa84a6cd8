//! Compares the parameters of the caller's request with those that a provider got. Only names and numbers are told.

use octelium_llm::json::Json;

/// Objects that only group parameters.
const GROUPS: [&[u8]; 3] = [b"generationConfig", b"inferenceConfig", b"additionalModelRequestFields"];
const MEMBERS_MAX: usize = 64;
const EDITS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 48;
const NUMBER_BYTES_MAX: usize = 20;

/// A difference between two requests.
pub(super) struct Edit {
    /// As the caller has named it, if it has.
    pub member: String,
    /// A name of `CallEdit.Action`.
    pub action: &'static str,
    pub detail: String,
}

struct Parameter<'a> {
    path: String,
    /// The same for all of its spellings.
    meaning: String,
    value: Json<'a>,
}

impl Parameter<'_> {
    /// Its value, if that is a number.
    fn digits(&self) -> Option<&str> {
        self.value.number().and(str::from_utf8(self.value.raw()).ok()).filter(|text| text.len() <= NUMBER_BYTES_MAX)
    }
}

/// Two formats agree only on their numbers, so nothing else is compared if the request `is_translated`.
pub(super) fn between(asked: &[u8], sent: &[u8], is_translated: bool) -> Vec<Edit> {
    let [asked, sent] = [asked, sent].map(|body| parameters(Json::new(body), is_translated));
    let mut edits = Vec::new();
    let mut add = |of: &Parameter<'_>, action, detail| edits.push(Edit { member: of.path.clone(), action, detail });
    for own in &asked {
        let same = sent.iter().find(|other| other.path == own.path);
        let Some(other) = same.or_else(|| sent.iter().find(|other| other.meaning == own.meaning)) else {
            add(own, "DROPPED", String::new());
            continue;
        };
        if other.path != own.path {
            add(own, "RENAMED", format!("to {}", other.path));
        }
        if let Some((from, to)) = own.digits().zip(other.digits())
            && own.value.number() != other.value.number()
        {
            add(own, "CLAMPED", format!("from {from} to {to}"));
        }
    }
    for other in sent.iter().filter(|other| asked.iter().all(|own| own.meaning != other.meaning)) {
        add(other, "DEFAULTED", other.digits().map(|digits| format!("to {digits}")).unwrap_or_default());
    }
    edits.truncate(EDITS_MAX);
    edits
}

fn parameters(body: Json<'_>, only_numbers: bool) -> Vec<Parameter<'_>> {
    let mut all = Vec::new();
    for member in body.members().take(MEMBERS_MAX) {
        if GROUPS.contains(&&*member.key) {
            let group = format!("{}.", String::from_utf8_lossy(&member.key));
            let inner = member.value.members().take(MEMBERS_MAX);
            all.extend(inner.filter_map(|inner| parameter(&group, &inner.key, inner.value)));
        } else {
            all.extend(parameter("", &member.key, member.value));
        }
    }
    all.retain(|one| one.value.is_set() && (!only_numbers || one.value.number().is_some()));
    all
}

/// `None` if the key is no plain name.
fn parameter<'a>(group: &str, key: &[u8], value: Json<'a>) -> Option<Parameter<'a>> {
    let is_name = key.len() <= NAME_BYTES_MAX && key.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    let name = str::from_utf8(key).ok().filter(|_| is_name)?;
    let plain = name.replace('_', "").to_ascii_lowercase();
    let meaning = match plain.as_str() {
        "maxcompletiontokens" | "maxoutputtokens" => "maxtokens",
        "candidatecount" => "n",
        "outputdimensionality" => "dimensions",
        "safetyidentifier" => "user",
        other => other,
    };
    Some(Parameter { path: [group, name].concat(), meaning: meaning.to_owned(), value })
}
