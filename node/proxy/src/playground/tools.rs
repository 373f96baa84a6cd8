//! Lists and calls the tools of an MCP Service, as a client of the newest version that the Service serves.

use http::{HeaderName, header};
use octelium_http::{Body, Headers, Response};
use octelium_mcp::{Item, Json, Listing, Version, headers, meta, sse::Decoder};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Ending, Problem, Visitor, report};

/// What can't stand in a path as it is.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'%').add(b'?');

/// The text of a tool's result. Of images and other data, it names only the type.
fn text_of(result: &Value) -> String {
    let show = |block: &Value| match [&block["text"], &block["resource"]["text"], &block["uri"]].map(Value::as_str) {
        [Some(text), ..] | [_, Some(text), _] | [.., Some(text)] => text.to_owned(),
        _ => format!("[{}, not shown]", block["type"].as_str().unwrap_or("content")),
    };
    let blocks: Vec<_> = result["content"].as_array().into_iter().flatten().map(show).collect();
    match result.get("structuredContent") {
        Some(content) if blocks.is_empty() => content.to_string(),
        _ => blocks.join("\n\n"),
    }
}

impl Visitor<'_> {
    /// The definitions in the Service's own list. Its first page has up to 10,000.
    ///
    /// # Errors
    /// If the Service refuses the request.
    pub async fn tools(&self) -> Result<Vec<Value>, Problem> {
        let (mut result, _) = self.request("tools/list", json!({}), Headers::new()).await?;
        Ok(result.get_mut("tools").and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default())
    }

    /// The response for the browser. `schema` tells which arguments are repeated in headers, and the Service checks those.
    pub async fn call_tool(self, name: &str, arguments: &Value, schema: &Value) -> Response {
        let mut own = Headers::new();
        own.try_append(&HeaderName::from_static(headers::NAME), headers::encode(name).as_bytes());
        let (definition, written) = (json!({ "name": name, "inputSchema": schema }).to_string(), arguments.to_string());
        let item = Item::read(Listing::Tools, Json::new(definition.as_bytes()), None);
        for (header, text) in item.iter().flat_map(|item| item.mirrored(Json::new(written.as_bytes()))) {
            if let (Ok(header), Some(text)) = (HeaderName::try_from(header), text) {
                own.try_append(&header, headers::encode(&text).as_bytes());
            }
        }
        let (result, ending) =
            match self.request("tools/call", json!({ "name": name, "arguments": arguments }), own).await {
                Ok(answered) => answered,
                Err(problem) => return problem.into_response(),
            };
        let text = text_of(&result);
        let (text, problem) = match () {
            () if ending.failure().is_some() => ("", Some(text.as_str())),
            () if result["resultType"] == "input_required" => {
                ("", Some("The tool asks a question, which the playground can't answer."))
            }
            () => (text.as_str(), (result["isError"] == true).then_some("The tool reports an error.")),
        };
        let lines = report::text(text) + &report::end(&ending, problem.map(|message| ending.problem(message)));
        report::response(Body::full(lines))
    }

    /// The result of a request. A legacy one gets a session of its own.
    async fn request(&self, method: &str, mut params: Value, mut own: Headers) -> Result<(Value, Ending), Problem> {
        let version = self.route.mcp.as_ref().and_then(|service| service.versions.first().copied());
        let (version, client) =
            (version.unwrap_or(Version::MODERN), json!({ "name": "octelium-playground", "version": "1" }));
        let mut common = Headers::new();
        common.append_own(&header::ACCEPT, "application/json, text/event-stream");
        common.append_own(&HeaderName::from_static(headers::VERSION), version.name());
        if version.is_modern() {
            params["_meta"] =
                json!({ (meta::VERSION): version.name(), (meta::CAPABILITIES): {}, (meta::CLIENT): client });
            own.try_append(&HeaderName::from_static(headers::METHOD), method.as_bytes());
        } else {
            let hello = json!({ "protocolVersion": version.name(), "capabilities": {}, "clientInfo": client });
            let (response, ending) =
                self.post(&common, json!({ "id": 0, "method": "initialize", "params": hello })).await;
            common.copy(headers::SESSION, &response.headers);
            self.result(response, &ending).await?;
            self.post(&common, json!({ "method": "notifications/initialized" })).await;
        }
        own.extend(&common);
        let (response, ending) = self.post(&own, json!({ "id": 1, "method": method, "params": params })).await;
        let result = self.result(response, &ending).await;
        if !version.is_modern() {
            self.send(http::Method::DELETE, &self.endpoint(), &common, None).await;
        }
        Ok((result?, ending))
    }

    fn endpoint(&self) -> String {
        let path = self.route.mcp.as_ref().and_then(|service| service.endpoint.as_deref());
        utf8_percent_encode(path.unwrap_or("/mcp"), ESCAPED).to_string()
    }

    async fn post(&self, own: &Headers, mut message: Value) -> (Response, Ending) {
        message["jsonrpc"] = "2.0".into();
        self.send(http::Method::POST, &self.endpoint(), own, Some(&message)).await
    }

    async fn result(&self, response: Response, ending: &Ending) -> Result<Value, Problem> {
        let mut message = if response.headers.is_live() {
            let mut events = Decoder::default();
            events.push(&self.collect(response.body, ending).await?);
            // Notifications come before the response.
            let last = std::iter::from_fn(|| events.event()).filter(|event| !event.data.is_empty()).last();
            self.parse(&last.unwrap_or_default().data).await?
        } else {
            self.read(response, ending).await?
        };
        match message.get_mut("result").map(Value::take) {
            Some(result) => Ok(result),
            None => Err(ending.problem(report::error_in(&message).unwrap_or(report::BROKEN_OFF))),
        }
    }
}
