//! Servers' dialects, the lenient level and exceptions.

use octelium_openapi::{Document, Mismatch, Survey, Tolerance};

use crate::{read, with_head};

const PATHS: &str = "
  /a:
    parameters:
    - {name: count, in: query, schema: {type: integer}}
    - {name: command, in: query, schema: {type: string, uniqueItems: true}}
    post:
      requestBody:
        content:
          '*/*':
            schema:
              allOf: [{$ref: '#/components/schemas/Issue'}, {required: [title]}]
    patch:
      requestBody:
        content:
          application/json-patch+json: {schema: {type: object}}
          application/merge-patch+json: {schema: {type: object}}
components:
  schemas:
    io.k8s.apimachinery.pkg.api.resource.Quantity: {type: string}
    Issue:
      type: object
      additionalProperties: false
      properties:
        title: {type: string, minLength: 1}
        state: {enum: [open]}
        labels: {type: array, items: {type: object, required: [id], properties: {id: {type: integer, maximum: 9}}}}
        price: {type: string, format: decimal, maxLength: 4}
        port: {type: string, format: int-or-string}
        cpu: {$ref: '#/components/schemas/io.k8s.apimachinery.pkg.api.resource.Quantity'}";

/// A request is its method, target, subtype of `application` or `-`, and body.
fn check(document: &Document, request: &str, tolerance: &Tolerance) -> Result<(), Mismatch> {
    let [method, target, subtype, body] = request.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let operation = &document.operations()[usize::from(method == "PATCH")];
    with_head(target, &[], |head| operation.check_head_with(head, tolerance))?;
    let content_type = (subtype != "-").then(|| format!("application/{subtype}").into_bytes());
    let plan = operation.body_plan_with(content_type.as_deref(), !body.is_empty(), tolerance)?;
    plan.map_or(Ok(()), |plan| operation.check_body_with(plan, body.as_bytes(), tolerance))
}

fn refused_field(document: &Document, request: &str, tolerance: &Tolerance) -> String {
    check(document, request, tolerance).err().map(|mismatch| mismatch.field).unwrap_or_default()
}

#[test]
fn dialects_always_pass_and_blank_values_if_lenient() {
    let document = read(PATHS);
    for (request, strict, lenient) in [
        (r#"POST /a - {"title":"a","port":80,"cpu":0.5}"#, "", ""),
        (r#"POST /a - {"title":"a","port":1.5}"#, "body.port", "body.port"),
        (r#"PATCH /a json-patch+json [{"op":"remove","path":"/a"}]"#, "", ""),
        (r#"PATCH /a json-patch+json [{"op":"drop","path":"/a"}]"#, "body[0].op", "body[0].op"),
        ("PATCH /a merge-patch+json []", "body", "body"),
        (r#"POST /a json {"title":"a","labels":null,"state":""}"#, "body.labels", ""),
        (r#"POST /a json {"title":"a","labels":null,"state":"x"}"#, "body.labels", "body.state"),
        (r#"POST /a json {"title":null}"#, "body.title", "body.title"),
        (r#"POST /a json {"title":""}"#, "body.title", "body.title"),
        (r#"POST /a json {"title":"a","other":null}"#, "body.other", "body.other"),
        (r#"POST /a json {"title":"a","labels":[null]}"#, "body.labels[0]", "body.labels[0]"),
        (r#"POST /a json {"title":"a","labels":"unread"}"#, "body.labels", "body.labels"),
        (r#"POST /a json {"title":"a","price":12.5,"state":null}"#, "body.price", ""),
        (r#"POST /a json {"title":"a","price":12.345}"#, "body.price", "body.price"),
        ("POST /a json null", "body", ""),
        ("POST /a x-www-form-urlencoded title=a&state=", "body.state", ""),
        ("POST /a?count= - ", "query.count", ""),
        ("POST /a?count=&count=x - ", "query.count", "query.count"),
        ("POST /a?command=ls&command=-l - ", "query.command", ""),
    ] {
        let at = |is_lenient| refused_field(&document, request, &Tolerance { is_lenient, exceptions: Vec::new() });
        assert_eq!([at(false), at(true)], [strict, lenient], "{request}");
    }
}

#[test]
fn an_exception_covers_its_field_and_no_other() {
    let document = read(PATHS);
    for (exception, request, expected) in [
        ("body.title", "POST /a json {}", ""),
        ("body.title", r#"POST /a json {"title":5,"state":5}"#, "body.state"),
        ("body.title", r#"POST /a json {"title":5,"title":5}"#, "body.title"),
        ("body.title", "POST /a x-www-form-urlencoded title=a&title=b", ""),
        ("body.tit", "POST /a json {}", "body.title"),
        ("body.labels[].id", r#"POST /a json {"title":"a","labels":[{},{"id":10},5]}"#, "body.labels[2]"),
        ("body.*[0]", r#"POST /a json {"title":"a","labels":[5,5]}"#, "body.labels[1]"),
        ("body.a.b/c", r#"POST /a json {"title":"a","a.b/c":1}"#, ""),
        ("body", "POST /a json {", ""),
        ("body", "POST /a?count=x - ", "query.count"),
        ("query.*", "POST /a?count=x&count=y - ", ""),
        ("header.content-type", "PATCH /a xml {}", ""),
        ("header.content-type", "PATCH /a xml 5", "body"),
    ] {
        let tolerance = Tolerance { is_lenient: false, exceptions: vec![exception.to_owned()] };
        assert_eq!(refused_field(&document, request, &tolerance), expected, "{exception}: {request}");
    }
}

#[test]
fn a_survey_lists_the_exceptions_with_which_a_request_passes() {
    let document = read(PATHS);
    for (request, expected) in [
        (r#"POST /a?count=x json {"state":"","labels":[{"id":10},{}]}"#, "query.count body.labels[].id body.title"),
        (r#"POST /a json {"title":"a","title":"b"}"#, ""),
        (r#"POST /a json {"title":"a","*":1}"#, ""),
    ] {
        let mut survey = Survey::new(&Tolerance { is_lenient: true, exceptions: Vec::new() });
        let passed = survey.run(request.len(), |tolerance| check(&document, request, tolerance));
        let fields: Vec<_> = survey.mismatches.iter().map(|mismatch| &*mismatch.field).collect();
        assert_eq!(
            (&*fields.join(" "), passed.is_none(), survey.first.is_some()),
            (expected, expected.is_empty(), true)
        );
    }
}
