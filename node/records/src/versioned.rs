//! Small files that are replaced as a whole: 8 bytes that name the format, its version, the payload, and a CRC-32 of all
//! three. Numbers have 4 bytes, little-endian.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// Ends the name of a file until it is complete.
pub const TEMPORARY_SUFFIX: &str = ".new";
/// The mode of a file that only its owner can read.
pub const PRIVATE: u32 = 0o600;
const OVERHEAD_BYTES: u64 = 16;

/// Writes the contents of a new file.
pub type Writer<'a> = &'a mut dyn FnMut(&mut File) -> io::Result<()>;

/// Why a file can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It may be replaced.
    #[error("the file is damaged")]
    Damaged,
    /// It must be left alone.
    #[error("the file has version {0} of its format, which this program doesn't know")]
    UnknownVersion(u32),
    /// It may be readable later.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A kind of file.
#[derive(Debug, Clone, Copy)]
pub struct Format {
    /// The file's first bytes.
    pub magic: [u8; 8],
    /// The version that is written and read.
    pub version: u32,
}

impl Format {
    /// The bytes of a file with this payload.
    pub fn encode(&self, payload: &[u8]) -> Vec<u8> {
        self.encode_with(payload.len(), &|bytes| bytes.extend_from_slice(payload))
    }

    /// The same without a copy, for a payload of up to `payload_bytes` that `append` writes.
    pub fn encode_with(&self, payload_bytes: usize, append: &dyn Fn(&mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(payload_bytes + OVERHEAD_BYTES as usize);
        bytes.extend(self.magic);
        bytes.extend(self.version.to_le_bytes());
        append(&mut bytes);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// The payload of a file. The checksum is checked first, so that damage isn't taken for another version.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], Error> {
        let (checked, checksum) = bytes.split_last_chunk().ok_or(Error::Damaged)?;
        if crc32fast::hash(checked) != u32::from_le_bytes(*checksum) {
            return Err(Error::Damaged);
        }
        let rest = checked.strip_prefix(&self.magic).ok_or(Error::Damaged)?;
        let (version, payload) = rest.split_first_chunk().ok_or(Error::Damaged)?;
        match u32::from_le_bytes(*version) {
            version if version == self.version => Ok(payload),
            version => Err(Error::UnknownVersion(version)),
        }
    }

    /// The payload of a file, or `None` if there is no file. One with more than `bytes_max` counts as damaged.
    pub fn read(&self, path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, Error> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut bytes = Vec::new();
        file.take(bytes_max.saturating_add(OVERHEAD_BYTES)).read_to_end(&mut bytes)?;
        Ok(Some(self.decode(&bytes)?.to_vec()))
    }

    /// See [`replace`].
    pub fn write(&self, path: &Path, payload: &[u8]) -> io::Result<()> {
        replace(path, &self.encode(payload))
    }
}

/// Makes a directory that only its owner can enter. Its parent must exist: a data directory that was moved away must not
/// come back.
pub fn make_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}

/// Replaces a file atomically and durably, and [makes its directory](make_directory). Only its owner can read it.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    make_directory(path.parent().ok_or(io::ErrorKind::InvalidInput)?)?;
    replace_with(path, PRIVATE, &mut |file| file.write_all(bytes))
}

/// Replaces a file in a directory that exists, atomically and durably, with one of this mode that `write` fills.
pub fn replace_with(path: &Path, mode: u32, write: Writer<'_>) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = write_temporary(path, mode, write)?;
    fs::rename(&temporary, path).inspect_err(|_| _ = fs::remove_file(&temporary))?;
    File::open(directory)?.sync_all()
}

/// Writes what is to replace `path`, and returns where it is.
pub(crate) fn write_temporary(path: &Path, mode: u32, write: Writer<'_>) -> io::Result<PathBuf> {
    let mut temporary = path.to_owned();
    temporary.as_mut_os_string().push(TEMPORARY_SUFFIX);
    // A leftover may have another mode.
    fs::remove_file(&temporary).ok();
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
    if let Err(error) = write(&mut file).and_then(|()| file.sync_all()) {
        // Half a file would keep the last space of a full disk from the log.
        fs::remove_file(&temporary).ok();
        return Err(error);
    }
    Ok(temporary)
}
