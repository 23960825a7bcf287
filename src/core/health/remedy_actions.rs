//! The name, the risk and the text of everything that the status can advise. `remedies.rs` explains the placeholders.
//!
//! `tests/sim/real_nodes/operator/remedy_tests.rs` names the test that performs each action.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ActionRisk {
    Harmless,
    GrantsRights,
    /// It moves leaders, which can lose the records that their followers have not copied.
    MovesLeaders,
    /// It loses nothing that other nodes lack, but cannot simply be undone. Its text has a condition.
    Fallback,
    /// It is a fallback, and it can lose this.
    Loses(&'static str),
}

pub(super) struct ActionRow {
    pub(super) name: &'static str,
    pub(super) risk: ActionRisk,
    pub(super) text: &'static str,
    /// It changes nothing if the action can lose records or stop a working broker. The plan or the
    /// check judges the safety, because it sees the state at the time of the action.
    pub(super) command: Option<&'static str>,
    /// A shorter text for the list of next steps.
    pub(super) step: Option<&'static str>,
}

macro_rules! remedy_actions {
    ($($action:ident, $name:literal, $risk:expr, $text:literal $(, command: $command:expr)? $(, step: $step:literal)?;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RemedyAction { $($action),* }

        impl RemedyAction {
            pub const ALL: &[Self] = &[$(Self::$action),*];

            pub(super) fn row(self) -> ActionRow {
                use ActionRisk::*;
                match self {
                    $(Self::$action => ActionRow {
                        name: $name,
                        risk: $risk,
                        text: $text,
                        command: [$($command)?].into_iter().next(),
                        step: [$($step)?].into_iter().next(),
                    }),*
                }
            }
        }
    };
}

impl RemedyAction {
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// `None`: it is an action of a later release.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name() == name)
    }
}

const STOP_CHECK: &str = "yakt can-stop {id}";

remedy_actions! {
    AskAgain, "ask_again", Harmless, "Ask again in 5 s, and stop no other node meanwhile.";
    AskController, "ask_controller", Harmless, "Ask {controller} for the status, and start it if it is down.";
    WaitForControllers, "wait_for_controllers", Harmless,
        "Wait until {controller} {has|have} caught up, and stop no other controller meanwhile.";
    ReadControllerLogs, "read_controller_logs", Harmless, "If this lasts, see the {log|logs} of {controller}.";
    StartControllers, "start_controllers", Harmless,
        "Start {controller}. If {it|one} exits, its log says why. If it runs, check its listeners, its disk and the firewall.",
        step: "Start {controller}. If {it|one} runs, check its listeners, its disk and the firewall.";
    CheckControllers, "check_controllers", Harmless,
        "Check whether {controller} {runs|run}. If {it|one} does not, start it. If it does, \
         check its host for pauses and a hanging disk, and DNS and the firewalls at both ends.",
        step: "Start {controller}, or check {its host|their hosts} for pauses, hanging disks, DNS and firewalls.";
    CorrectControllerLogin, "correct_controller_login", Harmless,
        "Run {command} with the {file|files} of {controller}, and correct the certificate or the password that it names.",
        command: "yakt doctor FILE";
    CorrectLoginAtBrokers, "correct_login_at_brokers", Harmless,
        "Run {command} on {controller}, and correct the password or the certificate that it names. A changed file of \
         yakt.moves.client.config needs no restart.",
        command: "yakt doctor FILE";
    CorrectControllerIdentity, "correct_controller_identity", Harmless,
        "Check node.id, the data directory and the cluster id, also in /etc/default/yakt, of what runs at the {address|addresses} of {controller}.";
    MountControllerDisks, "mount_controller_disks", Harmless,
        "If {controller} still {has its disk|have their disks}, stop {it|all of them}, mount {that disk|these disks} or correct log.dirs, and start {it|them}.";
    CorrectVoters, "correct_voters", Harmless,
        "Give all voters the same controller.quorum.voters or --initial-controllers, and restart those that you change. {detail}";
    CorrectMovedController, "correct_moved_controller", Harmless,
        "If {controller} has moved alone, give it the present addresses of the other voters in controller.quorum.voters, and \
         restart it. Its log has {detail}. Do not do that on a copy of a cluster, or if all voters have moved.";
    ReplaceControllerDirectory, "replace_controller_directory", Fallback,
        "If the data of {controller} is lost or damaged, let {it|one at a time} copy the metadata again: see docs/lost-controller.md.";
    RemoveController, "remove_controller", Fallback,
        "If {it|one} is no longer needed, remove it with {command}.",
        command: "yakt remove-controller {id}";
    RecoverQuorum, "recover_quorum", Loses("the changes that the chosen copy of the metadata lacks"),
        "Only if a majority of the voters has lost its disks permanently, use {command}: see docs/lost-quorum.md.",
        command: "yakt recover";
    CompareControllers, "compare_controllers", Harmless,
        "Ask each controller for its status, to find the log that has your topics and the most living brokers.";
    KeepOneLog, "keep_one_log", Loses("the changes in the other log, and the records that were written under them"),
        "Then keep only that log, as that section says. If several controllers lead, stop the brokers first, because they could mix the logs.";
    StopOldControllers, "stop_old_controllers", Harmless,
        "Stop them at once, and prevent them from starting: brokers may register with them, and mark replicas stray. The log names them.";
    CheckControllerDisks, "check_controller_disks", Harmless,
        "Check the metadata {disk|disks} of {controller}, and what else writes there.";
    CheckControllerLinks, "check_controller_links", Harmless,
        "Check the network of {controller}: packet loss, the MTU, firewalls, NATs and DNS.";
    CheckControllerPauses, "check_controller_pauses", Harmless,
        "Check the controllers for pauses, lack of CPU and packet loss, or raise controller.quorum.election.timeout.ms and \
         controller.quorum.fetch.timeout.ms above the longest pause.";
    CorrectAdvertisedAddress, "correct_advertised_address", Harmless,
        "If advertised.listeners of that voter is wrong, correct it, and restart the voter.";
    CheckNameServers, "check_name_servers", Harmless, "Check the name servers of {controller}.";
    SynchronizeClocks, "synchronize_clocks", Harmless,
        "Synchronize the clocks of all controllers, for example with NTP. A majority of them can be wrong, too.";
    FreeDiskSpace, "free_disk_space", Harmless,
        "Free space on the metadata {disk|disks} of {controller}, but delete none of a controller's files.";
    ReplaceCertificate, "replace_certificate", Harmless,
        "Replace the certificate, or its CA if the log or {command} names that. A running controller loads the new file automatically.",
        command: "yakt doctor FILE";
    CorrectSetting, "correct_setting", Harmless, "{detail}";
    FinishMigration, "finish_migration", Harmless, "Give brokers the addresses of the new controllers, then stop these nodes.";

    StartBrokers, "start_brokers", Harmless,
        "Start {broker}. If {it|one} exits or stays fenced, its log says why.",
        step: "Start {broker}.";
    CheckBrokers, "check_brokers", Harmless,
        "Check whether {broker} {runs|run}. If {it|one} does not, start it. If it does, see its log, and check its connection to the controllers.",
        step: "Start {broker}, or check {its connection|their connections} to the controllers.";
    SetBootstrapServers, "set_bootstrap_servers", Harmless,
        "Set controller.quorum.bootstrap.servers={detail} on {broker}, and start or restart {it|them}. A changed \
         controller.quorum.voters is not enough.";
    CorrectBrokerLogin, "correct_broker_login", Harmless,
        "Logins from the {host|hosts} of {broker} fail, and the log of the leader says why. If {it runs|they run}, correct the password, \
         the certificate or the security protocol, and restart {it|them}. If {it|one} is down, start it.";
    RestartUnregisteredBrokers, "restart_unregistered_brokers", Harmless,
        "Restart {broker}, unless {it is|they are} just starting. The stop can take five minutes, because no controller confirms it.";
    WaitForBrokers, "wait_for_brokers", Harmless,
        "{Broker} {runs, and is|run, and are} starting or stopping. If that lasts, see {its log|their logs}.";
    WaitForReplicas, "wait_for_replicas", Harmless,
        "{Broker} {runs: wait until it has|run: wait until they have} caught up. If {it does not, see its log|they do not, see their logs}, \
         and check the network to the leaders.",
        step: "Wait until {broker} {has|have} caught up, or check {its log|their logs} and the network.";
    ReplaceStandIns, "replace_stand_ins", Harmless,
        "Replicas cannot catch up, because {broker} {is a stand-in, which stores|are stand-ins, which store} no records. Start \
         {a Kafka broker with its id|Kafka brokers with their ids}.";
    RaiseThrottle, "raise_throttle", Harmless,
        "A replication throttle on {broker} delays the replicas. Unless it is intended, raise it{| on each}, in bytes per second: {command}.",
        command: "kafka-configs.sh --bootstrap-server BROKER --alter --entity-type brokers --entity-name {id} \
                  --add-config leader.replication.throttled.rate=RATE,follower.replication.throttled.rate=RATE";
    FinishReassignment, "finish_reassignment", Harmless,
        "Writes wait for a reassignment to {broker}. Raise its throttle, or cancel it: see docs/balance.md.";
    FreeBrokerDiskSpace, "free_broker_disk_space", Harmless,
        "The {disk|disks} of {broker} {was|were} nearly full. Free space there, but delete no file in a log directory.";
    ReplaceBrokerCertificate, "replace_broker_certificate", Harmless,
        "Replace the {certificate|certificates} of {broker}, and restart {it|each} if {command} agrees. If it refuses, see docs/maintain.md. \
         After a change without a restart, GET /v1/disks checks the certificates again.",
        command: STOP_CHECK;
    RepairCause, "repair_cause", Harmless, "{Broker} {has a problem of its own|have problems of their own}: repair that first.";
    CheckBrokerHosts, "check_broker_hosts", Harmless, "Check the disks, the network and the load of {broker}.";
    CheckBrokerListeners, "check_broker_listeners", Harmless, "Check the network and the firewalls at the listeners of {broker}.";
    CorrectBrokerAddress, "correct_broker_address", Harmless,
        "Compare advertised.listeners of {broker} with {its host|their hosts}. Correct each wrong file, and restart its broker \
         if {command} agrees. If it refuses, see docs/maintain.md.",
        command: STOP_CHECK;
    StopClonedBroker, "stop_cloned_broker", Harmless,
        "If {broker} {runs on a cloned disk, stop it|run on cloned disks, stop them} at once: see docs/recover.md. Otherwise \
         correct the controllers in {its file, and restart it|their files, and restart each} if {command} agrees.",
        command: STOP_CHECK;
    CorrectStoredConfig, "correct_stored_config", Harmless,
        "The log of {broker} has the cause. Store a value that {it accepts|they accept}, or delete the key, with \
         kafka-configs.sh --bootstrap-server. Check the retention first, because all stored values then take effect.";
    CheckRack, "check_rack", Harmless,
        "Check the power and the network of {broker}. Stop no broker of another rack meanwhile.",
        step: "Check the power and network of {broker}.";
    RestartBrokers, "restart_brokers", Harmless,
        "If {its log shows|their logs show} no other cause, restart {broker}{|, one at a time,} if {command} agrees.",
        command: STOP_CHECK;
    DemoteBroker, "demote_broker", MovesLeaders,
        "To move the leaders away from {broker}, read the plan of {command}, and confirm it.",
        command: "yakt demote {id}";
    StopBroker, "stop_broker", MovesLeaders,
        "If {command} agrees, stop {broker} with SIGTERM, which moves its leaders.",
        command: STOP_CHECK;
    StopFlappingBroker, "stop_flapping_broker", Harmless,
        "Stop {broker} if {command} agrees, and keep it stopped until you have found the cause: pauses, crashes, or its network.",
        command: STOP_CHECK;
    EndDemotion, "end_demotion", Harmless,
        "After the maintenance, use {command}.",
        command: "yakt demote {id} --cancel";
    AllowLogQueries, "allow_log_queries", Harmless,
        "Let the controllers ask {broker} for {its|their} logs, so that they can elect on their own. On a controller, {command} \
         checks the connection and the login.",
        command: "yakt doctor FILE";
    ShowElection, "show_election", Harmless,
        "If this lasts, {command} shows the candidates and what an election could lose.",
        command: "yakt elect",
        step: "If partitions stay offline, read the plan of {command}.";
    ElectLeaders, "elect_leaders", Loses("the records that only the missing replicas have"),
        "Only if {broker} cannot return with {its|their} disks, read the plan of {command}, and confirm it as docs/lost-broker.md describes.",
        command: "yakt elect";
    ElectNamedBroker, "elect_named_broker", Loses("the records that this broker lacks, because the other replicas delete them"),
        "If the logs cannot be compared, you must name the broker that has the records: {command}.",
        command: "yakt elect --topic TOPIC --partition N --broker ID";
    ReplaceBroker, "replace_broker", Loses("the records of which it has the only copy"),
        "If a broker is lost permanently, replace or decommission it: see docs/lost-broker.md.";
    CheckLogDirs, "check_log_dirs", Harmless,
        "The broker's log says whether the directory is full, not mounted, not writable or damaged. Repair that, and restart the broker \
         if {command} agrees. If it refuses, see docs/maintain.md.",
        command: STOP_CHECK;
    ReplaceBrokerDisk, "replace_broker_disk", Loses("the records of which that disk has the only copy"),
        "Only if the disk is damaged, replace it: see docs/lost-broker.md.";
    AdmitDivergedBroker, "admit_diverged_broker", Loses("the partitions that the controllers do not know"),
        "Only if you do not need the missing topics, stop the broker, and run {command} on its host, which lists them.",
        command: "yakt let-go -c FILE";
    CorrectRegistration, "correct_registration", Harmless, "{Broker}: {detail}";
    GrantClusterAction, "grant_cluster_action", GrantsRights, "{Broker}: {detail}";
    CorrectBrokersControllers, "correct_brokers_controllers", Harmless,
        "If {|one of }{broker} belongs to another cluster, correct the addresses of its controllers. Do not edit meta.properties: it would discard its partitions.";
    FormatBroker, "format_broker", Loses("everything in these directories"),
        "If {|one of }{broker} has no data, stop it, empty its directories, and run {command}.",
        command: "kafka-storage.sh format -t {detail} -c FILE --no-initial-controllers";
    AllowInternalTopic, "allow_internal_topic", Harmless, "{detail}";
    InformTopicOwners, "inform_topic_owners", Harmless,
        "Inform the owners of the topics. {command} shows the elections.",
        command: "yakt tail";
    ShowMoves, "show_moves", Harmless,
        "{command} shows the reasons and their remedies.",
        command: "yakt moves";
    CorrectPolicy, "correct_policy", Harmless,
        "{command} shows the reason. Store a valid file with `yakt policy --file`.",
        command: "yakt policy";
    RaiseSegmentBytes, "raise_segment_bytes", Harmless,
        "Before you upgrade a broker, set segment.bytes of these topics to 1048576 or more, or delete the key.";
}
