//! The fields of `multipart/form-data`.

use octelium_openapi::{Document, Multipart, Tolerance};

use crate::{Random, read, verdict};

const PATHS: &str = "
  /a:
    post:
      requestBody:
        content:
          multipart/form-data:
            schema:
              type: object
              required: [cents]
              properties:
                cents: {type: integer, maximum: 100}
                note: {type: string}
                tags: {type: array, items: {enum: [a, b]}}
                meta: {type: object, required: [id]}
                scans: {type: array, maxItems: 2, items: {type: string, format: binary}}
                photo: {type: string, format: uri}
                part: {$ref: '#/components/schemas/FormDataBodyPart'}
components:
  schemas: {FormDataBodyPart: {type: object, required: [entity]}}";
const FORM: &str = "multipart/form-data; boundary=\"edge\"";
const CENTS: (&str, &str) = ("\"cents\"", "5");

/// Each part is what follows `name=` in its head, and its content.
fn form(parts: &[(&str, &str)]) -> String {
    let part = |(name, content): &(&str, &str)| {
        format!("--edge\r\nContent-Disposition: form-data; name={name}\r\n\r\n{content}\r\n")
    };
    parts.iter().map(part).chain(["--edge--\r\n".to_owned()]).collect()
}

/// The verdict, and the bytes that were let through.
fn stream(document: &Document, content_type: &str, body: &[u8], piece_bytes: usize) -> (String, Vec<u8>) {
    let (operation, mut sent) = (&document.operations()[0], Vec::new());
    let plan = operation.body_plan(Some(content_type.as_bytes()), true).unwrap().unwrap();
    let checked = Multipart::new(plan, content_type.as_bytes()).and_then(|mut form| {
        for piece in body.chunks(piece_bytes) {
            sent.extend(form.push(operation, &Tolerance::default(), piece)?);
        }
        form.finish()
    });
    (verdict(checked), sent)
}

#[test]
fn text_fields_are_checked_and_files_are_not() {
    const UNCLEAR: &str = "may read in different ways";
    let (document, large) = (read(PATHS), "x".repeat(3 << 20));
    for (body, expected) in [
        (form(&[("scans", &large), ("note", &large), CENTS, ("tags", "a"), ("tags", "b")]), "ok"),
        (form(&[CENTS, ("photo; filename=\"a \\\"b\\\"; c.png\"", "x"), ("note", "")]), "ok"),
        (form(&[("note", ""), CENTS]).replace("\r\n\r\n\r\n", "\r\n\r\n"), "ok"),
        (form(&[CENTS, ("part; filename=a", "x")]), "ok"),
        (form(&[("cents", "5000")]), "`body.cents` must be at most 100"),
        (form(&[("cents; filename=a", "5000")]), "`body.cents` must be at most 100"),
        (form(&[CENTS, ("Cents; filename=a", "5000")]), "`body.Cents` must be an integer"),
        (form(&[CENTS, ("centſ; filename=a", "5000")]), "must be an integer"),
        (form(&[CENTS, CENTS]), "`body.cents` is given twice"),
        (form(&[]), "`body.cents` is required"),
        (form(&[CENTS, ("tags[]; filename=a", "c")]), "`body.tags[0]` must be one of"),
        (form(&[CENTS, ("meta; filename=blob", "{}")]), "`body.meta.id` is required"),
        (form(&[CENTS, ("photo; filename=\"\"", "x")]), "`body.photo` must be a URI"),
        (form(&[CENTS, ("scans", ""), ("scans", ""), ("scans", "")]), "at most 2 items"),
        (form(&[("tags", &large)]), "bytes in fields that aren't files"),
        (form(&[("cents\r\nContent-Transfer-Encoding: base64", "5")]), "must be plain UTF-8"),
        (form(&[("note; name=cents", "5000")]), UNCLEAR),
        (form(&[("note; name*=utf-8''cents", "5000")]), UNCLEAR),
        (form(&[("note; filename=\"; name=cents\"", "5000")]), UNCLEAR),
        (form(&[CENTS, ("scans", "a\n--edge\n")]), "its boundary within a part"),
        (format!("This is a multi-part message in MIME format.\r\n{}The end.", form(&[CENTS])), "ok"),
        (format!("Words.\r\n{}", form(&[("cents", "5000")])), "`body.cents` must be at most 100"),
        (format!("Words{}", form(&[CENTS])), "isn't the boundary"),
        (format!("cents=5000\r\n{}", form(&[CENTS])), "isn't the boundary"),
        (form(&[CENTS]) + "Content-Disposition: form-data", "text after its last boundary"),
        (form(&[CENTS]).replace("--edge--", "--edge--0"), "text after its last boundary"),
        (form(&[CENTS]).repeat(2), "text after its last boundary"),
        (form(&[CENTS]).replace("--edge--", ""), "no last boundary"),
        (form(&[CENTS]).replace("edge", "else"), "isn't the boundary"),
    ] {
        let (found, _) = stream(&document, FORM, body.as_bytes(), 1 << 16);
        assert!(found.contains(expected), "{expected}: {found}");
    }
    let (operation, photo) = (&document.operations()[0], ("photo; filename=a", "x"));
    let plan = operation.body_plan(Some(FORM.as_bytes()), true).unwrap().unwrap();
    for is_lenient in [false, true] {
        let tolerance = Tolerance { is_lenient, exceptions: Vec::new() };
        assert_eq!(
            operation.check_body_with(plan, form(&[CENTS, photo, photo]).as_bytes(), &tolerance).is_ok(),
            is_lenient
        );
    }
    let twice = stream(&document, &format!("{FORM}; boundary=else"), form(&[CENTS]).as_bytes(), 1);
    assert_eq!(twice.0, "`header.content-type` must have one plain `boundary`");
}

#[test]
fn pieces_change_no_verdict_and_no_byte_and_a_wrong_value_is_never_sent() {
    let (document, mut random, mut passed) = (read(PATHS), Random(76), 0);
    let parts = [CENTS, ("cents", "5000"), ("note", ""), ("tags", "a"), ("scans; filename=a", "\r\n--edg\r\n-")];
    for round in 0..1000 {
        let chosen: Vec<_> = (0..random.below(4)).map(|_| *random.pick(&parts)).collect();
        let mut body = form(&chosen).into_bytes();
        if round % 2 == 1 {
            let at = random.below(body.len());
            body[at] = *random.pick(b"\r\n-\";=\\ \xff");
        }
        let (found, sent) = stream(&document, FORM, &body, 1 + random.below(20));
        assert_eq!(found, stream(&document, FORM, &body, body.len()).0, "{}", body.escape_ascii());
        assert!(body.starts_with(&sent) && (found != "ok" || sent == body), "{}", body.escape_ascii());
        assert!(round % 2 == 1 || !String::from_utf8_lossy(&sent).contains("50"));
        passed += usize::from(found == "ok");
    }
    assert!(passed > 50, "{passed}");
}
