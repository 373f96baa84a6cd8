//! What a push says before its pack, and the report that refuses it (gitprotocol-pack(5)).

use crate::{Error, FLUSH, is_id, packet};

/// Of a ref's name, of the capabilities, and of a reason in a report.
const TEXT_BYTES_MAX: usize = 1024;
/// Of a certificate's headers, and of its signature.
const CERTIFICATE_PART_BYTES_MAX: usize = 8 << 10;
const BAD_CERTIFICATE: Error = Error::Malformed("certificate");
const BAND_OF_DATA: u8 = 1;
const BAND_OF_MESSAGES: u8 = 2;

/// The change of one ref. IDs are hexadecimal.
#[derive(Debug, PartialEq, Eq)]
pub struct Update<'a> {
    /// Like `refs/heads/main`, without blanks or control characters.
    pub name: &'a str,
    /// `None` creates it.
    pub old: Option<&'a str>,
    /// `None` deletes it.
    pub new: Option<&'a str>,
}

/// All of a push but its pack.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Commands<'a> {
    /// At least one.
    pub updates: Vec<Update<'a>>,
    /// The commits whose parents the sender lacks.
    pub shallow: Vec<&'a str>,
    /// Those of `git push -o`, without control characters.
    pub options: Vec<&'a str>,
    /// Whether the updates come in a certificate. Its signature isn't verified.
    pub is_signed: bool,
    capabilities: &'a str,
}

impl<'a> Commands<'a> {
    /// Takes them from the start of a body, and leaves its pack.
    ///
    /// # Errors
    /// If they are incomplete or malformed.
    pub fn read(rest: &mut &'a [u8]) -> Result<Self, Error> {
        let mut commands = Self::default();
        let first = loop {
            let line = packet::line(rest)?.ok_or(Error::Malformed("command"))?;
            let Some(id) = line.strip_prefix("shallow ").filter(|id| is_id(id)) else { break line };
            commands.shallow.push(id);
        };

        let (first, capabilities) = first.split_once('\0').unwrap_or((first, ""));
        if capabilities.len() > TEXT_BYTES_MAX || capabilities.contains(char::is_control) {
            return Err(Error::Malformed("list of capabilities"));
        }
        commands.capabilities = capabilities;

        if first == "push-cert" {
            commands.read_certificate(rest)?;
        } else {
            commands.add_update(first)?;
            while let Some(line) = packet::line(rest)? {
                commands.add_update(line)?;
            }
        }

        if commands.has("push-options") {
            while let Some(option) = packet::line(rest)? {
                if option.contains(char::is_control) {
                    return Err(Error::Malformed("option"));
                }
                commands.options.push(option);
            }
        }
        Ok(commands)
    }

    /// Whether the sender has asked for this capability.
    pub fn has(&self, capability: &str) -> bool {
        self.capabilities.split(' ').any(|one| one == capability)
    }

    pub(crate) fn algorithm(&self) -> &'static aws_lc_rs::digest::Algorithm {
        use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256};
        if self.has("object-format=sha256") { &SHA256 } else { &SHA1_FOR_LEGACY_USE_ONLY }
    }

    fn add_update(&mut self, line: &'a str) -> Result<(), Error> {
        let mut words = line.splitn(3, ' ');
        let [old, new, name] = std::array::from_fn(|_| words.next().unwrap_or_default());
        let digits = 2 * self.algorithm().output_len();
        let has_ids = [old, new].iter().all(|id| is_id(id) && id.len() == digits);
        let has_name = name.starts_with("refs/")
            && name.len() <= TEXT_BYTES_MAX
            && !name.contains(|sign: char| sign.is_control() || sign.is_whitespace());
        if !(has_ids && has_name) {
            return Err(Error::Malformed("command"));
        }

        let unless_zero = |id: &'a str| id.contains(|digit| digit != '0').then_some(id);
        self.updates.push(Update { name, old: unless_zero(old), new: unless_zero(new) });
        Ok(())
    }

    /// git takes as commands all between the first empty line and the last line that begins a signature.
    fn read_certificate(&mut self, rest: &mut &'a [u8]) -> Result<(), Error> {
        const SIGNATURES: [&str; 3] =
            ["-----BEGIN PGP SIGNATURE-----", "-----BEGIN SSH SIGNATURE-----", "-----BEGIN SIGNED MESSAGE-----"];
        if certificate_line(rest)? != "certificate version 0.1" {
            return Err(BAD_CERTIFICATE);
        }
        skip_until(rest, "", &["pusher ", "pushee ", "nonce ", "push-option "])?;

        loop {
            let line = certificate_line(rest)?;
            if SIGNATURES.contains(&line) {
                break;
            }
            self.add_update(line)?;
        }

        skip_until(rest, "push-cert-end", &["Version: ", "Comment: ", "-----END "])?;
        self.is_signed = true;
        if self.updates.is_empty() || packet::line(rest)?.is_some() { Err(BAD_CERTIFICATE) } else { Ok(()) }
    }

    /// The body of a response that rejects each ref with `code`, and makes git print the lines of `message`. `None` if the
    /// sender reads no report, and would take that response for a success.
    pub fn refusal(&self, code: &str, message: &[&str]) -> Option<Vec<u8>> {
        if !(self.has("report-status") || self.has("report-status-v2")) {
            return None;
        }
        let has_bands = self.has("side-band-64k");
        let message: Vec<_> = message.iter().map(|line| line.replace(char::is_control, " ")).collect();
        let in_one_line = message.join(" ");

        let mut report = Vec::new();
        packet::write(&mut report, b"unpack ok\n");
        for (index, Update { name, .. }) in self.updates.iter().enumerate() {
            let reason = if has_bands || index > 0 { code } else { &in_one_line };
            let reason = &reason[..reason.floor_char_boundary(TEXT_BYTES_MAX)];
            packet::write(&mut report, format!("ng {name} {reason}\n").as_bytes());
        }
        report.extend(FLUSH);
        if !has_bands {
            return Some(report);
        }

        let mut body = Vec::new();
        packet::write_band(&mut body, BAND_OF_MESSAGES, (message.join("\n") + "\n").as_bytes());
        packet::write_band(&mut body, BAND_OF_DATA, &report);
        body.extend(FLUSH);
        Some(body)
    }
}

/// git joins these packets before it splits them into lines, so each must be exactly one line.
fn certificate_line<'a>(rest: &mut &'a [u8]) -> Result<&'a str, Error> {
    let line = packet::text(rest)?.and_then(|text| text.strip_suffix('\n'));
    line.filter(|line| !line.contains(char::is_control)).ok_or(BAD_CERTIFICATE)
}

/// Skips lines that are Base64 or have one of the `prefixes`, and then `last`.
fn skip_until(rest: &mut &[u8], last: &str, prefixes: &[&str]) -> Result<(), Error> {
    let before = rest.len();
    while before - rest.len() <= CERTIFICATE_PART_BYTES_MAX {
        let line = certificate_line(rest)?;
        if line == last {
            return Ok(());
        }
        let is_base64 = line.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
        if !is_base64 && !prefixes.iter().any(|prefix| line.starts_with(prefix)) {
            break;
        }
    }
    Err(BAD_CERTIFICATE)
}
