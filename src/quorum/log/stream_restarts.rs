//! Ends openraft's replication streams on request.
//!
//! openraft chooses between entries and a snapshot only when a stream begins, and ends a stream only after an error.
//! A stream that has reached an unreadable entry would send empty requests for ever. So it gets an error here, after
//! the log was purged beyond that entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::error::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{AnyError, OptionalSend};

use crate::quorum::openraft_types::{Member, TypeConfig, Vote};

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Counts the requested restarts. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct StreamRestarts(Arc<AtomicU64>);

impl StreamRestarts {
    /// Ends each open stream when it is next polled.
    pub(crate) fn restart_all(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// The same network, with streams that follow [`Self::restart_all`].
    pub(crate) fn wrap<N>(&self, network: N) -> RestartableNetwork<N> {
        RestartableNetwork { network, restarts: self.clone() }
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A network, or one of its clients.
pub(crate) struct RestartableNetwork<N> {
    network: N,
    restarts: StreamRestarts,
}

impl<N> RaftNetworkFactory<TypeConfig> for RestartableNetwork<N>
where
    N: RaftNetworkFactory<TypeConfig, Network: RaftNetworkV2<TypeConfig>>,
{
    type Network = RestartableNetwork<N::Network>;

    async fn new_client(&mut self, target: u64, member: &Member) -> Self::Network {
        self.restarts.wrap(self.network.new_client(target, member).await)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Self::Network {
        // Heartbeats read no entries, and are not restarted.
        StreamRestarts::default().wrap(self.network.new_heartbeat_client(target, member).await)
    }

    async fn new_snapshot_client(&mut self, target: u64, member: &Member) -> Self::Network {
        self.restarts.wrap(self.network.new_snapshot_client(target, member).await)
    }
}

impl<N: RaftNetworkV2<TypeConfig>> RaftNetworkV2<TypeConfig> for RestartableNetwork<N> {
    type SnapshotData = N::SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let restarts = &self.restarts;
        let count_at_start = restarts.count();
        let responses = self.network.stream_append(input, option);
        Box::pin(async move {
            let mut responses = responses.await?;
            let until_restart = stream::poll_fn(move |cx| {
                if restarts.count() == count_at_start {
                    return responses.poll_next_unpin(cx);
                }
                let reason = AnyError::error("the log was purged");
                Some(Err(Unreachable::new(&reason).into())).into()
            });
            Ok(until_restart.boxed())
        })
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        self.network.append_entries(request, option).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.network.vote(request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.network.pre_vote(request, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        self.network.transfer_leader(request, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, N::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.network.full_snapshot(vote, snapshot, cancel, option).await
    }

    fn backoff(&self) -> Option<Backoff> {
        self.network.backoff()
    }
}
