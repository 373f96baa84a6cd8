//! Checks requests as a gateway does.

use octelium_openapi::{Document, Head, Outgoing};

pub fn with_head<T>(target: &str, headers: &[(&str, &[u8])], look: impl FnOnce(&Head<'_>) -> T) -> T {
    let (path, query) = target.split_once('?').map_or((target, None), |(path, query)| (path, Some(query)));
    let headers = |name: &str| headers.iter().filter(|header| header.0 == name).map(|header| header.1).collect();
    look(&Head { path, query, headers: &headers })
}

/// What a gateway does with a request. Returns the index of its operation.
pub fn admit(document: &Document, request: &Outgoing) -> Result<usize, String> {
    let headers: Vec<_> = request.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    request.target.parse::<http::uri::PathAndQuery>().map_err(|error| error.to_string())?;
    with_head(&request.target, &headers, |head| {
        let index = document.find(&request.method, head.path).map_err(|miss| format!("{miss:?}"))?;
        let index = document.choose(index, head).ok_or("no variant")?;
        assert!(!document.rivals(&request.method, head.path, Some(index)), "{request:?}");
        let operation = &document.operations()[index];
        let content_type = (head.headers)("content-type").first().copied();
        let checked =
            operation.check_head(head).and_then(|()| operation.body_plan(content_type, !request.body.is_empty()));
        let checked = checked.and_then(|plan| plan.map_or(Ok(()), |plan| operation.check_body(plan, &request.body)));
        checked.map(|()| index).map_err(|mismatch| mismatch.to_string())
    })
}
