//! A form for a model as `bodyMap`: its fields as strings, without its files.

use std::collections::BTreeMap;

use octelium_llm::form;
use octelium_policy::Value;

/// The fields by their names. Those named `NAME[]` are a list under `NAME`.
///
/// # Errors
/// A sentence, if the form is broken, or has another field twice: policy and provider could read different ones.
pub fn object(bytes: &[u8]) -> Result<Value, String> {
    let mut fields: BTreeMap<&str, (bool, Vec<Value>)> = BTreeMap::new();
    for part in form::parts(bytes).map_err(|error| error.to_string())?.into_iter().filter(|part| !part.is_file) {
        let (name, is_item) = part.name.strip_suffix("[]").map_or((part.name, false), |name| (name, true));
        let (is_list, values) = fields.entry(name).or_insert((is_item, Vec::new()));
        if !(values.is_empty() || *is_list && is_item) {
            return Err(format!("the form has the field `{name:.64}` twice"));
        }
        let text = str::from_utf8(part.value).map_err(|_| format!("the form's field `{name:.64}` isn't UTF-8"))?;
        values.push(Value::string(text));
    }
    let value =
        |(is_list, mut values): (bool, Vec<Value>)| if is_list { Value::list(values) } else { values.remove(0) };
    Ok(Value::map(fields.into_iter().map(|(name, field)| (name.to_owned(), value(field)))))
}

/// Estimates the memory that [`object`] needs, rather too high.
pub fn object_bytes(bytes: &[u8]) -> usize {
    let fields = form::parts(bytes).into_iter().flatten().filter(|part| !part.is_file);
    fields.map(|part| part.name.len() + part.value.len() + 256).sum()
}
