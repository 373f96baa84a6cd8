//! The named entries of a Service's `require`, and the marks that all of its requests set.

use octelium_api::Kind;
use serde_json::{Value, json};

use crate::{Draft, Error, Field, Noun, Part, Type, field, json, selector};

const LIST: &str = "spec.require";

/// What the selected requests must meet.
pub static REQUIREMENT: Noun = Noun {
    part: Some(Part {
        list: |_| LIST.to_owned(),
        name: |item| json::text(&item["name"]).to_owned(),
        removed: |_, _| Ok(()),
    }),
    one_of: &["approval", "approver", "mark", "read-only"],
    start: selector::start,
    ..Noun::new("requirement", "requirement", Kind::Service, &[&DUTIES, &selector::OF_REQUIREMENT, &CONDITIONS])
};

const DUTIES: [Field; 4] = [
    Field::flag("approval", "Approval", "A person must approve each request. Default: the caller's own person")
        .at("approval")
        .reads(|draft, field| Some(Vec::from_iter(draft.at(field.path).is_object().then(|| "true".to_owned()))))
        .writes(write_approval),
    Field::new("approver", "Group that approves", "GROUP", "Somebody in this Group must approve each request")
        .of(Type::Name(Kind::Group))
        .at("approval.group"),
    Field::new("mark", "Mark", "MARK", "Give the caller this mark, such as `private`").at("mark"),
    Field::flag("read-only", "Read-only", "Deny the requests that may change something")
        .at("readOnly")
        .excludes(&["approval", "approver", "mark", "writes"]),
];

const CONDITIONS: [Field; 2] = [
    Field::flag("writes", "Only for writes", "Only for requests that may change something").at("writes"),
    Field::new("marked", "Only for marked callers", "MARK", "Only for callers who have all of these marks")
        .at("marked")
        .list(),
];

/// A field of the Service.
pub const MARKS: Field = Field::new("mark", "Marks", "MARK", "Give every caller this mark, such as `private`")
    .at("].mark")
    .list()
    .rare()
    .reads(|draft, _| Some(draft.items(LIST).iter().filter_map(mark_of_all).collect()))
    .writes(write_marks);

/// A field of a provider.
pub const NOT_AFTER: Field =
    Field::new("not-after", "Closed to marks", "MARK", "It gets nothing from a caller who has one of these marks")
        .at("notAfter")
        .list()
        .rare()
        .writes(write_not_after);

fn write_approval(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.is_empty() || draft.at(field.path).is_null() {
        draft.put(field.path, if values.is_empty() { Value::Null } else { json!({}) });
    }
    Ok(())
}

/// The mark of a requirement that has nothing else.
fn mark_of_all(item: &Value) -> Option<String> {
    item["mark"].as_str().filter(|_| json::has_only(item, &["mark"])).map(str::to_owned)
}

fn write_marks(draft: &mut Draft, _: &Field, marks: &[String]) -> Result<(), Error> {
    draft.put(LIST, json::with_names(draft.at(LIST), marks, &mark_of_all, &|mark| json!({ "mark": mark })));
    Ok(())
}

fn write_not_after(draft: &mut Draft, field: &Field, marks: &[String]) -> Result<(), Error> {
    if let Some(mark) = json::texts(draft.at(field.path)).iter().find(|mark| !marks.contains(mark)) {
        draft.warn(field.name, format!("callers who are marked `{mark}` now reach the provider `{}`", draft.name));
    }
    field::write(draft, field, marks)
}
