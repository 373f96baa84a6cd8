//! Keeps the access log from filling the disk of the cluster's state, where no change could be written any more.

use std::{
    fs,
    io::{self, Write},
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::PathBuf,
};

use octelium_records::reserve::Space;

use super::{Output, Sink};

/// Where the state is, and what is left free there.
#[derive(Debug, Clone)]
pub struct DiskReserve {
    /// The data directory.
    pub directory: PathBuf,
    /// `accessLogFreeBytesMin`.
    pub free_bytes_min: Option<u64>,
}

impl DiskReserve {
    /// Whether records go to the disk of the state.
    fn is_shared_with(&self, output: &Output) -> bool {
        let device = match output {
            Output::Off => None,
            Output::File(path) => fs::metadata(path).ok().map(|found| found.dev()),
            Output::Stdout => {
                let found = io::stdout().as_fd().try_clone_to_owned().and_then(|copy| fs::File::from(copy).metadata());
                found.ok().filter(fs::Metadata::is_file).map(|found| found.dev())
            }
        };
        device.is_some() && device == fs::metadata(self.state()).ok().map(|found| found.dev())
    }

    /// The directory of the replicated log, which may be on a disk of its own.
    fn state(&self) -> PathBuf {
        let raft = self.directory.join("raft");
        if raft.exists() { raft } else { self.directory.clone() }
    }

    /// Makes `sink` leave enough space free, if it writes to the disk of the state.
    pub fn guard(&self, output: &Output, sink: Sink) -> Sink {
        if self.is_shared_with(output) {
            Box::new(ReservingSink { sink, state: self.state(), free_bytes_min: self.free_bytes_min, is_short: false })
        } else {
            sink
        }
    }
}

/// Refuses to write if too little space is left for the state.
struct ReservingSink {
    sink: Sink,
    state: PathBuf,
    free_bytes_min: Option<u64>,
    is_short: bool,
}

impl Write for ReservingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(Space { free, default_reserve }) = Space::at(&self.state) {
            let least = self.free_bytes_min.unwrap_or(default_reserve);
            // Some more than the minimum must be free before writing goes on, or it would stop and start with each
            // record.
            let wanted = if self.is_short { least + least / 16 } else { least };
            self.is_short = free < wanted;
            if self.is_short {
                return Err(io::Error::other(format!(
                    "{} MiB are free on the disk of {}, and {} are reserved for the cluster's state (accessLogFreeBytesMin): make room there, or log to another disk",
                    free >> 20,
                    self.state.display(),
                    least >> 20
                )));
            }
        }
        self.sink.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}
