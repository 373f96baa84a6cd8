use std::{collections::VecDeque, time::Duration};

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{
    Claim, LEASE, Refusal,
    leader::Leader,
    local::Local,
    part::Records,
    queue::Queue,
    wire::{Reply, Report},
};
use crate::router::share::mix;

fn claim(payer: u64, pool_max: u32) -> Claim {
    Claim { pool_max, queue_max: 100, payer, caller: payer, ..Claim::default() }
}

/// Adds calls whose tickets have their payer in place of a node.
fn add(queue: &mut Queue, claim: Claim, ids: std::ops::Range<u64>) {
    ids.for_each(|id| queue.add((claim.payer, id), claim, false));
}

/// The payers of the next `count` slots, while each call ends in its turn.
fn served(queue: &mut Queue, running: &mut VecDeque<(u64, u64)>, count: usize) -> Vec<u64> {
    let next = |_| {
        queue.remove(running.pop_front().unwrap());
        running.extend(queue.dispatch(true, &[]).into_iter().map(|(ticket, _)| ticket));
        running.back().unwrap().0
    };
    (0..count).map(next).collect()
}

#[test]
fn payers_share_the_slots_whoever_came_first_and_priority_goes_before_both() {
    for (slots, expected) in [(1, [1, 2, 1, 2]), (4, [2, 2, 1, 1])] {
        let mut queue = Queue::default();
        add(&mut queue, claim(1, slots), 0..50);
        let mut running = queue.dispatch(true, &[]).into_iter().map(|(ticket, _)| ticket).collect();
        add(&mut queue, claim(2, slots), 0..10);
        assert_eq!(served(&mut queue, &mut running, 4), expected);
        add(&mut queue, Claim { priority: 1, ..claim(3, slots) }, 0..5);
        assert_eq!(served(&mut queue, &mut running, 5), [3; 5]);
    }
}

#[test]
fn a_full_queue_drops_the_newest_call_of_whoever_has_most() {
    let (mut queue, of) = (Queue::default(), |payer| Claim { queue_max: 3, ..claim(payer, 1) });
    add(&mut queue, of(1), 0..5);
    assert_eq!(queue.dispatch(true, &[]), [((1, 0), true), ((1, 4), false)]);
    add(&mut queue, of(2), 0..2);
    assert_eq!(queue.dispatch(true, &[]), [((1, 3), false), ((2, 1), false)]);
    add(&mut queue, Claim { priority: -1, ..of(3) }, 0..1);
    assert_eq!(queue.dispatch(true, &[]), [((3, 0), false)]);
}

#[test]
fn a_caller_at_its_limit_blocks_nobody_and_is_limited_over_all_pools() {
    let (mut queue, limited) = (Queue::default(), Claim { caller_max: 1, ..claim(1, 2) });
    add(&mut queue, limited, 0..1);
    add(&mut queue, Claim { pool: 7, pool_max: 0, ..limited }, 1..2);
    add(&mut queue, claim(2, 2), 0..1);
    assert_eq!(queue.dispatch(true, &[]), [((1, 0), true), ((2, 0), true)]);
    queue.remove((1, 0));
    assert_eq!(queue.dispatch(true, &[]), [((1, 1), true)]);
    [(1, 1), (2, 0)].into_iter().for_each(|ticket| queue.remove(ticket));
    assert!(queue.is_empty());

    add(&mut queue, Claim { priority: 1, ..limited }, 0..3);
    add(&mut queue, Claim { queue_max: 2, ..claim(2, 2) }, 0..2);
    assert_eq!(queue.dispatch(true, &[]), [((1, 0), true), ((2, 0), true), ((1, 2), false)]);
}

#[test]
fn a_lone_node_grants_with_its_first_reply() {
    let (mut local, mut leader, now) = (Local::default(), Leader::new(1, LEASE), LEASE);
    let (decide, mut decided) = oneshot::channel();
    local.add(claim(1, 1), decide, oneshot::channel().0, now);
    let report = local.report(Some((0, 1))).unwrap();
    leader.take(0, &report, || vec![0], &Records::new(), now);
    local.apply(&report, now, &leader.reply(0, &report, LEASE, &Records::new(), now).unwrap(), now);
    assert_eq!(decided.try_recv(), Ok(Ok(())));
}

struct Call {
    id: u64,
    decided: oneshot::Receiver<Result<(), Refusal>>,
    lease: oneshot::Receiver<()>,
    is_running: bool,
}

#[derive(Default)]
struct Node {
    local: Local,
    calls: Vec<Call>,
    /// The term that it knows of.
    term: u64,
    is_cut: bool,
    /// Its report and its poll, each with its time of sending and, once it was taken, its reply.
    sent: [Option<(Report, Duration, Option<Reply>)>; 2],
}

impl Node {
    /// Starts the calls that have a slot, and ends those that have lost theirs.
    fn follow(&mut self, now: Duration) -> usize {
        self.local.enforce(now);
        let mut started = 0;
        self.calls.retain_mut(|call| {
            let is_granted = call.decided.try_recv() == Ok(Ok(()));
            (call.is_running, started) = (call.is_running || is_granted, started + usize::from(is_granted));
            let goes_on = call.lease.try_recv() == Err(TryRecvError::Empty);
            if !goes_on {
                self.local.remove(call.id);
            }
            goes_on
        });
        started
    }
}

/// Messages are lost, delayed and delivered after their sender has given up. Nodes crash and are cut off, and deposed leaders go
/// on answering.
#[test]
fn no_schedule_of_faults_exceeds_the_limit_or_loses_a_slot() {
    const LIMIT: u32 = 4;
    for seed in 0..40_u64 {
        let mut state = mix(seed);
        let mut random = |below: u64| {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            mix(state) % below
        };
        let (mut nodes, mut now): ([Node; 3], _) = (Default::default(), Duration::from_secs(100));
        // Each term's leader, and when a quorum last confirmed it.
        let mut leaders: Vec<(Option<Leader>, Duration)> = vec![(None, now)];
        let (mut late, mut started, mut peak_at_end) = (Vec::<(u64, Report)>::new(), 0, 0);
        for step in 0..8000 {
            let (has_faults, at) = (step < 6000, random(3));
            now += Duration::from_millis(random(40));
            leaders.last_mut().unwrap().1 = now;
            let newest = leaders.len() as u64 - 1;
            let mut deliver = |from: u64, report: &Report| {
                let (leader, confirmed) = &mut leaders[report.term as usize];
                let leader = leader.get_or_insert_with(|| Leader::new(report.term, now));
                leader.take(from, report, || vec![0, 1, 2], &Records::new(), now)?;
                leader.reply(from, report, LEASE.saturating_sub(now - *confirmed), &Records::new(), now)
            };
            let node = &mut nodes[at as usize];
            node.is_cut &= has_faults;
            match random(1000) {
                0 if has_faults => {
                    *node = Node { term: node.term, ..Node::default() };
                    // The link refuses what an earlier process has sent.
                    late.retain(|(from, _)| *from != at);
                }
                1 if has_faults => leaders.push((None, now)),
                2..6 if has_faults => node.is_cut ^= true,
                6..20 if !late.is_empty() => {
                    let (from, report) = late.swap_remove(random(late.len() as u64) as usize);
                    deliver(from, &report);
                }
                20..60 if !node.is_cut => node.term = newest,
                60..160 => {
                    let ((decide, decided), (holder, lease)) = (oneshot::channel(), oneshot::channel());
                    let id = node.local.add(claim(random(3), LIMIT), decide, holder, now);
                    node.calls.push(Call { id, decided, lease, is_running: false });
                }
                160..220 if !node.calls.is_empty() => {
                    let index = node.calls.iter().position(|call| call.is_running).filter(|_| random(4) > 0);
                    node.local.remove(node.calls.remove(index.unwrap_or_default()).id);
                }
                _ => {
                    let which = random(2) as usize;
                    node.sent[which] = match node.sent[which].take() {
                        None if which == 0 => node.local.report(Some((0, node.term))).map(|it| (it, now, None)),
                        None => node.local.poll().map(|poll| (poll, now, None)),
                        Some((report, sent, reply)) if node.is_cut || has_faults && random(30) == 0 => {
                            node.local.apply(&report, sent, &Reply::default(), now);
                            late.extend((reply.is_none() && !node.is_cut).then_some((at, report)));
                            None
                        }
                        Some((report, sent, None)) => {
                            let reply = deliver(at, &report).unwrap_or_default();
                            Some((report, sent, Some(reply)))
                        }
                        Some((report, sent, Some(reply))) => {
                            node.local.apply(&report, sent, &reply, now);
                            None
                        }
                    };
                }
            }
            started += nodes.iter_mut().map(|node| node.follow(now)).sum::<usize>();
            let running = nodes.iter().flat_map(|node| &node.calls).filter(|call| call.is_running).count();
            assert!(running <= LIMIT as usize, "seed {seed}, step {step}");
            peak_at_end = if step < 7000 { 0 } else { peak_at_end.max(running) };
        }
        assert!(
            started > 50 && peak_at_end == LIMIT as usize,
            "seed {seed}: {started} calls, then {peak_at_end} at once"
        );
    }
}
