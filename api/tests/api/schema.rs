//! The JSON Schema for manifests accepts what `apply` accepts, and refuses what it refuses for its structure.

use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, UNIX_EPOCH},
};

use jsonschema::Validator;
use octelium_api::{
    Kind,
    control::PolicyTest,
    descriptor,
    manifest::{self, HTTP_MEMBERS, Limits, is_dollars},
    validate,
};
use prost_reflect::{FieldDescriptor, Kind as Type};
use serde_json::{Value, json};

use crate::{limits, mutants, reference};

/// Parts of the reader's errors that the schema doesn't repeat, because they are about a value's meaning or about YAML itself.
const NOT_REPEATED: [&str; 8] = [
    "is already given at",
    "its callers still log in",
    "in its full spelling",
    "expected base64",
    "to stop the containers",
    "without leading zeros",
    "can't be kept exactly",
    "merge keys",
];

#[derive(Debug, PartialEq)]
enum Verdict {
    Valid,
    /// It has the right structure, and a value that validation refuses.
    WellFormed,
    Malformed(String),
    /// The schema may say either.
    Open,
}

fn verdict(text: &str) -> Verdict {
    let documents = match manifest::parse_all("case", text, &Limits::default()) {
        Ok(documents) => documents,
        Err(errors) => {
            let structural = errors.iter().find(|error| is_structural(error));
            return structural.map_or(Verdict::Open, |error| Verdict::Malformed(error.to_string()));
        }
    };
    let now = UNIX_EPOCH + Duration::from_secs(1_769_860_800);
    let mut is_valid = documents.tests.iter().all(|test| validate::policy_test::check(&test.object).is_empty());
    for object in documents.resources.iter().map(|document| &document.object) {
        if object.kind().is_read_only() {
            return Verdict::Malformed("only the cluster writes this kind".to_owned());
        }
        let unsupported = validate::unsupported(object);
        if let Some(violation) = unsupported.iter().find(|violation| !violation.message.contains("of scheme")) {
            return Verdict::Malformed(violation.to_string());
        }
        // Without `data`, `apply` keeps what is stored.
        is_valid &= unsupported.is_empty() && validate::check(object, now).iter().all(|found| found.path == "data");
    }
    if is_valid { Verdict::Valid } else { Verdict::WellFormed }
}

fn is_structural(error: &manifest::Error) -> bool {
    // Only the modes of HTTP have these aliases, and the schema doesn't look at the mode.
    let is_alias = error.path.rsplit_once('.').is_some_and(|(parent, key)| {
        let parent = parent.trim_end_matches(|sign: char| sign.is_ascii_digit() || "[]".contains(sign));
        matches!(parent, "spec.config" | "spec.dynamicConfig.configs") && HTTP_MEMBERS.contains(&key)
    });
    let is_open = error.path.starts_with("status.") || is_alias && error.message.starts_with("unknown key");
    !is_open && !NOT_REPEATED.iter().any(|part| error.message.contains(part))
}

/// Collects the texts on which the schema and `apply` differ.
struct Comparison {
    schema: Validator,
    accepted: usize,
    refused: usize,
    differences: Vec<String>,
}

impl Comparison {
    fn new() -> Self {
        let schema = jsonschema::validator_for(&reference::schema::schema()).expect("it is a JSON Schema");
        Self { schema, accepted: 0, refused: 0, differences: Vec::new() }
    }

    fn add_text(&mut self, text: &str) {
        // What isn't YAML never gets to a schema.
        let options = serde_saphyr::options! { strict_booleans: true };
        if let Ok(documents) = serde_saphyr::from_multiple_with_options(text, options) {
            self.add(text, &documents, verdict(text));
        }
    }

    fn add(&mut self, text: &str, documents: &[Value], verdict: Verdict) {
        let refused = documents.iter().find(|document| !self.schema.is_valid(document));
        let text: String = text.chars().take(600).collect();
        match (verdict, refused) {
            (Verdict::Valid, None) => self.accepted += 1,
            (Verdict::Malformed(_), Some(_)) => self.refused += 1,
            (Verdict::Valid, Some(document)) => {
                let error = self.schema.validate(document).expect_err("it was refused");
                self.differences.push(format!("only the schema refuses it: {error}\n{text}"));
            }
            (Verdict::Malformed(error), None) => {
                self.differences.push(format!("only apply refuses it: {error}\n{text}"))
            }
            (Verdict::WellFormed | Verdict::Open, _) => {}
        }
    }

    /// The counts show that the comparison didn't pass for lack of cases.
    #[track_caller]
    fn finish(self, accepted_min: usize, refused_min: usize) {
        let Self { accepted, refused, differences, .. } = self;
        println!("both accept {accepted}, and both refuse {refused}");
        assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n\n"));
        assert!(accepted >= accepted_min && refused >= refused_min);
    }
}

#[test]
fn it_agrees_on_the_cases() {
    let mut comparison = Comparison::new();
    comparison.add_text(include_str!("../cases/each-kind.yaml"));
    for file in [include_str!("../cases/manifest-errors.txt"), include_str!("../cases/validate.txt")] {
        for case in file.split("\n=== ").skip(1) {
            let (_, rest) = case.split_once('\n').unwrap();
            comparison.add_text(rest.split_once("---8<---\n").unwrap().0);
        }
    }
    for case in include_str!("../cases/short-form.txt").split("\n\n").skip(1) {
        for members in case.split("\n! ").take(1).flat_map(|forms| forms.split("\n= ")) {
            let members = members.replace('\n', " ");
            comparison.add_text(&format!("{{kind: Service, metadata: {{name: shop}}, spec: {{{members}}}}}"));
        }
    }
    comparison.finish(40, 50);
}

#[test]
fn it_agrees_on_each_spelling() {
    let mut comparison = Comparison::new();
    let cases = include_str!("../cases/spellings.txt").lines().filter_map(|line| line.split_at_checked(2));
    for (sign, text) in cases.filter(|(sign, _)| *sign != "# ") {
        let found = verdict(text);
        let is_expected = if sign == "+ " { found == Verdict::Valid } else { matches!(found, Verdict::Malformed(_)) };
        assert!(is_expected, "{text}: {found:?}");
        comparison.add_text(text);
    }
    comparison.finish(15, 15);
}

#[test]
fn it_accepts_each_field_at_its_limits() {
    let mut comparison = Comparison::new();
    for (kind, mut document) in limits::accepted() {
        document["kind"] = kind.name().into();
        comparison.add(kind.name(), &[document], Verdict::Valid);
    }
    comparison.finish(300, 0);
}

#[test]
fn it_agrees_on_the_mutants() {
    let mut comparison = Comparison::new();
    mutants::texts().for_each(|text| comparison.add_text(&text));
    comparison.finish(200, 500);
}

/// This finds a spelling that the reader has learnt for one field, and the schema hasn't.
#[test]
fn it_agrees_on_each_type_of_value_in_each_field() {
    let values = json!([null, true, false, 1, -1, 1.5, "text", "1", "90s", "64k", [], ["text"], [1], {}, {"typo": 1}]);
    let mut comparison = Comparison::new();
    for (kind, path) in fields() {
        let field = path.last().unwrap();
        let mut values = values.as_array().unwrap().clone();
        if let Some(choices) = field.kind().as_enum() {
            let names = choices.values().flat_map(|value| [json!(value.name()), json!(descriptor::value_name(&value))]);
            values.extend(names.map(|name| if field.is_list() { json!([name]) } else { name }));
        }
        // The reader takes any scalar for dollars, and leaves it to validation.
        values.retain(|value| !(value.is_boolean() && is_dollars(field)));
        for value in values {
            let document = document_with(kind, &path, value);
            let text = document.to_string();
            // A document with one field is seldom valid as a whole.
            let verdict = match verdict(&text) {
                Verdict::WellFormed => Verdict::Valid,
                other => other,
            };
            comparison.add(&text, &[document], verdict);
        }
    }
    comparison.finish(2000, 8000);
}

/// The kind and the shortest path of each field below `spec` and `data`.
fn fields() -> Vec<(&'static str, Vec<FieldDescriptor>)> {
    let kinds = Kind::ALL.iter().filter(|kind| !kind.is_read_only()).map(|kind| (kind.name(), kind.descriptor()));
    let mut open = VecDeque::new();
    for (kind, message) in kinds.chain([(manifest::POLICY_TEST, descriptor::message::<PolicyTest>())]) {
        let tops = ["spec", "data"].into_iter().filter_map(|name| message.get_field_by_name(name));
        open.extend(tops.map(|field| (kind, vec![field])));
    }
    let mut seen = BTreeSet::new();
    let mut fields = Vec::new();
    while let Some((kind, path)) = open.pop_front() {
        let field = path.last().expect("no path is empty");
        let is_served = path.len() == 1 || validate::not_served(field).is_none();
        if let Type::Message(message) = field.kind()
            && message.full_name().starts_with("octelium.")
            && is_served
            && !field.is_map()
            && seen.insert(message.full_name().to_owned())
        {
            open.extend(message.fields().map(|inner| (kind, [path.clone(), vec![inner]].concat())));
        }
        fields.push((kind, path));
    }
    fields
}

fn document_with(kind: &str, path: &[FieldDescriptor], value: Value) -> Value {
    let mut document = json!({"kind": kind, "metadata": {"name": "name"}, "spec": {}});
    let mut place = &mut document;
    for (index, field) in path.iter().enumerate() {
        place = &mut place[field.name()];
        if field.is_list() && index + 1 < path.len() {
            *place = json!([{}]);
            place = &mut place[0];
        }
    }
    *place = value;
    document
}
