use super::*;

fn upstreams(count: usize) -> Vec<Arc<str>> {
    (0..count).map(|number| format!("http://host{number}").into()).collect()
}

/// Chooses among the keys that have no bit in `tried`.
fn choose(endpoints: &Endpoints, keys: &[Arc<str>], tried: u128, now: Instant) -> Option<(usize, EndpointGuard)> {
    let left: Vec<_> = (0..keys.len()).filter(|index| tried & (1 << index) == 0).collect();
    endpoints.choose(left.len(), |at| &keys[left[at]], now).map(|(at, guard)| (left[at], guard))
}

const ALL: u128 = 0;

#[test]
fn the_less_busy_of_two_is_next() {
    let (endpoints, upstreams, now) = (Endpoints::default(), upstreams(2), Instant::now());
    let mut guards = Vec::new();
    for round in 1..50 {
        guards.extend([0, 0].map(|_| choose(&endpoints, &upstreams, ALL, now).unwrap()));
        assert_eq!(guards.iter().filter(|(index, _)| *index == 0).count(), round);
    }
    // Whoever is done first gets the next.
    guards.retain(|(index, _)| *index == 1);
    for _ in 1..50 {
        guards.push(choose(&endpoints, &upstreams, ALL, now).unwrap());
        assert_eq!(guards.last().unwrap().0, 0);
    }
    assert!(choose(&endpoints, &upstreams, 0b11, now).is_none(), "all were tried");
    assert_eq!(choose(&endpoints, &upstreams, 0b01, now).unwrap().0, 1);
}

#[test]
fn who_is_unreachable_is_left_out_longer_each_time() {
    let (endpoints, upstreams, mut now) = (Endpoints::default(), upstreams(3), Instant::now());
    let chosen = |now| -> Vec<_> { (0..100).map(|_| choose(&endpoints, &upstreams, ALL, now).unwrap().0).collect() };
    let first = |now| choose(&endpoints, &upstreams, 0b110, now).unwrap().1;
    // Two that went there together are one failure.
    let both = [first(now), first(now)];
    both.iter().for_each(|guard| guard.unreachable(now));
    drop(both);
    for seconds in [1, 2, 4, 8, 16, 30, 30] {
        let end = now + Duration::from_secs(seconds);
        assert!(!chosen(end - Duration::from_millis(1)).contains(&0), "{seconds}");
        assert_eq!(chosen(end).iter().filter(|index| **index == 0).count(), 1, "one tries, {seconds}");
        now = end;
        first(now).unreachable(now);
    }
    first(now).answered();
    assert!(chosen(now).contains(&0));
}

#[test]
fn one_answer_that_breaks_off_is_nobodys_fault() {
    let (endpoints, upstreams, now) = (Endpoints::default(), upstreams(2), Instant::now());
    let first = || choose(&endpoints, &upstreams, 0b10, now).unwrap().1;
    let is_ejected = || (0..100).all(|_| choose(&endpoints, &upstreams, ALL, now).unwrap().0 == 1);
    for broken in 1..=5 {
        first().broken(now);
        assert_eq!(is_ejected(), broken >= 5);
        if broken == 2 {
            first().answered();
        }
    }
}

#[test]
fn if_all_are_left_out_the_next_to_come_back_is_tried() {
    let (endpoints, upstreams, now) = (Endpoints::default(), upstreams(3), Instant::now());
    for (index, after) in [(1, 0), (2, 1), (0, 2)] {
        let tried = 0b111 & !(1 << index);
        choose(&endpoints, &upstreams, tried, now).unwrap().1.unreachable(now + Duration::from_millis(after));
    }
    for (after, expected) in (3..).zip([1, 2, 0, 1]) {
        let later = now + Duration::from_millis(after);
        assert_eq!(choose(&endpoints, &upstreams, ALL, later).unwrap().0, expected);
    }
}

#[test]
fn what_nobody_uses_is_forgotten() {
    let (endpoints, upstreams, now) = (Endpoints::default(), upstreams(100), Instant::now());
    let busy = choose(&endpoints, &upstreams, !1, now).unwrap();
    for number in 0..100 {
        let others: Vec<_> = upstreams.iter().map(|key| format!("{key} {number}").into()).collect();
        for index in 0..others.len() {
            choose(&endpoints, &others, !(1 << index), now);
        }
    }
    let known = endpoints.known.borrow();
    assert!(known.len() <= KNOWN_MAX && known.contains_key(&upstreams[0]), "{}", known.len());
    drop(busy);
}
