//! Signatures that AWS published: its test suite for Signature Version 4, and the examples of S3's reference.

use octelium_actors::router::KeySource;

use super::*;

fn key(id: &str, secret: &[u8], service: &str) -> (SigningKey, AccessKey) {
    let source = KeySource::Stored { id: id.into(), secret: "key".into(), session: None };
    let key = AccessKey { id: id.into(), secret: HeaderValue::from_bytes(secret).unwrap(), session: None };
    (SigningKey { source, region: "us-east-1".into(), service: service.into() }, key)
}

fn headers(lines: &[(&'static str, &str)]) -> Headers {
    let mut headers = Headers::new();
    for (name, value) in lines {
        headers.append(HeaderName::from_static(name), &HeaderValue::from_str(value).unwrap());
    }
    headers
}

#[test]
fn the_test_suite_of_aws_holds() {
    let secret = b"wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
    let token = "6e86291e8372ff2a2260956d9b8aae1d763fbf315fa00fa31553b73ebf194267";
    for (name, target, session, signature) in [
        ("get-vanilla", "/", None, "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"),
        (
            "get-vanilla-with-session-token",
            "/",
            Some(token),
            "07ec1639c89043aa0e3e2de82b96708f198cceab042d4a97044c66dd9f74e7f8",
        ),
        (
            "get-slashes-normalized",
            "//example//",
            None,
            "9a624bd73a37c9a373b5312afbebe7a714a789de108f0bdfe846570885f57e84",
        ),
        (
            "get-vanilla-utf8-query",
            "/?%E1%88%B4=bar",
            None,
            "2cdec8eed098649ff3a119c94853b13c643bcf08f8b0a1d91e12c9027818dd04",
        ),
    ] {
        let mut headers = headers(&[("host", "example.amazonaws.com"), ("x-amz-date", "20150830T123600Z")]);
        if let Some(session) = session {
            headers.append(SESSION, &HeaderValue::from_static(session));
        }
        let (scope, key) = key("AKIDEXAMPLE", secret, "service");
        let value = authorization(&scope, &key, "20150830T123600Z", &Method::GET, target, &sha256(b""), &headers);
        let start = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=host;x-amz-date";
        assert!(value.starts_with(start), "{name}: {value}");
        assert!(value.ends_with(&format!("Signature={signature}")), "{name}: {value}");
    }
}

#[test]
fn the_examples_of_s3_hold() {
    let now = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_369_353_600);
    for (target, signature) in [
        ("/?lifecycle", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"),
        ("/?max-keys=2&prefix=J", "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"),
    ] {
        // What the caller signed for somebody else goes.
        let mut headers = headers(&[
            ("host", "examplebucket.s3.amazonaws.com"),
            ("authorization", "AWS4-HMAC-SHA256 Credential=callers"),
            ("x-amz-date", "20000101T000000Z"),
            ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
            ("x-amz-security-token", "callers"),
            ("user-agent", "octelium"),
        ]);
        let secret = b"wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        let (scope, key) = key("AKIAIOSFODNN7EXAMPLE", secret, "s3");
        sign(&scope, &key, now, &Method::GET, target, &sha256(b""), &mut headers);
        let expected = format!(
            "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, \
             SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature={signature}"
        );
        assert_eq!(headers.get_one("authorization").map(String::from_utf8_lossy).unwrap(), expected, "{target}");
        assert!(!headers.contains_key(SESSION));
    }
}

#[test]
fn paths_are_written_as_each_service_reads_them() {
    for (service, path, canonical) in [
        ("execute-api", "/test/@connections/JBDvjfGEIAMCERw%3D", "/test/%40connections/JBDvjfGEIAMCERw%253D"),
        ("execute-api", "/a//b/", "/a/b/"),
        ("execute-api", "/", "/"),
        ("s3", "/bucket//a%20b%2fc+d:e/", "/bucket//a%20b/c%2Bd%3Ae/"),
        ("s3", "/%C3%A4", "/%C3%A4"),
    ] {
        assert_eq!(canonical_path(service, path), canonical, "{service} {path}");
    }
    for (query, canonical) in [
        ("", ""),
        ("b=2&a=1&&B=3", "B=3&a=1&b=2"),
        ("a=2&a=1&a", "a=&a=1&a=2"),
        ("q=a+b%2Bc/d~&list-type=2", "list-type=2&q=a%20b%2Bc%2Fd~"),
    ] {
        assert_eq!(canonical_query(query), canonical, "{query}");
    }
}

#[test]
fn what_others_may_change_is_not_signed() {
    let headers = headers(&[
        ("x-amz-meta-b", " two   words "),
        ("host", "h"),
        ("x-forwarded-for", "10.0.0.1"),
        ("x-amz-meta-b", "three"),
        ("content-type", "text/plain"),
        ("accept-encoding", "gzip"),
    ]);
    let (text, names) = canonical("s3", &Method::PUT, "/a", "UNSIGNED", &headers);
    assert_eq!(names, "content-type;host;x-amz-meta-b");
    let expected = "PUT\n/a\n\ncontent-type:text/plain\nhost:h\nx-amz-meta-b:two words,three\n\ncontent-type;host;x-amz-meta-b\nUNSIGNED";
    assert_eq!(String::from_utf8(text).unwrap(), expected);
}
