//! Opens a member's storage, and starts the parts of its ledger.

use std::sync::Arc;

use bessemer_domain::State;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Ledger;
use crate::catch_up::CatchUp;
use crate::conversion::Converter;
use crate::form::{Bootstrap, Leadership};
use crate::home::LedgerThread;
use crate::log::LogStore;
use crate::machine::StateMachine;
use crate::membership::Changer;
use crate::network::{
    Clients, Dialler, MESSAGE_BYTES_MAX, Network, PeerService, RaftServiceServer,
};
use crate::propose::Proposer;
use crate::raft::Raft;
use crate::read::Reader;
use crate::recovery::recover;
use crate::removal::Removal;
use crate::route::Route;
use crate::standing::{MemberIdentity, history_of};
use crate::store::{Store, interrupted};
use crate::view::View;
use crate::{Config, OpenError, data_dir};

type Adjust = Box<dyn FnOnce(&State, &mut Config) + Send>;

impl Ledger {
    /// Opens this member's log and store, and starts Raft. Mount the returned service on the
    /// listener at this member's address. Drop the service and every clone before reopening the
    /// directory.
    ///
    /// A member without data queries its configured peers. If all are new, the one with the lowest
    /// id bootstraps the cluster. If a cluster exists, the member waits to be added.
    ///
    /// `adjust` fits the timeouts to the stored state, before Raft starts.
    ///
    /// # Errors
    /// If the configuration is invalid, stored data is damaged, or the directory is unusable, in
    /// use or another member's.
    pub async fn open(
        config: Config,
        adjust: impl FnOnce(&State, &mut Config) + Send + 'static,
    ) -> Result<(Self, RaftServiceServer), OpenError> {
        config.check()?;
        let thread = |source: std::io::Error| OpenError::Raft { reason: source.to_string() };
        let ledger_thread = Arc::new(LedgerThread::start().map_err(thread)?);
        ledger_thread
            .spawn(Self::open_boxed(config, Arc::clone(&ledger_thread), Box::new(adjust)))
            .await
            .map_err(|lost| thread(lost.into()))?
    }

    /// An `async fn` is compiled in the crate that awaits it. This function keeps all of Raft in
    /// this crate, and so at this crate's optimization level.
    #[inline(never)]
    fn open_boxed(
        config: Config,
        ledger_thread: Arc<LedgerThread>,
        adjust: Adjust,
    ) -> BoxFuture<'static, Result<(Self, RaftServiceServer), OpenError>> {
        Self::open_at(config, ledger_thread, adjust).boxed()
    }

    #[expect(clippy::too_many_lines, reason = "the one place that sees every part")]
    async fn open_at(
        mut config: Config,
        ledger_thread: Arc<LedgerThread>,
        adjust: Adjust,
    ) -> Result<(Self, RaftServiceServer), OpenError> {
        let (tasks, stopping) = (TaskTracker::new(), CancellationToken::new());
        let (store, log) = open_storage(&config, tasks.token()).await?;
        let (mut machine, views) = StateMachine::open(Arc::clone(&store), tasks.token())?;
        if views.view.reached().unconverted.is_some() && !log.was_closed() {
            interrupted::mark(&config.data_dir)
                .map_err(|source| OpenError::DataDir { path: config.data_dir.clone(), source })?;
        }
        let identity = MemberIdentity::open(&config.data_dir, config.member_id)?;
        recover(log.clone(), &mut machine, &store, &views.view).await?;
        views.view.look(|state| adjust(state, &mut config));
        config.check()?;
        views.view.look(|state| identity.expect_cluster(config.cluster_id, state));
        let data_dir = |source| OpenError::DataDir { path: config.data_dir.clone(), source };
        if let Some(history) = views.view.look(history_of) {
            identity.store_history(&history).map_err(data_dir)?;
        }
        let moved = crate::network::Moved::default();
        if config.members_moved {
            moved.send_replace(config.members.clone());
        }
        let dialler = Dialler {
            transport: config.transport.clone(),
            history: identity.history(),
            moved: moved.clone(),
        };
        let clients = Clients::new(dialler);
        let network = Network::new(
            clients.clone(),
            config.silence_max(),
            Arc::clone(&store),
            stopping.clone(),
            tasks.token(),
        );
        let awaited = network.awaited.clone();
        let is_empty = log.clone().get_log_state().await.map_err(data_dir)?.last_log_id.is_none()
            && views.view.reached().last_applied.is_none();
        let catch_up = CatchUp::begin(&config.data_dir, is_empty).map_err(data_dir)?;
        let mut raft_config = config.raft()?;
        Arc::make_mut(&mut raft_config).enable_elect = catch_up.is_none();
        let raft = Raft::new(config.member_id, raft_config, network, log.clone(), machine)
            .await
            .map_err(|fatal| OpenError::Raft { reason: fatal.to_string() })?;
        if matches!(raft.is_initialized().await, Ok(true)) {
            identity.admit().map_err(data_dir)?;
        }
        let check_quorum = crate::check_quorum::run(raft.clone(), config.election_timeout.end);
        tasks.spawn(stopping.clone().run_until_cancelled_owned(check_quorum));
        let route = Route::new(config.member_id, raft, clients, config.silence_max());
        let changer = Changer::new(route.clone(), moved);
        let (proposer, packer) =
            Proposer::new(route.clone(), views.view.clone(), config.propose_timeout);
        let (reader, confirmer) =
            Reader::new(route.clone(), views.view.clone(), config.read_timeout);
        if let Some(catch_up) = catch_up {
            let run = catch_up.run(
                route.clone(),
                reader.clone(),
                config.members.keys().copied().collect(),
            );
            tasks.spawn(stopping.clone().run_until_cancelled_owned(run));
        }
        let (leadership, led) = Leadership::new(route.clone(), views.view.clone());
        let formation = Bootstrap {
            route: route.clone(),
            members: config.members,
            cluster_id: config.cluster_id,
            view: views.view.clone(),
            leadership: led.clone(),
            proposer: proposer.clone(),
            identity: identity.clone(),
        };
        let (missing, missing_voters) = watch::channel(Vec::new());
        let converter = Converter {
            route: route.clone(),
            view: views.view.clone(),
            store: Arc::clone(&store),
            log,
            identity: identity.clone(),
            missing,
        };
        tasks.spawn(stopping.clone().run_until_cancelled_owned(converter.run()));
        tasks.spawn(packer.run(stopping.clone()));
        tasks.spawn(confirmer.run(stopping.clone()));
        tasks.spawn(leadership.run(stopping.clone()));
        tasks.spawn(formation.run(stopping.clone()));
        tasks.spawn(
            Removal { route: route.clone(), identity: identity.clone() }.run(stopping.clone()),
        );
        tasks.spawn(note_history(identity.clone(), views.view.clone(), stopping.clone()));
        let service = PeerService {
            route: route.clone(),
            store: Arc::clone(&store),
            proposer: proposer.clone(),
            view: views.view.clone(),
            reader: reader.clone(),
            changer: changer.clone(),
            identity: identity.clone(),
            awaited,
            receiving: Arc::default(),
            stopping: stopping.clone(),
        };
        let service = RaftServiceServer::new(service)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let ledger = Self {
            route,
            store,
            proposer,
            reader,
            changer,
            identity,
            views,
            leadership: led,
            missing: missing_voters,
            propose_timeout: config.propose_timeout,
            tasks,
            stopping,
            ledger_thread,
        };
        Ok((ledger, service))
    }
}

/// Stores the history id once it is known. It can change only while the member is stopped.
async fn note_history(identity: MemberIdentity, view: View, stopping: CancellationToken) {
    let learnt = async {
        view.until(|reached| reached.is_named).await;
        view.look(history_of)
    };
    let Some(Some(history)) = stopping.run_until_cancelled(learnt).await else { return };
    let noting = identity.clone();
    let noted = tokio::task::spawn_blocking(move || noting.store_history(&history)).await;
    if let Ok(Err(error)) = noted {
        identity.refuse(format!("cannot write the file `member` in the data directory: {error}"));
    }
}

pub(crate) async fn open_storage(
    config: &Config,
    in_use: TaskTrackerToken,
) -> Result<(Arc<Store>, LogStore), OpenError> {
    let (dir, cache_bytes) = (config.data_dir.clone(), config.cache_bytes);
    let file_bytes = config.event_file_bytes;
    let opening = tokio::task::spawn_blocking(move || {
        let log_dir = dir.join("log");
        data_dir::create(&dir)
            .and_then(|()| data_dir::check_whole(&dir))
            .and_then(|()| std::fs::create_dir_all(&log_dir))
            .map_err(|source| OpenError::DataDir { path: dir.clone(), source })?;
        let log = LogStore::open(&log_dir, in_use)?;
        Ok((Arc::new(Store::open(&dir, cache_bytes, file_bytes)?), log))
    });
    opening.await.map_err(|error| OpenError::Raft { reason: error.to_string() })?
}
