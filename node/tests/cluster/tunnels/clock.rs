//! A machine that starts before its clock is set.

use std::fs;

use crate::{
    fixtures::tunnels::program::Machine,
    support::{cluster::Cluster, tool},
};

#[tokio::test]
async fn the_client_waits_until_its_clock_is_set() {
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return };
    let (cluster, clock) = (Cluster::start().await, tempfile::NamedTempFile::new().unwrap());
    let Some(mut machine) = Machine::of(&cluster, "host").await else { return };
    machine.environment = vec![
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", clock.path().display().to_string()),
        ("FAKETIME_NO_CACHE", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ];
    fs::write(clock.path(), "-3650d").unwrap();
    let client = machine.start(&["connect", "--serve-all"]);
    client.says("isn't valid yet, unless this machine's clock is wrong; trying again").await;
    fs::write(clock.path(), "+0").unwrap();
    client.says("Connected").await;
}
