//! The attributes of a person: how operations change them, and how they are shown. All others are accepted and not kept.

use octelium_api::core::user::status::{Provision, provision::Email};
use serde_json::{Value, json};

use super::{
    Fault,
    filter::{member, passes},
    patch::{Operation, Verb, boolean, text},
};

pub const EMAILS_MAX: usize = 16;
/// They run while other changes wait.
const OPERATIONS_MAX: usize = 1000;

/// # Errors
/// If an operation doesn't fit its attribute, or the person would have no `userName`.
pub fn apply(mut person: Provision, operations: &[Operation]) -> Result<Provision, Fault> {
    if operations.len() > OPERATIONS_MAX {
        return Err(Fault::invalid(format!("one call can change at most {OPERATIONS_MAX} attributes")));
    }
    for operation in operations {
        let value = operation.result();
        match operation.path.attribute.as_str() {
            "username" => person.user_name = operation.required("userName")?,
            "externalid" => person.external_id = text(value, "externalId")?,
            "displayname" => person.display_name = text(value, "displayName")?,
            "name" => change_name(&mut person, operation)?,
            "emails" => change_emails(&mut person.emails, operation)?,
            "active" => {
                let active = boolean(value, "active")?;
                person.has_active = active.is_some();
                // Only `true` lets a deactivated person back in.
                person.is_deactivated = active.map_or(person.is_deactivated, |is| !is);
            }
            _ => {}
        }
    }
    if person.user_name.is_empty() {
        return Err(Fault::invalid("`userName` is required"));
    }
    Ok(person)
}

fn change_name(person: &mut Provision, operation: &Operation) -> Result<(), Fault> {
    let Provision { formatted_name, given_name, family_name, .. } = person;
    for (name, part) in [("formatted", formatted_name), ("givenName", given_name), ("familyName", family_name)] {
        if let Some(value) = part_of(operation.result(), &operation.path.sub, name)? {
            *part = text(value, name)?;
        }
    }
    Ok(())
}

/// The new value of the part `name` of a complex attribute, if `value` at `sub` has one.
fn part_of<'v>(value: &'v Value, sub: &str, name: &str) -> Result<Option<&'v Value>, Fault> {
    match value {
        _ if !sub.is_empty() => Ok(sub.eq_ignore_ascii_case(name).then_some(value)),
        Value::Null => Ok(Some(value)),
        Value::Object(_) => Ok(member(value, name)),
        _ => Err(Fault::invalid(format!("expected an object with members like `{name}`"))),
    }
}

fn change_email(email: &mut Email, value: &Value, sub: &str) -> Result<(), Fault> {
    for (name, part) in [("value", &mut email.value), ("type", &mut email.r#type)] {
        if let Some(value) = part_of(value, sub, name)? {
            *part = text(value, name)?;
        }
    }
    if let Some(value) = part_of(value, sub, "primary")? {
        email.primary = boolean(value, "primary")?;
    }
    Ok(())
}

fn change_emails(emails: &mut Vec<Email>, operation: &Operation) -> Result<(), Fault> {
    let too_many = || Fault::invalid(format!("a person can have at most {EMAILS_MAX} `emails`"));
    let Operation { verb, path, .. } = operation;
    let was_primary = emails.iter().find(|email| email.primary()).cloned();
    if path.tests.is_empty() && path.sub.is_empty() {
        if operation.values().len() > EMAILS_MAX {
            return Err(too_many());
        }
        if *verb == Verb::Replace || operation.value.is_null() {
            emails.clear();
        }
        for value in operation.values() {
            let mut given = Email::default();
            change_email(&mut given, value, "")?;
            emails.retain(|email| email.value != given.value || *verb != Verb::Remove && email.r#type != given.r#type);
            emails.extend((*verb != Verb::Remove).then_some(given));
        }
    } else {
        let is_meant = |email: &Email| passes(&show_email(email), &path.tests, false);
        let mut meant: Vec<usize> = (0..emails.len()).filter(|index| is_meant(&emails[*index])).collect();
        // Entra sets `emails[type eq "work"].value` whether or not there is such an address.
        if meant.is_empty() && *verb != Verb::Remove {
            let mut new = Email::default();
            path.tests.iter().try_for_each(|test| change_email(&mut new, &json!(test.value), &test.sub))?;
            meant.push(emails.len());
            emails.push(new);
        }
        meant.into_iter().try_for_each(|index| change_email(&mut emails[index], operation.result(), &path.sub))?;
    }
    emails.retain(|email| !email.value.is_empty());
    // A new primary address takes the place of the old one.
    let primaries = || emails.iter().enumerate().filter(|(_, email)| email.primary());
    let kept = primaries().find(|(_, email)| Some(*email) != was_primary.as_ref()).or(primaries().next());
    let kept = kept.map(|(index, _)| index);
    for (index, email) in emails.iter_mut().enumerate().filter(|(_, email)| email.primary()) {
        email.primary = Some(Some(index) == kept);
    }
    if emails.len() > EMAILS_MAX { Err(too_many()) } else { Ok(()) }
}

/// The attributes that have a value.
pub fn show(person: &Provision) -> Value {
    let name =
        json!({ "formatted": person.formatted_name, "givenName": person.given_name, "familyName": person.family_name });
    assigned(json!({
        "userName": person.user_name,
        "externalId": person.external_id,
        "displayName": person.display_name,
        "name": assigned(name),
        "emails": person.emails.iter().map(show_email).collect::<Vec<_>>(),
        "active": person.has_active.then_some(!person.is_deactivated),
    }))
}

fn show_email(email: &Email) -> Value {
    assigned(json!({ "value": email.value, "type": email.r#type, "primary": email.primary }))
}

/// Leaves out the members that are null or empty.
pub(super) fn assigned(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| match value {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(all) => !all.is_empty(),
            Value::Object(all) => !all.is_empty(),
            _ => true,
        });
    }
    object
}
