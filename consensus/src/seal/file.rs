//! The file with the sealing key. It has one line, and during a rotation one for each key, of which the first seals.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use aws_lc_rs::rand;
use zeroize::Zeroizing;

use super::{KEY_BYTES, KEYS_MAX, Key};
use crate::error::Error;

/// What a line begins with; the key follows as hexadecimal digits.
const PREFIX: &str = "octelium-sealing-key-v1 ";
const BYTES_MAX: usize = 128 * KEYS_MAX;

pub fn read(path: &Path) -> Result<Vec<Arc<Key>>, Error> {
    let unusable = |reason: String| Error::Key { path: path.to_owned(), reason };
    let file = File::open(path).map_err(Error::io("open", path))?;
    let mode = file.metadata().map_err(Error::io("read", path))?.mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(unusable(format!("its mode is {mode:o}, but only its owner may read it: chmod 600")));
    }
    let mut text = Zeroizing::new(String::with_capacity(BYTES_MAX));
    file.take(BYTES_MAX as u64).read_to_string(&mut text).map_err(Error::io("read", path))?;
    parse(&text).ok_or_else(|| unusable("it is not a key file".to_owned()))
}

pub fn parse(text: &str) -> Option<Vec<Arc<Key>>> {
    let keys = text.trim_end().lines().map(|line| line.strip_prefix(PREFIX).and_then(from_hex).map(Key::from_bytes));
    keys.collect::<Option<Vec<_>>>().filter(|keys| (1..=KEYS_MAX).contains(&keys.len()))
}

pub fn text(keys: &[Arc<Key>]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(BYTES_MAX));
    for key in keys {
        text.extend([PREFIX, Zeroizing::new(to_hex(&*key.bytes)).as_str(), "\n"]);
    }
    text
}

/// Makes the file, all of it or nothing. Another process that makes one at the same time may win.
pub fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut suffix = [0; 8];
    rand::fill(&mut suffix).map_err(io::Error::other)?;
    let temporary = beside(path, &format!(".{}.tmp", to_hex(&suffix)));
    let linked = write_new(&temporary, text).and_then(|()| match fs::hard_link(&temporary, path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    });
    fs::remove_file(&temporary)?;
    linked?;
    sync_directory(path)
}

/// Replaces the file as a whole. A link stays, since it may be there to keep the key off this disk.
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let temporary = beside(&path, ".new");
    fs::remove_file(&temporary).ok(); // a crash may have left one
    let renamed = write_new(&temporary, text).and_then(|()| fs::rename(&temporary, &path));
    renamed.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    sync_directory(&path)
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn sync_directory(of: &Path) -> io::Result<()> {
    let directory = of.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

pub fn to_hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from_digit(u32::from(value), 16).unwrap_or('0');
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

fn from_hex(text: &str) -> Option<Zeroizing<[u8; KEY_BYTES]>> {
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    if text.len() != 2 * KEY_BYTES {
        return None;
    }
    for (byte, pair) in key.iter_mut().zip(text.as_bytes().chunks(2)) {
        let digit = |character: u8| u8::try_from((character as char).to_digit(16)?).ok();
        *byte = (digit(pair[0])? << 4) | digit(pair[1])?;
    }
    Some(key)
}
