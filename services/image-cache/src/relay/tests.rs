//! The tracker against a model of machines and links, in virtual time.

use super::*;

const MIB: f64 = 1_048_576.0;
/// The rate of a healthy link, and of the cache's, in MiB/s. One machine alone takes 100 s.
const LINK: f64 = 100.0;
const IMAGE: f64 = 100.0 * LINK;
const TICK: f64 = 0.1;

#[derive(Clone)]
struct Machine {
    down: f64,
    up: f64,
    /// The time at which `down` and `up` start to apply.
    fault_at: f64,
    received: f64,
    parent: Option<usize>,
    finished_at: Option<f64>,
}

fn healthy(count: usize) -> Vec<Machine> {
    let machine = Machine {
        down: LINK,
        up: LINK,
        fault_at: 0.0,
        received: 0.0,
        parent: None,
        finished_at: None,
    };
    vec![machine; count]
}

fn request(number: usize, received: f64) -> UpdateRelayMemberRequest {
    let status = message!(v1::RelayStatus {
        port: number as u32 + 1,
        received_bytes: (received * MIB) as u64,
        remaining_bytes: ((IMAGE - received) * MIB) as u64,
    });
    message!(UpdateRelayMemberRequest {
        image_id: "image".to_owned(),
        node_id: number.to_string(),
        address: "10.0.0.1".to_owned(),
        status: Some(status),
    })
}

fn parent(tracker: &mut Tracker, request: UpdateRelayMemberRequest, now: Instant) -> Option<usize> {
    let address: SocketAddr = tracker.update(request, now)?.address.parse().unwrap();
    Some(usize::from(address.port()) - 1)
}

/// Moves one tick of data. Returns the MiB that the cache sent.
fn transfer(machines: &mut [Machine], time: f64) -> f64 {
    let rate = |machine: &Machine, rate| if time < machine.fault_at { LINK } else { rate };
    let mut order: Vec<_> = (0..machines.len()).collect();
    order.retain(|number| machines[*number].finished_at.is_none());
    // The slowest readers first, so that the others share the rest of the cache's link.
    order.sort_by(|a, b| machines[*a].down.total_cmp(&machines[*b].down));
    let mut readers = order.iter().filter(|it| machines[**it].parent.is_none()).count() as f64;
    let mut free = LINK * TICK;
    for number in order {
        let machine = &machines[number];
        let mut amount = rate(machine, machine.down) * TICK;
        if let Some(parent) = machine.parent.map(|parent| &machines[parent]) {
            let backlog = (parent.received - machine.received).max(0.0);
            amount = amount.min(rate(parent, parent.up) * TICK).min(backlog);
        } else {
            amount = amount.min(free / readers);
            free -= amount;
            readers -= 1.0;
        }
        machines[number].received = (machines[number].received + amount).min(IMAGE);
    }
    LINK * TICK - free
}

/// Runs for 200 s. Returns the time at which the last healthy machine finished, and the number of
/// copies that the cache had sent by then.
fn run(mut machines: Vec<Machine>) -> (f64, f64) {
    let start = Instant::now();
    let mut tracker = Tracker::default();
    let mut sent = 0.0;
    for tick in 0..2000 {
        let time = f64::from(tick) * TICK;
        for (number, machine) in machines.iter_mut().enumerate() {
            let is_due = tick == 0 || (tick as usize + number).is_multiple_of(5);
            if machine.finished_at.is_none() && is_due {
                let mut request = request(number, machine.received);
                machine.finished_at = (machine.received >= IMAGE).then_some(time);
                request.status.take_if(|_| machine.finished_at.is_some());
                let now = start + Duration::from_secs_f64(time);
                machine.parent = parent(&mut tracker, request, now);
            }
        }
        if machines.iter().all(|it| it.down < LINK || it.finished_at.is_some()) {
            return (time, sent / IMAGE);
        }
        sent += transfer(&mut machines, time);
    }
    panic!("healthy machines are unfinished after twice the time of one");
}

#[test]
fn healthy_chain_takes_one_copy() {
    let (seconds, copies) = run(healthy(64));
    assert!(seconds < 106.0 && copies < 1.1, "{seconds} s, {copies} copies");
}

#[test]
fn slow_member_costs_seconds_at_any_position() {
    for position in [0, 1, 7, 14, 15] {
        for (down, up) in [(0.0, 0.0), (2.0, 2.0), (2.0, LINK), (LINK, 2.0), (LINK, 0.0)] {
            for fault_at in [0.0, 40.0] {
                let mut machines = healthy(16);
                machines[position] = Machine { down, up, fault_at, ..machines[0].clone() };
                let (seconds, copies) = run(machines);
                let case = format!("{position}: {down} down, {up} up from {fault_at} s");
                assert!(seconds < 120.0 && copies < 1.3, "{case}: {seconds} s, {copies} copies");
            }
        }
    }
}

#[test]
fn several_slow_members_do_not_delay_the_others_for_long() {
    for positions in [[0, 1, 2], [3, 4, 5], [0, 8, 15], [2, 6, 10]] {
        let mut machines = healthy(16);
        positions.into_iter().for_each(|position| machines[position].down = 1.0);
        let (seconds, _) = run(machines);
        // If the head's first prober is slow too, that probe counts for 30 s.
        let limit = if positions == [0, 8, 15] { 160.0 } else { 130.0 };
        assert!(seconds < limit, "{positions:?}: {seconds} s");
    }
}

#[test]
fn parent_has_the_same_image_project_and_switch() {
    let changes: [fn(&mut UpdateRelayMemberRequest); 3] =
        [|it| it.image_id.push('2'), |it| it.project.push('2'), |it| it.switch.push('2')];
    for change in changes {
        let mut tracker = Tracker::default();
        let mut join = |number, is_changed| {
            let mut request = request(number, 0.0);
            if is_changed {
                change(&mut request);
            }
            parent(&mut tracker, request, Instant::now())
        };
        let parents = [join(0, false), join(1, true), join(2, false), join(3, true)];
        assert_eq!(parents, [None, None, Some(0), Some(1)]);
    }
}

#[test]
fn full_chain_starts_another() {
    let mut tracker = Tracker::default();
    let now = Instant::now();
    let heads = (0..150).filter(|it| parent(&mut tracker, request(*it, 0.0), now).is_none());
    assert_eq!(heads.collect::<Vec<_>>(), [0, 64, 128]);
}

#[test]
fn dropped_parent_moves_to_the_end_and_three_drops_end_the_relay() {
    let mut tracker = Tracker::default();
    let now = Instant::now();
    (0..5).for_each(|number| drop(tracker.update(request(number, 0.0), now)));
    let mut last = request(4, 0.0);
    for (dropped, expected) in [(3, Some(2)), (2, Some(1)), (1, None), (0, None)] {
        let peer = message!(v1::DroppedPeer { address: format!("10.0.0.1:{}", dropped + 1) });
        last.status.as_mut().unwrap().dropped.push(peer);
        assert_eq!(parent(&mut tracker, last.clone(), now), expected);
    }
    assert_eq!(parent(&mut tracker, request(3, 0.0), now), Some(4));
    assert_eq!(parent(&mut tracker, request(0, 0.0), now), None, "a fourth accusation counted");
}

#[test]
fn silent_members_expire_and_leave_nothing() {
    let mut tracker = Tracker::default();
    let at = |seconds| Instant::now() + Duration::from_secs(seconds);
    assert_eq!(parent(&mut tracker, request(0, 0.0), at(0)), None);
    assert_eq!(parent(&mut tracker, request(1, 0.0), at(4)), Some(0));
    assert_eq!(parent(&mut tracker, request(1, 0.0), at(8)), None);
    tracker.sweep(at(20));
    assert!(tracker.groups.is_empty());
}

#[test]
fn parent_that_sends_nothing_loses_its_child_whatever_it_reports() {
    type Lie = fn(&mut v1::RelayStatus, u64);
    let lies: [Lie; 5] = [
        |_, _| {},
        |status, tick| status.remaining_bytes = u64::from(tick == 0),
        |status, tick| status.received_bytes = tick << 26,
        |status, tick| (status.received_bytes, status.remaining_bytes) = (tick << 26, u64::MAX),
        |status, tick| status.token = vec![tick as u8],
    ];
    for (case, lie) in lies.into_iter().enumerate() {
        let mut tracker = Tracker::default();
        let start = Instant::now();
        let mut received = 0.0;
        for tick in 0..40 {
            let now = start + Duration::from_millis(500 * tick);
            let mut liar = request(0, 0.0);
            lie(liar.status.as_mut().unwrap(), tick);
            tracker.update(liar, now);
            if parent(&mut tracker, request(1, received), now).is_none() {
                received += LINK / 2.0;
            }
        }
        let lost_seconds = 20.0 - received / LINK;
        // One measurement of 2 s demotes the child, and four more detach it.
        assert!(lost_seconds <= 10.0, "lie {case} cost {lost_seconds} s");
    }
}
