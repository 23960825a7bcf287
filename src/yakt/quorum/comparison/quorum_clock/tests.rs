use super::*;
use yakt_core::base::time_and_random::ManualClock;

const START: Millis = 1_800_000_000_000;
const YEAR: i64 = 365 * 86_400_000;

/// The right time, and a system clock that is off by `error_ms`.
struct WrongSystemClock {
    right_clock: ManualClock,
    error_ms: AtomicI64,
}

impl Clock for WrongSystemClock {
    fn now(&self) -> Millis {
        self.right_clock.now() + self.error_ms.load(Ordering::Relaxed)
    }
    fn ticks(&self) -> Ticks {
        self.right_clock.ticks()
    }
}

/// Node 1 of some voters.
struct Voter {
    system: Arc<WrongSystemClock>,
    clock: QuorumClock,
    other_voters: Vec<u64>,
}

impl Voter {
    fn start(voter_count: u64, error_ms: i64) -> Self {
        let right_clock = ManualClock::at(START);
        let system = Arc::new(WrongSystemClock { right_clock, error_ms: error_ms.into() });
        let clock = QuorumClock::new(system.clone());
        Self { system, clock, other_voters: (2..=voter_count).collect() }
    }

    /// Lets seconds pass in which the clocks of nodes 1, 2, … have these errors, and further nodes are silent. Returns the error of
    /// the corrected clock.
    fn run(&self, seconds: i64, errors_ms: &[i64]) -> i64 {
        self.system.error_ms.store(errors_ms[0], Ordering::Relaxed);
        for _ in 0..seconds {
            self.system.right_clock.advance_ms(1_000);
            for (node, error_ms) in (2..).zip(&errors_ms[1..]) {
                let time = self.system.right_clock.now() + error_ms;
                self.clock.on_peer_time(node, time, Some(Duration::ZERO));
            }
            self.update();
        }
        self.error_ms()
    }

    fn update(&self) {
        self.clock.update(Some(self.other_voters.clone()));
    }

    fn error_ms(&self) -> i64 {
        self.clock.now() - self.system.right_clock.now()
    }

    fn problem(&self) -> String {
        self.clock.problem().unwrap_or_default()
    }
}

#[test]
fn jump_of_one_clock_is_never_followed() {
    for jump_ms in [YEAR, -YEAR, 5_000] {
        let voter = Voter::start(3, 0);
        voter.run(1, &[0, 0, 0]);
        assert_eq!(voter.run(0, &[jump_ms]), 0, "before any comparison");
        assert_eq!(voter.run(600, &[jump_ms, 0, 0]), 0);
        let direction = if jump_ms > 0 { "ahead of" } else { "behind" };
        let distance = format!("{} s {direction}", jump_ms.abs() / 1_000);
        let expected = format!("the clock is {distance} those of a majority of the voters");
        assert_eq!(voter.problem(), expected);
        assert_eq!(voter.run(600, &[jump_ms, 0]), 0, "one voter is silent");
        assert_eq!(voter.run(600, &[jump_ms]), 0, "both are silent");
        assert_eq!((voter.run(1, &[0, 0, 0]), voter.clock.problem()), (0, None));
    }
}

#[test]
fn wrong_clock_of_another_voter_changes_nothing() {
    let voter = Voter::start(3, 0);
    assert_eq!((voter.run(2, &[0, YEAR]), voter.clock.problem()), (0, None));
    assert_eq!((voter.run(600, &[0, YEAR, 0]), voter.clock.problem()), (0, None));
}

#[test]
fn small_differences_and_long_round_trips_are_no_problem() {
    let voter = Voter::start(3, 2_500);
    assert_eq!((voter.run(60, &[2_500, 0, 0]), voter.clock.problem()), (2_500, None));
    for round_trip_ms in [1_800, 20_000] {
        for node in [2, 3] {
            let time = voter.system.right_clock.now() - round_trip_ms / 2;
            let round_trip = Duration::from_millis(round_trip_ms as u64);
            voter.clock.on_peer_time(node, time, Some(round_trip));
        }
        voter.update();
        assert_eq!((voter.error_ms(), voter.clock.problem()), (2_500, None));
    }
}

#[test]
fn jump_of_all_clocks_is_followed_only_if_it_lasts() {
    for voter_count in [1, 2, 3] {
        let errors = |error_ms| vec![error_ms; voter_count];
        let voter = Voter::start(voter_count as u64, 0);
        voter.run(1, &errors(0));
        assert_eq!(voter.run(3, &errors(YEAR)), 0);
        assert_eq!(
            voter.problem(),
            "the clock has jumped, and is 31536000 s ahead of its previous time"
        );
        assert_eq!((voter.run(1, &errors(0)), voter.clock.problem()), (0, None));
        assert_eq!(voter.run(30, &errors(-YEAR)), 0);
        assert_eq!((voter.run(1, &errors(-YEAR)), voter.clock.problem()), (-YEAR, None));
    }
}

#[test]
fn node_that_starts_with_a_wrong_clock_uses_that_of_the_others() {
    for error_ms in [YEAR, -YEAR] {
        assert_eq!(Voter::start(3, error_ms).run(1, &[error_ms, 0, 0]), 0);
    }
}

#[test]
fn without_a_majority_the_earliest_time_that_fits_the_log_is_used() {
    for errors_ms in [[YEAR, 0], [0, YEAR], [-YEAR, 0], [0, -YEAR]] {
        let voter = Voter::start(3, errors_ms[0]);
        voter.clock.set_log_time(START - 60_000);
        assert_eq!(voter.run(600, &errors_ms), 0, "{errors_ms:?}");
        assert!(voter.problem().contains("that of controller 2, and no majority"), "{errors_ms:?}");
        assert!(!voter.clock.is_reliable());
    }
}

#[test]
fn request_of_a_starting_voter_corrects_a_clock_but_confirms_none() {
    let voter = Voter::start(3, YEAR);
    for node in [2, 3] {
        voter.clock.on_peer_time(node, START - 20_000, None);
    }
    voter.update();
    assert_eq!(voter.error_ms(), -20_000);
    assert_eq!(voter.run(1, &[YEAR, 0, 0]), 0);
}

#[test]
fn time_is_reliable_after_it_has_lasted() {
    for (errors_ms, seconds) in [(&[0, 0, YEAR][..], 30), (&[0], 300)] {
        let voter = Voter::start(errors_ms.len() as u64, 0);
        voter.run(seconds, errors_ms);
        assert!(!voter.clock.is_reliable());
        voter.run(1, errors_ms);
        assert!(voter.clock.is_reliable());
        voter.run(1, &[-YEAR, -YEAR, -YEAR][..errors_ms.len()]);
        assert!(!voter.clock.is_reliable());
    }
}
