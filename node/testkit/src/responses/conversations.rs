//! OpenAI's `/v1/conversations`.

use serde_json::{Value, json};

use super::{Account, Error};

pub(super) struct Conversation {
    object: Value,
    pub items: Vec<Value>,
}

fn not_found(id: &str) -> Error {
    (404, "not_found", format!("'{id}' not found."))
}

fn list(items: &[Value], has_more: bool) -> Value {
    let [first, last] = [items.first(), items.last()].map(|item| item.map(|item| &item["id"]));
    json!({ "object": "list", "data": items, "first_id": first, "last_id": last, "has_more": has_more })
}

/// The conversation that a request of Responses names.
pub(super) fn id_in(request: &Value) -> Option<&str> {
    request["conversation"].as_str().or(request["conversation"]["id"].as_str())
}

impl Account {
    pub(super) fn conversation(&mut self, id: &str) -> Result<&mut Conversation, Error> {
        self.conversations.get_mut(id).ok_or_else(|| not_found(id))
    }

    /// Returns the items, each with an ID.
    pub(super) fn add_items(&mut self, id: &str, items: &Value) -> Result<Vec<Value>, Error> {
        let mut items = match items {
            Value::String(text) => {
                vec![json!({ "type": "message", "role": "user", "content": [{ "type": "input_text", "text": text }] })]
            }
            _ => items.as_array().cloned().unwrap_or_default(),
        };
        for item in items.iter_mut().filter(|item| item["id"].is_null()) {
            item["id"] = self.keep("msg_", "").into();
        }
        self.conversation(id)?.items.extend(items.clone());
        Ok(items)
    }

    pub(super) fn converse(&mut self, method: &str, path: &str, query: &str, request: &Value) -> Result<Value, Error> {
        let segments: Vec<_> = path.split('/').skip(3).collect();
        let Some((&id, rest)) = segments.split_first() else {
            let id = self.keep("conv_", "");
            let object =
                json!({ "id": id, "object": "conversation", "created_at": 1, "metadata": request["metadata"] });
            self.conversations.insert(id.clone(), Conversation { object: object.clone(), items: Vec::new() });
            return self.add_items(&id, &request["items"]).map(|_| object);
        };
        let Conversation { object, items } = self.conversation(id)?;
        let find =
            |items: &[Value], id: &str| items.iter().position(|item| item["id"] == id).ok_or_else(|| not_found(id));
        match (method, rest) {
            ("POST", []) => object["metadata"] = request["metadata"].clone(),
            ("DELETE", []) => {
                self.conversations.remove(id);
                return Ok(json!({ "id": id, "object": "conversation.deleted", "deleted": true }));
            }
            ("POST", ["items"]) => return Ok(list(&self.add_items(id, &request["items"])?, false)),
            ("GET", ["items"]) => {
                let mut items = items.clone();
                if !query.contains("order=asc") {
                    items.reverse();
                }
                let after = query.split('&').find_map(|pair| pair.strip_prefix("after="));
                let rest = &items[after.map(|id| find(&items, id)).transpose()?.map_or(0, |at| at + 1)..];
                return Ok(list(&rest[..rest.len().min(2)], rest.len() > 2));
            }
            ("GET", ["items", item]) => return Ok(items[find(items, item)?].clone()),
            ("DELETE", ["items", item]) => _ = items.remove(find(items, item)?),
            _ => {}
        }
        Ok(object.clone())
    }
}
