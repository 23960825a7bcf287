//! What controllers compare with each other: their clocks and their states. The reports travel with the exchange of formats
//! (`membership/peer_status_exchange.rs`), and `membership/peer_comparison.rs` acts on the results.

pub(super) mod image_capture;
pub(super) mod quorum_clock;
pub(super) mod state_hashes;
pub(super) mod comparison_report;
