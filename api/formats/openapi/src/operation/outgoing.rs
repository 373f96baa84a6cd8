//! Makes a request from values, and makes sure that it is the one that was meant.

use http::{HeaderName, HeaderValue, Method, header};
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use serde_json::value::RawValue;

use super::{
    Head, Kind, Operation, Parameter, Place,
    encode::{ESCAPED, Pairs, in_body, in_header, in_path},
    fields::{decode, split_key},
    upload,
};
use crate::{Document, Mismatch, MismatchKind, mismatch::Flaw};

/// In the text of a template, which the server may compare as it is.
const ESCAPED_IN_TEXT: &AsciiSet = &ESCAPED
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');
const TARGET_BYTES_MAX: usize = 32 << 10;

/// A request to an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The operation's.
    pub method: Method,
    /// The escaped path without the base path, and the query.
    pub target: String,
    /// With `Content-Type` and `Accept`.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Empty if there is none.
    pub body: Vec<u8>,
}

/// What a request is made of.
#[derive(Default)]
pub(crate) struct Input<'a> {
    pub parameters: Vec<(&'a Parameter, &'a RawValue)>,
    pub body: Option<&'a RawValue>,
    /// The index of the body's media type.
    pub media: usize,
}

impl Operation {
    fn path(&self, input: &Input<'_>) -> Result<String, Mismatch> {
        let (mut path, mut sharing) = (String::new(), Vec::new());
        for (index, segment) in self.template.segments.iter().enumerate() {
            path.push('/');
            path.extend(utf8_percent_encode(&segment.texts[0], ESCAPED_IN_TEXT));
            for (name, text) in segment.names.iter().zip(&segment.texts[1..]) {
                let given =
                    input.parameters.iter().find(|(given, _)| given.place == Place::Path && given.name == *name);
                let flawed = |flaw: Flaw| flaw.within(name).of("path", MismatchKind::Parameter);
                let (parameter, value) = given.ok_or_else(|| flawed(Flaw::new("is required")))?;
                let value = in_path(parameter, value, self.template.multi == Some(index)).map_err(flawed)?;
                path.push_str(&value);
                path.extend(utf8_percent_encode(text, ESCAPED_IN_TEXT));
                sharing.extend((segment.names.len() > 1).then_some((parameter, value)));
            }
        }
        // With several in a segment, one could hold the text that ends another.
        for (parameter, value) in sharing {
            let captures = self.template.captures(&path);
            let found = captures.iter().find(|(name, _)| *name == parameter.name);
            if !found.is_some_and(|(_, found)| percent_decode_str(&value).eq(found.iter().copied())) {
                return Err(parameter.mismatch(Flaw::new("would be read as another value at this path")));
            }
        }
        Ok(if path.is_empty() || self.template.has_final_slash { path + "/" } else { path })
    }

    /// Whether a request made here fits.
    fn check(&self, request: &Outgoing, head: &Head<'_>) -> Result<(), Mismatch> {
        self.check_head(head)?;
        let headers = head.headers;
        let plan = self.body_plan(headers("content-type").first().copied(), !request.body.is_empty())?;
        plan.map_or(Ok(()), |plan| self.check_body(plan, &request.body))
    }
}

impl Document {
    /// A request that may not fit.
    pub(crate) fn encode(&self, operation: &Operation, input: &Input<'_>) -> Result<Outgoing, Mismatch> {
        let (mut query, mut cookies, mut headers) = (Pairs::default(), Pairs::default(), Vec::new());
        for (parameter, value) in &input.parameters {
            let (style, before) = ((parameter.style, parameter.is_exploded), query.list.len());
            match parameter.place {
                Place::Path => Ok(()),
                Place::Query => query.add(&parameter.name, value, style, true),
                Place::Cookie => cookies.add(&parameter.name, value, style, true),
                Place::Header => in_header(parameter, value).map(|header| headers.push(header)),
            }
            .map_err(|flaw| parameter.mismatch(flaw))?;
            // The members of an exploded object become names in the query.
            for (name, _) in query.list[before..].iter().filter(|(name, _)| *name != parameter.name) {
                let key = split_key(name).0;
                if name.is_empty()
                    || self.is_reserved_in_query(key)
                    || operation.declares(name)
                    || key != parameter.name && operation.declares(key)
                {
                    return Err(parameter.mismatch(Flaw::new("is a name that this parameter can't set").within(name)));
                }
            }
        }
        for (name, value) in operation.fixed_query() {
            query.list.retain(|(other, _)| *other != name || value.is_empty());
            if !query.list.iter().any(|(other, _)| *other == name) {
                let value = utf8_percent_encode(&decode(value).unwrap_or_default(), ESCAPED).to_string();
                query.list.push((name.into_owned(), value));
            }
        }
        let mut target = operation.path(input)?;
        if !query.list.is_empty() {
            target.extend(["?", &query.joined("&")]);
        }
        let mut push = |name, text: &str| headers.extend(HeaderValue::try_from(text).ok().map(|value| (name, value)));
        if !cookies.list.is_empty() {
            push(header::COOKIE, &cookies.joined("; "));
        }
        let mut body = Vec::new();
        if let (Some(declared), Some(value)) = (&operation.body, input.body) {
            let media = &declared.media[input.media];
            let (media_type, bytes) = match media.kind {
                Kind::Multipart => upload::write(&operation.graph, media, value),
                _ => in_body(media, value).map(|bytes| (media.sent().into_owned(), bytes)),
            }
            .map_err(Flaw::of_body)?;
            push(header::CONTENT_TYPE, &media_type);
            body = bytes;
        }
        headers.extend(operation.accept.clone().map(|accept| (header::ACCEPT, accept)));
        Ok(Outgoing { method: operation.method.clone(), target, headers, body })
    }

    /// A request that every router takes for the operation at `index`, and that fits it.
    pub(crate) fn request(&self, index: usize, input: &Input<'_>) -> Result<Outgoing, Mismatch> {
        let operation = &self.operations()[index];
        let request = self.encode(operation, input)?;
        let (path, query) =
            request.target.split_once('?').map_or((&*request.target, None), |(path, query)| (path, Some(query)));
        if request.target.len() > TARGET_BYTES_MAX {
            let part = if path.len() > TARGET_BYTES_MAX / 2 { "path" } else { "query" };
            return Err(Flaw::new("is too long").of(part, MismatchKind::Parameter));
        }
        let headers = |name: &str| {
            request
                .headers
                .iter()
                .filter(|(other, _)| other == name)
                .map(|(_, value)| value.as_bytes())
                .collect::<Vec<_>>()
        };
        let (method, head) = (&request.method, Head { path, query, headers: &headers });
        operation.check(&request, &head)?;
        if self.find(method, path).ok().and_then(|found| self.choose(found, &head)) != Some(index)
            || self.rivals(method, path, Some(index))
            || self.candidates(method, &head, Some(index)).iter().any(|other| other.operation != index)
        {
            let flaw = Flaw::new("leads to another operation");
            let names: Vec<_> = operation.template.names().collect();
            return Err(
                if let [name] = names[..] { flaw.within(name) } else { flaw }.of("path", MismatchKind::Parameter)
            );
        }
        Ok(request)
    }
}
