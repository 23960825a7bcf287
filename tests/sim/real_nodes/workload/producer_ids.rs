//! Producers ask for an id, and brokers for a block of ids. The check `producer ids` fails if an id is given out twice.

use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::{AllocateProducerIdsRequest, InitProducerIdRequest};

use super::sleep_up_to;
use crate::real_nodes_sim::cluster::Cluster;

const PRODUCER_PAUSE_MAX: Duration = Duration::from_secs(6);
/// It is so long that a snapshot often follows the last block.
const BROKER_PAUSE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn run(cluster: &Cluster) {
    let given_ids: RefCell<Vec<Range<i64>>> = RefCell::default();
    let note = |first: i64, count: i64| {
        if given_ids.borrow().iter().any(|it| it.start < first + count && first < it.end) {
            let text = format!("one of the {count} ids from {first} is given out twice");
            cluster.observed().fail_in_one_log("producer ids", &text);
        }
        given_ids.borrow_mut().push(first..first + count);
    };
    let producers = async {
        loop {
            sleep_up_to(PRODUCER_PAUSE_MAX).await;
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let response = cluster.send_to_any_node(4, request).await;
            if let Some(response) = response.filter(|it| it.error_code == 0) {
                note(response.producer_id.0, 1);
            }
        }
    };
    let brokers = async {
        loop {
            sleep_up_to(BROKER_PAUSE_MAX).await;
            let Some(request) = block_request(cluster) else { continue };
            let response = cluster.clients.send(cluster.last_leader(), 0, request, |it| it).await;
            if let Some(response) = response.unwrap().filter(|it| it.error_code == 0) {
                note(response.producer_id_start.0, response.producer_id_len.into());
            }
        }
    };
    tokio::join!(producers, brokers);
}

fn block_request(cluster: &Cluster) -> Option<AllocateProducerIdsRequest> {
    let image = cluster.leader_image()?;
    let broker = image.brokers().next()?;
    Some(
        AllocateProducerIdsRequest::default()
            .with_broker_id(broker.id)
            .with_broker_epoch(broker.epoch),
    )
}
