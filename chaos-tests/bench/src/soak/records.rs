//! Counts the access log's records. It rotates the log as an operator would, so that a long run doesn't fill the disk.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::gateways::{DOMAIN, Node};

pub struct Records {
    current: PathBuf,
    previous: PathBuf,
    counted: u64,
}

impl Records {
    pub fn new(directory: &Path) -> Self {
        Self { current: directory.join("access.log"), previous: directory.join("access.log.1"), counted: 0 }
    }

    pub async fn rotate(&mut self, node: &Node) -> Result<()> {
        // Once the node writes to the new file, the one before it is complete.
        if fs::metadata(&self.current).is_ok_and(|file| file.len() > 0) {
            let previous = self.previous.clone();
            self.counted += spawn_blocking(move || count(&previous)).await??;
            fs::rename(&self.current, &self.previous)?;
            node.process().hang_up()?;
        }
        Ok(())
    }

    /// All records of requests to Services, after the node has ended.
    pub fn finish(self) -> Result<u64> {
        Ok(self.counted + count(&self.previous)? + count(&self.current)?)
    }
}

/// Leaves out the control API and the domain's own pages, whose records aren't one for each request.
fn count(log: &Path) -> Result<u64> {
    if !log.exists() {
        return Ok(0);
    }
    let (api, mut count) = (format!("octelium-api.{DOMAIN}"), 0);
    for line in BufReader::new(File::open(log)?).lines() {
        let record: Value = serde_json::from_str(&line?).context("a record isn't JSON")?;
        count += u64::from(record["host"] != api && record["host"] != DOMAIN);
    }
    Ok(count)
}
