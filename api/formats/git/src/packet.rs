//! The pkt-line format of gitprotocol-common(5).

use data_encoding::HEXLOWER_PERMISSIVE;

use crate::Error;

/// Ends a list. As a whole body, it is the probe with which git tests its credentials before a large request.
pub const FLUSH: &[u8] = b"0000";
const LENGTH_BYTES: usize = 4;
const PACKET_BYTES_MAX: usize = 65520;
const MALFORMED: Error = Error::Malformed("packet");

/// Takes a packet of text. `None` is a flush.
pub(crate) fn text<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a str>, Error> {
    let digits = rest.split_off(..LENGTH_BYTES).ok_or(Error::Incomplete)?;
    let mut length = [0; 2];
    HEXLOWER_PERMISSIVE.decode_mut(digits, &mut length).map_err(|_| MALFORMED)?;

    match usize::from(u16::from_be_bytes(length)) {
        0 => Ok(None),
        length @ LENGTH_BYTES..=PACKET_BYTES_MAX => {
            let data = rest.split_off(..length - LENGTH_BYTES).ok_or(Error::Incomplete)?;
            str::from_utf8(data).map(Some).map_err(|_| MALFORMED)
        }
        _ => Err(MALFORMED),
    }
}

/// The same without its optional line feed.
pub(crate) fn line<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a str>, Error> {
    Ok(text(rest)?.map(|text| text.strip_suffix('\n').unwrap_or(text)))
}

/// `data` must fit one packet.
pub(crate) fn write(out: &mut Vec<u8>, data: &[u8]) {
    out.extend(format!("{:04x}", LENGTH_BYTES + data.len()).bytes());
    out.extend(data);
}

pub(crate) fn write_band(out: &mut Vec<u8>, band: u8, data: &[u8]) {
    for part in data.chunks(PACKET_BYTES_MAX - LENGTH_BYTES - 1) {
        write(out, &[&[band], part].concat());
    }
}
