//! Hits and false alarms of the built-in rules on `sample.txt`.

use super::redactor;

const ALNUM: &str = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

fn random(kind: &str, length: usize, state: &mut u64) -> Option<String> {
    let alphabet = match kind {
        "digits" => ALNUM[..10].to_owned(),
        "hex" => "0123456789abcdef".to_owned(),
        "base32" => ALNUM[2..8].to_owned() + &ALNUM[10..36],
        "letters" => ALNUM[10..].to_owned(),
        "alnum" => ALNUM.to_owned(),
        "url" => ALNUM.to_owned() + "-_",
        "base64" => ALNUM.to_owned() + "+/",
        "github" => {
            let body = random("alnum", length - 6, state)?;
            let sum = crc32fast::hash(body.as_bytes());
            let digits =
                (0..6).rev().map(|place| char::from(ALNUM.as_bytes()[(sum / 62_u32.pow(place) % 62) as usize]));
            return Some(body.chars().chain(digits).collect());
        }
        _ => return None,
    };
    let mut next = || {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(alphabet.as_bytes()[(*state >> 33) as usize % alphabet.len()])
    };
    Some((0..length).map(|_| next()).collect())
}

/// Each line's label, its text as it is written, and its text.
pub fn lines() -> Vec<(&'static str, &'static str, String)> {
    let mut state = 1;
    let lines = include_str!("sample.txt").lines().filter_map(|line| line.split_once('\t'));
    let mut expand = |written: &str| {
        let text = written.replace('~', "").replace("\\\\", "\0").replace("\\n", "\n").replace('\0', "\\");
        let mut parts = text.split('<');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |text, part| {
            let mut filled = || {
                let (inner, rest) = part.split_once('>')?;
                let (kind, length) = inner.split_once(' ')?;
                Some(random(kind, length.parse().ok()?, &mut state)? + rest)
            };
            text + &filled().unwrap_or_else(|| format!("<{part}"))
        })
    };
    lines.map(|(label, written)| (label, written, expand(written))).collect()
}

#[test]
fn the_manual_has_the_hits_and_false_alarms_of_the_sample() {
    let (mut hits, mut misses, mut alarms, mut clean) = (0, 0, 0, 0);
    for (label, written, text) in lines() {
        let redacted = redactor().text(&text).unwrap();
        match (label, &redacted) {
            ("-", None) => clean += 1,
            (_, Some(redacted)) if redacted.contains(&format!("[REDACTED:{label}]")) => hits += 1,
            _ => {
                println!("{label}: {written} -> {redacted:?}");
                *if label == "-" { &mut alarms } else { &mut misses } += 1;
            }
        }
    }
    let figures = include_str!("../../../../../docs/src/developing.md").replace('\n', " ");
    for figure in [format!(" {hits} of {} ", hits + misses), format!(" {alarms} false alarms in {} ", alarms + clean)] {
        assert!(figures.contains(&figure), "{figure}");
    }

    let manual = include_str!("../../../../../docs/src/guards.md");
    for name in octelium_guard::secret_names() {
        assert!(manual.contains(&format!("`{name}`")) && lines().iter().any(|line| line.0 == name), "{name}");
    }
}
