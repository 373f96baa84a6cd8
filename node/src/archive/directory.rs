//! An archive in a directory.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use octelium_control::archive::{Payload, Retention, SYNC_EVERY_BYTES, Upload, UploadKind};
use octelium_records::{reserve::Space, versioned};

/// The file appears only when it is whole. `root` is never made: if it is missing, its disk may not be mounted.
pub fn put(root: &Path, upload: &Upload, free_bytes_min: u64) -> io::Result<()> {
    let (folders, name) = upload.name.rsplit_once('/').ok_or(io::ErrorKind::InvalidInput)?;
    let mut folder = root.to_owned();
    for part in folders.split('/') {
        let parent = File::open(&folder)?;
        folder.push(part);
        versioned::make_directory(&folder)?;
        parent.sync_all()?;
    }

    let prune = || {
        if let UploadKind::Backup(Some(retention)) = &upload.kind
            && let Err(error) = delete_old(&folder, retention, name)
        {
            tracing::warn!(%error, folder = %folder.display(), "old backups can't be deleted");
        }
    };
    if check_space(&folder, upload, free_bytes_min).is_err() {
        // This deletes no more than with room: some may have expired since, or `keep` was lowered.
        prune();
        check_space(&folder, upload, free_bytes_min)?;
    }

    let path = folder.join(name);
    versioned::replace_with(&path, versioned::PRIVATE, &mut |file| write(file, upload.data.clone()))?;

    prune();
    if upload.is_probe { fs::remove_file(path) } else { Ok(()) }
}

fn write(file: &mut File, data: Payload) -> io::Result<()> {
    let mut unsynced_bytes = 0;
    for part in data {
        let part = part?;
        file.write_all(&part)?;
        unsynced_bytes += part.len() as u64;
        if unsynced_bytes >= SYNC_EVERY_BYTES {
            file.sync_data()?;
            unsynced_bytes = 0;
        }
    }
    Ok(())
}

pub fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "make room there",
        io::ErrorKind::NotFound => "create the directory, or mount its volume",
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "let the node's user write there, and with systemd list it in `ReadWritePaths`"
        }
        _ => "check the directory and its volume",
    }
}

/// The disk may be that of the log. Copies of records stop first, then backups, and both before the node's own files.
fn check_space(folder: &Path, upload: &Upload, free_bytes_min: u64) -> io::Result<()> {
    let Some(space) = Space::at(folder) else { return Ok(()) };
    let reserves = if matches!(upload.kind, UploadKind::Backup(_)) { 1 } else { 2 };
    let kept = space.default_reserve.max(free_bytes_min).saturating_mul(reserves);
    if space.free >= kept.saturating_add(upload.data.bytes()) {
        return Ok(());
    }
    let message = format!("less than {} MiB would be free on its disk", kept >> 20);
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

/// Also deletes what interrupted writes have left. A listing that fails deletes nothing.
fn delete_old(folder: &Path, retention: &Retention, current: &str) -> io::Result<()> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().into_string().unwrap_or_default()));
    let names = names.collect::<io::Result<Vec<_>>>()?;

    let is_partial = |name: &&str| {
        name.strip_suffix(versioned::TEMPORARY_SUFFIX).is_some_and(|name| retention.time_of(name).is_some())
    };
    let unwanted = names.iter().map(String::as_str).filter(is_partial).chain(retention.surplus(&names));
    unwanted.filter(|name| *name != current).try_for_each(|name| fs::remove_file(folder.join(name)))
}
