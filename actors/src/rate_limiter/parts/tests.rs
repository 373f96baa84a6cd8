use super::{file::PartsFile, *};

const ID: CounterId = CounterId([1; 16]);
const MINUTE: u64 = 60_000_000_000;

fn hourly(limit: u64) -> Rule {
    Rule { limit, window: Duration::from_secs(3_600), revision: 1 }
}

fn of_three() -> Arc<Parts> {
    let parts = Arc::new(Parts::default());
    parts.follow(&Grants::default(), 3, 0);
    parts
}

fn use_up(parts: &Parts, limit: u64, now: u64) -> usize {
    std::iter::from_fn(|| parts.spend(ID, hourly(limit), Owner::default(), now).ok()).count()
}

#[test]
fn a_part_is_at_least_one_request_and_comes_back_after_a_window() {
    for (limit, part) in [(1, 1), (2, 1), (5, 1), (100, 33)] {
        let parts = of_three();
        assert_eq!([0, 59, 60].map(|minutes| use_up(&parts, limit, minutes * MINUTE)), [part, 0, part]);
        parts.refund(ID, 0);
        parts.refund(ID, 60 * MINUTE);
        assert_eq!(use_up(&parts, limit, 61 * MINUTE), 1, "only what still counts is refunded");
        parts.settle(121 * MINUTE, |_, _, _| unreachable!("nothing is owed"));
        assert!(!parts.is_active());
    }
}

#[test]
fn what_is_unpaid_counts_until_it_leaves_the_window() {
    let parts = of_three();
    use_up(&parts, 1, 0);
    assert_eq!([59, 60].map(|minutes| parts.check(ID, hourly(1), 0, minutes * MINUTE).is_ok()), [false, true]);
}

#[tokio::test]
async fn the_file_survives_a_reboot_and_damage_and_goes_with_the_last_part() {
    let (directory, parts, now) = (tempfile::tempdir().unwrap(), of_three(), octelium_consensus::boot_time_ns());
    let (file, path) = (PartsFile::open(directory.path(), parts.clone()), directory.path().join("rate-limits"));
    for _ in 0..3 {
        parts.spend(ID, hourly(30), Owner::default(), now).unwrap();
        file.save().await.unwrap();
    }
    let left = |bytes: &[u8], now| {
        let parts = of_three();
        parts.restore(file::parse(bytes, now));
        use_up(&parts, 30, now)
    };
    let (mut bytes, later) = (std::fs::read(&path).unwrap(), now + 600 * MINUTE);
    assert_eq!([left(&bytes, now), left(&bytes, later)], [7, 10]);
    let mut torn: Vec<_> = (0..bytes.len()).map(|length| left(&bytes[..length], now)).collect();
    torn.dedup();
    assert_eq!(torn, [10, 9, 8]);
    bytes[8] ^= 1;
    assert_eq!([left(&bytes, 1), left(&bytes, later)], [7, 7], "another boot has another clock");

    parts.settle(now, |_, _, tokens| Payment { tokens, expects_more: false });
    file.save().await.unwrap();
    assert!(!path.exists());
}
