//! Keys and tokens. Most issuers publish only a prefix; a length that no source names is a lower bound of ours.

use super::{GATEWAY, Rule, cursor::Cursor};

pub(super) static ALL: [Rule; 17] = [
    // AWS, "IAM identifiers", unique ID prefixes.
    Rule { name: "aws-access-key", prefixes: &["AKIA", "ASIA", "ABIA", "ACCA"], read: aws_key_id },
    // It has no prefix, so it is known by its names in the credentials file, the environment and the API.
    Rule {
        name: "aws-secret-key",
        prefixes: &["secret_access_key", "SECRET_ACCESS_KEY", "SecretAccessKey", "secretAccessKey"],
        read: aws_secret,
    },
    // GitHub, "Behind GitHub's new authentication token formats".
    Rule { name: "github", prefixes: &["ghp_", "gho_", "ghu_", "ghs_", "ghr_"], read: github },
    Rule { name: "github-fine-grained", prefixes: &["github_pat_"], read: |cursor| token(cursor, 36, is_url_safe) },
    // GitLab, "Token overview", token prefixes.
    Rule {
        name: "gitlab",
        prefixes: &[
            "glpat-", "gloas-", "gldt-", "glrt-", "glrtr-", "glcbt-", "glptt-", "glft-", "glimt-", "glagent-", "glwt-",
            "glsoat-", "glffct-",
        ],
        read: |cursor| token(cursor, 20, is_url_safe).inspect(|_| segments(cursor)),
    },
    // Anthropic, "Admin API".
    Rule { name: "anthropic", prefixes: &["sk-ant-"], read: |cursor| token(cursor, 32, is_url_safe) },
    // OpenAI's API reference, `redacted_value` of keys. Many compatible providers use the same prefix.
    Rule { name: "openai", prefixes: &["sk-"], read: openai },
    // Google Cloud, "Manage API keys", whose example has this prefix and length.
    Rule { name: "google-api-key", prefixes: &["AIza"], read: |cursor| exactly(cursor, 35) },
    // Hugging Face's library `huggingface_hub`, which knows its tokens by this prefix.
    Rule { name: "hugging-face", prefixes: &["hf_"], read: |cursor| token(cursor, 30, u8::is_ascii_alphanumeric) },
    // Slack, "Tokens".
    Rule {
        name: "slack",
        prefixes: &["xoxb-", "xoxp-", "xapp-", "xwfp-"],
        read: |cursor| token(cursor, 24, is_url_safe),
    },
    // Stripe's API reference, "Authentication". Those with `rk` are its restricted keys.
    Rule {
        name: "stripe",
        prefixes: &["sk_live_", "sk_test_", "rk_live_", "rk_test_"],
        read: |cursor| token(cursor, 24, u8::is_ascii_alphanumeric),
    },
    // GitHub, "Announcing npm's new access token format". It doesn't say enough about the checksum to verify one.
    Rule { name: "npm", prefixes: &["npm_"], read: |cursor| token(cursor, 36, u8::is_ascii_alphanumeric) },
    // PyPI, "Secret reporting API".
    Rule { name: "pypi", prefixes: &["pypi-"], read: |cursor| token(cursor, 85, is_url_safe) },
    // The gateway's own tokens: version 1, and 82 bytes in all.
    Rule { name: GATEWAY, prefixes: &["AQ"], read: |cursor| exactly(cursor, 108) },
    // RFC 7515 §7.1: a header that begins with `{"`, then two more parts.
    Rule { name: "jwt", prefixes: &["eyJ"], read: jwt },
    // RFC 7468 §2, with any label that names a private key.
    Rule { name: "private-key", prefixes: &["-----BEGIN "], read: private_key },
    // RFC 3986 §3.2.1.
    Rule { name: "url-password", prefixes: &["://"], read: url_password },
];

fn is_url_safe(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=')
}

/// Whether it is neither words nor a placeholder like `xxxx`.
fn looks_random(bytes: &[u8]) -> bool {
    let seen = bytes.iter().fold(0_u128, |seen, byte| seen | 1 << (byte & 127));
    let kinds =
        [(b'0', 10), (b'A', 26), (b'a', 26)].map(|(first, count)| u32::from(seen >> first & ((1 << count) - 1) != 0));
    seen.count_ones() >= 8 && kinds.iter().sum::<u32>() >= 2
}

fn token(cursor: &mut Cursor<'_>, min: usize, class: impl Fn(&u8) -> bool + Copy) -> Option<usize> {
    let beginning = cursor.run(min.max(64), class);
    (beginning.len() >= min && looks_random(beginning)).then(|| {
        cursor.run(usize::MAX, class);
        cursor.start
    })
}

/// Moves past further parts, each after a dot.
fn segments(cursor: &mut Cursor<'_>) {
    while cursor.peek(0) == b'.' && is_url_safe(&cursor.peek(1)) {
        cursor.at += 1;
        cursor.run(usize::MAX, is_url_safe);
    }
}

fn exactly(cursor: &mut Cursor<'_>, length: usize) -> Option<usize> {
    let body = cursor.run(length, is_url_safe);
    (body.len() == length && !cursor.peek(0).is_ascii_alphanumeric() && looks_random(body)).then_some(cursor.start)
}

fn aws_key_id(cursor: &mut Cursor<'_>) -> Option<usize> {
    let body = cursor.run(16, |byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    (body.len() == 16 && !cursor.peek(0).is_ascii_alphanumeric()).then_some(cursor.start)
}

fn aws_secret(cursor: &mut Cursor<'_>) -> Option<usize> {
    let has_gap = !cursor.run(16, |byte| b"\"'\\:=> \t".contains(byte)).is_empty();
    let start = cursor.at;
    let body = cursor.run(41, is_base64);
    (has_gap && body.len() == 40 && looks_random(body)).then_some(start)
}

/// The last six of 36 characters are the CRC-32 of the others, in base 62. Longer tokens are of a newer form.
fn github(cursor: &mut Cursor<'_>) -> Option<usize> {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let start = cursor.at;
    let body = cursor.run(37, u8::is_ascii_alphanumeric);
    if body.len() != 36 {
        cursor.at = start;
        return token(cursor, 37, is_url_safe).inspect(|_| segments(cursor));
    }
    let sum = crc32fast::hash(&body[..30]);
    let digits = (0..6).rev().map(|place| &DIGITS[(sum / 62_u32.pow(place) % 62) as usize]);
    digits.eq(&body[30..]).then_some(cursor.start)
}

fn openai(cursor: &mut Cursor<'_>) -> Option<usize> {
    if cursor.take("ant-") { None } else { token(cursor, 32, is_url_safe) }
}

fn jwt(cursor: &mut Cursor<'_>) -> Option<usize> {
    let has_header = cursor.run(usize::MAX, is_url_safe).len() >= 12;
    let after_header = cursor.at;
    let mut has_part = |min| cursor.take(".") && cursor.run(usize::MAX, is_url_safe).len() >= min;
    if has_header && has_part(0) && has_part(16) {
        segments(cursor);
        return Some(cursor.start);
    }
    cursor.at = after_header;
    None
}

/// It takes lines of base64 with little between them, so a key is also found in quotes, with line numbers, or cut off.
fn private_key(cursor: &mut Cursor<'_>) -> Option<usize> {
    const GAP_BYTES_MAX: usize = 200;
    let label = |cursor: &mut Cursor<'_>| {
        let label = cursor.run(40, |byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || *byte == b' ');
        label.windows(11).any(|words| words == b"PRIVATE KEY") && cursor.take("-----")
    };
    label(cursor).then_some(())?;
    let after_label = cursor.at;
    let mut end = after_label;
    while cursor.at - end <= GAP_BYTES_MAX && cursor.peek(0) != 0 {
        if cursor.take("-----") {
            if end > after_label && cursor.take("END ") && label(cursor) {
                end = cursor.at;
            }
            break;
        }
        match cursor.run(usize::MAX, is_base64).len() {
            0 => cursor.at += 1,
            40.. => end = cursor.at,
            _ => {}
        }
    }
    cursor.at = end;
    (end > after_label).then_some(cursor.start)
}

/// Only the password is matched.
fn url_password(cursor: &mut Cursor<'_>) -> Option<usize> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=".contains(byte);
    cursor.run(128, is_allowed);
    cursor.take(":").then_some(())?;
    let start = cursor.at;
    let password = cursor.run(256, is_allowed);
    let is_placeholder = matches!(password, [] | [b'$' | b'*', ..] | b"%s")
        || [&b"password"[..], b"pass"].iter().any(|word| password.eq_ignore_ascii_case(word));
    (cursor.peek(0) == b'@' && !is_placeholder).then_some(start)
}
