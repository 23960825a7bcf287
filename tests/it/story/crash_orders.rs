//! Tests a broker crash in every order relative to the other events of its session.

use yakt_core::base::ids::BrokerId;

use super::single_leader::LeaderFixture;

const EVENTS: [&str; 6] = [
    "crash 1",
    "disconnect 1",
    "heartbeat 1",
    "stop-broker 1",
    "register-broker 1",
    "silence 1 for=10s",
];

fn permutations(events: &[&'static str]) -> Vec<Vec<&'static str>> {
    if events.is_empty() {
        return vec![Vec::new()];
    }
    let orders_with_prefix = |first_event: &&'static str| {
        let (first_event, remaining_events) =
            (*first_event, events.iter().copied().filter(|event| event != first_event));
        let tails = permutations(&remaining_events.collect::<Vec<_>>());
        tails.into_iter().map(move |tail| [vec![first_event], tail].concat())
    };
    events.iter().flat_map(orders_with_prefix).collect()
}

#[test]
#[ignore = "it takes long"]
fn crash_fences_only_its_broker_in_every_order() {
    let permutations = permutations(&EVENTS);
    assert_eq!(permutations.len(), 720);
    for order in permutations {
        let mut fixture = LeaderFixture::new();
        for command in
            ["register-broker 1", "register-broker 2", "create-topic t partitions=2 rf=2"]
        {
            fixture.run_command(command);
        }
        for (step, event) in order.iter().enumerate() {
            let (prefix, image_before) = (&order[..=step], fixture.committed_image.clone());
            fixture.run_command(event);
            fixture.advance_time(1);
            let image = &fixture.committed_image;
            let [old_broker, new_broker] =
                [&image_before, image].map(|image| image.broker(BrokerId(1)).unwrap());
            match prefix {
                [.., "crash 1"] => assert!(new_broker.fenced, "{prefix:?}"),
                [.., "disconnect 1"] => {
                    assert_eq!(old_broker.fenced, new_broker.fenced, "{prefix:?}")
                }
                [.., "crash 1", "register-broker 1"] => {
                    assert!(new_broker.epoch > old_broker.epoch, "{prefix:?}")
                }
                _ => {}
            }
            assert!(!image.broker(BrokerId(2)).unwrap().fenced, "{prefix:?}");
            for partition in image.partitions() {
                let leader = partition.leader().and_then(|id| image.broker(id));
                assert!(leader.is_some_and(|broker| !broker.fenced), "{prefix:?}");
            }
        }
    }
}
