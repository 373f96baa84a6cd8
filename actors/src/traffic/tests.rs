use super::{
    step::{ROWS_MAX, STEP_BYTES_MAX},
    *,
};

/// A multiple of each step's length.
const START: u64 = 1_800_000_000;

fn of(service: &str) -> Source<'_> {
    Source { service, team: 0 }
}

fn request(traffic: &Traffic, unix: u64, service: &str) {
    traffic.add(unix, |table| table.service(of(service)).tally.count(Ending::Served, 1));
}

fn requests(traffic: &Traffic, resolution: usize, since: u64) -> u64 {
    let of_step = |step: Step| {
        step.rest.requests
            + step.rows.iter().filter(|row| row.tool.is_empty()).map(|row| row.tally.requests).sum::<u64>()
    };
    traffic.steps(resolution, since).map(|(_, step)| of_step(step)).sum()
}

#[test]
fn each_resolution_has_each_request_once_until_it_is_too_old() {
    let traffic = Traffic::default();
    let end = START + 2 * 86_400;
    (START..end).step_by(15).for_each(|unix| request(&traffic, unix, "a"));
    for (resolution, (seconds, steps)) in RESOLUTIONS.into_iter().enumerate() {
        let span = seconds * steps as u64;
        assert_eq!(requests(&traffic, resolution, end - span), span / 15);
        assert_eq!(traffic.tiers.lock()[resolution].closed.len(), steps);
    }
}

#[test]
fn a_clock_that_is_set_back_loses_nothing() {
    let traffic = Traffic::default();
    [1000, 2000, 10, 2000, 0].into_iter().for_each(|offset| request(&traffic, START + offset, "a"));
    (0..3).for_each(|resolution| assert_eq!(requests(&traffic, resolution, START), 5));
}

#[test]
fn many_services_and_invented_tools_displace_no_busy_one_and_stay_in_the_total() {
    let traffic = Traffic::default();
    for round in 0..20 {
        traffic.add(START + 5 * round, |table| {
            table.service(of("busy")).tally.count(Ending::Served, 10);
            for index in 0..1000 {
                table
                    .tool(of("busy"), &format!("{round}-{index}"), false, Ending::Served)
                    .unwrap()
                    .tally
                    .count(Ending::Served, 1000);
            }
            for index in 0..1000 {
                table.service(of(&format!("{round}-{index:0100}"))).tally.count(Ending::Served, 1);
            }
        });
    }
    for resolution in 0..3 {
        assert_eq!(requests(&traffic, resolution, START), 20 * 1010);
        let rows = traffic.steps(resolution, START).flat_map(|(_, step)| step.rows);
        assert_eq!(
            rows.filter(|row| row.service == "busy" && row.tool.is_empty()).map(|row| row.tally.requests).sum::<u64>(),
            200
        );
        assert!(traffic.steps(resolution, START).all(|(_, step)| step.is_partial && step.rows.len() <= ROWS_MAX));
        assert!(traffic.tiers.lock()[resolution].closed.iter().all(|(_, bytes)| bytes.len() <= STEP_BYTES_MAX));
    }
}

#[test]
fn the_busy_services_of_one_team_leave_room_for_a_quiet_one() {
    let traffic = Traffic::default();
    traffic.add(START, |table| {
        for index in 0..1000 {
            table.service(Source { service: &format!("{index:0200}"), team: 1 }).tally.count(Ending::Served, 10);
        }
        table.service(Source { service: "quiet", team: 2 }).tally.count(Ending::Served, 1);
    });
    request(&traffic, START + 5, "later");
    assert!(traffic.steps(0, START).flat_map(|(_, step)| step.rows).any(|row| row.service == "quiet"));
}

#[test]
fn percentiles_are_within_a_quarter_however_the_tallies_are_added() {
    let (mut all, mut sum) = (Tally::default(), Tally::default());
    assert_eq!(all.percentile(50), 0);
    let micros = |rank: u64| 100 + rank.pow(4);
    for rank in (1..=100).map(|index| index * 37 % 101) {
        let mut one = Tally::default();
        [&mut one, &mut all].into_iter().for_each(|tally| tally.time(Duration::from_micros(micros(rank)).into()));
        sum.add(&one);
    }
    assert_eq!(sum, all);
    for percent in 1..=100 {
        assert!(all.percentile(percent).abs_diff(micros(percent)) <= micros(percent) / 4, "{percent}");
    }
    [Duration::ZERO, Duration::MAX].into_iter().for_each(|extreme| all.time(extreme.into()));
    assert!(all.percentile(100) > 900_000_000);
}
