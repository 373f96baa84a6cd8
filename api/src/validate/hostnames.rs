//! `spec.hostnames` of a Service. Each name has one spelling, so that names are compared as they are written.

use url::Host;

use super::Report;
use crate::core::service::Spec;

const HOSTNAMES_MAX: usize = 16;

pub(super) fn check(spec: &Spec, report: &mut Report) {
    if !spec.hostnames.is_empty() && !spec.is_public {
        report.add("spec.hostnames", "needs `isPublic: true`");
    }
    if report.count("spec.hostnames", spec.hostnames.len(), HOSTNAMES_MAX) {
        check_names("spec.hostnames", &spec.hostnames, report);
    }
}

pub(super) fn check_names(field: &str, names: &[String], report: &mut Report) {
    for (index, name) in names.iter().enumerate() {
        let path = format!("{field}[{index}]");
        if let Err(message) = check_name(name) {
            report.add(&path, message);
        } else if names[..index].contains(name) {
            report.add(&path, format!("`{name}` is given twice"));
        }
    }
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    // As browsers read it: in lower case and Punycode, or as an address if it ends in a number.
    match Host::parse(name.strip_suffix('.').unwrap_or(name)) {
        Ok(Host::Domain(read)) if is_dns_name(&read) && read == name => Ok(()),
        Ok(Host::Domain(read)) if is_dns_name(&read) => Err(format!("write it as `{read}`")),
        _ if name.contains('*') => Err("wildcards aren't supported; list each name".to_owned()),
        _ => Err("expected a host name like `wiki.example.org`, without a scheme, port or path".to_owned()),
    }
}

/// Whether it has two or more labels of letters, digits and inner hyphens (RFC 1123 §2.1).
pub(super) fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && label.trim_matches('-') == label
    };
    name.len() <= 253 && name.contains('.') && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    #[test]
    fn another_spelling_is_refused_with_the_right_one() {
        for (name, right) in [("Wiki.org", "wiki.org"), ("wiki.org.", "wiki.org"), ("bücher.org", "xn--bcher-kva.org")]
        {
            assert_eq!(super::check_name(name), Err(format!("write it as `{right}`")));
        }
    }
}
