//! `yakt status`: shows whether quorum, brokers and partitions are healthy, on one screen.

mod line_wrapping;
mod problem_list;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use self::line_wrapping::{terminal_width, wrap_lines};
use self::problem_list::{format_problems_and_steps, format_problems_with_hints};
use super::backup::parse_bounded_duration;
use super::cluster_args::ClusterArgs;
use super::waiting::TimeLimit;
use super::{block_on, print_line};
use crate::admin::inspect::{self, ClusterStatus, ProbedVoter, QuorumStatus, VoterStatus};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::cluster_address::ClusterAddress;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::{count_text, first_ids};
use yakt_core::health::{HealthAssessment, HealthNote, ProblemKind, next_steps};
use yakt_core::observations::observer_report::ObserverReport;
use yakt_core::settings::Settings;

/// Exit status if there are problems; 1 means that no controller answered.
const EXIT_UNHEALTHY: u8 = 2;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// Wait until the cluster is healthy, also while no controller answers; at most for this time, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration)]
    wait: Option<Option<Duration>>,
    /// Show all evidence and all remedies of each problem, also the fallbacks.
    #[arg(short, long)]
    verbose: bool,
    /// Print the status as JSON, for scripts.
    #[arg(long)]
    json: bool,
}

/// Prints the state of the cluster. The exit status is 0 if it is healthy, 2 if not, and 1 if no controller
/// answers.
pub(super) fn run_status(args: &StatusArgs) -> anyhow::Result<ExitCode> {
    let (cluster, limit) = (&args.cluster_options, TimeLimit::of_wait(args.wait));
    let source = Cell::new(Some(cluster.listeners()?));
    // After an error the protocol is detected again, because an address that did not answer may not have shown it.
    let request = async || {
        let known_source = source.take().map_or_else(|| cluster.listeners(), Ok)?;
        let result = Box::pin(fetch_status(cluster, &known_source)).await;
        result.inspect(|_| source.set(Some(known_source)))
    };
    let (status, probed_voters) = block_on(async {
        let obstacle = |(status, ..): &(ClusterStatus, _)| {
            let summaries: Vec<_> = status.health.problems.iter().map(|it| &*it.summary).collect();
            (!summaries.is_empty()).then(|| summaries.join(". "))
        };
        limit.repeat_request(request().await, &request, obstacle).await
    })??;
    print_line(&if args.json {
        format_json(&status, &probed_voters)?
    } else {
        let text = format_status(&status, &probed_voters, args.verbose);
        terminal_width().map(|width| wrap_lines(&text, width)).unwrap_or(text)
    })?;
    let is_healthy = status.health.problems.is_empty();
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::from(EXIT_UNHEALTHY) })
}

/// What the command prints with `--verbose`.
pub(super) fn status_text(cluster: &ClusterArgs) -> anyhow::Result<String> {
    let (status, probed_voters) = block_on(fetch_status(cluster, &cluster.listeners()?))??;
    Ok(format_status(&status, &probed_voters, true))
}

/// The state of the cluster. The voters are probed if YAKt's controllers have no leader.
async fn fetch_status(
    cluster: &ClusterArgs,
    source: &ClusterAddress,
) -> anyhow::Result<(ClusterStatus, Vec<ProbedVoter>)> {
    let status = match source {
        ClusterAddress::Http(client) => inspect::status_over_http(client).await?,
        ClusterAddress::Controllers(controllers) => inspect::status(controllers).await?,
    };
    if status.quorum.is_some() || status.observer.is_some() {
        return Ok((status, Vec::new()));
    }
    let security = match source {
        ClusterAddress::Controllers(controllers) => controllers.security.clone(),
        ClusterAddress::Http(_) => {
            let settings = Settings::default();
            BootstrapControllers::find(Some(Vec::new()), None, cluster.command_config(), &settings)?
                .security
        }
    };
    let voters = inspect::probe_voters(&status.voters, &security, &status.cluster_id).await;
    Ok((status, voters))
}

/// The fields of `/v1/health`, and what the screen shows.
fn format_json(status: &ClusterStatus, probed_voters: &[ProbedVoter]) -> anyhow::Result<String> {
    let ClusterStatus { observer, versions, health, .. } = status;
    let HealthAssessment { claims, remedies, causes, notes, .. } = health;
    let quorum = status.quorum.as_ref().map(|quorum| {
        let voters = quorum.voters.iter().map(|voter| {
            json!({
                "id": voter.id.0,
                "address": voter.address,
                "lag": voter.lag,
                "behind_ms": voter.behind_ms,
                "version": versions.get(&voter.id.0),
            })
        });
        json!({
            "leader": quorum.leader.0,
            "epoch": quorum.epoch,
            "voters": voters.collect::<Vec<_>>(),
        })
    });
    let brokers =
        status.brokers.iter().map(|(id, is_fenced)| json!({"id": id.0, "fenced": is_fenced}));
    let mut document = json!({
        "status": health.status(),
        "node_id": health.node_id,
        "is_complete": health.is_complete,
        "problems": health.problems,
        "claims": claims,
        "remedies": remedies,
        "steps": next_steps(remedies),
        "causes": causes,
        "moves": health.moves,
        "cluster_id": status.cluster_id,
        "quorum": quorum,
        "brokers": brokers.collect::<Vec<_>>(),
        "topics": status.topics,
        "partitions": status.partitions,
    });
    if let Some(observer) = observer {
        document["observer"] = serde_json::to_value(observer)?;
    }
    if !notes.is_empty() {
        document["notes"] = notes.iter().map(HealthNote::full_text).collect();
    }
    if !probed_voters.is_empty() {
        document["probed_voters"] = serde_json::to_value(probed_voters)?;
    }
    Ok(serde_json::to_string_pretty(&document)?)
}

/// The status as text, on one screen. All text of the response is escaped, because it can come from any release.
fn format_status(
    status: &ClusterStatus,
    probed_voters: &[ProbedVoter],
    is_verbose: bool,
) -> String {
    let observer = status.observer.as_ref();
    let mut text = format!("Cluster     {}\n", escape_line(&status.cluster_id));
    text += &match &status.quorum {
        Some(quorum) => format_quorum(quorum) + &format_versions(quorum, status),
        None => format_leaderless_quorum(probed_voters),
    };
    let ClusterStatus {
        topics,
        partitions,
        leaderless: leaderless_count,
        under_replicated: under_replicated_count,
        health,
        ..
    } = status;
    let topics = count_text(*topics, "topic");
    if observer.is_some_and(|report| report.confirmed_at.is_none()) && status.brokers.is_empty() {
        text += "Brokers     unknown: only a leader sends the metadata log\n";
    } else {
        text += &format_brokers(status);
        text += &format!(
            "Partitions  {partitions} in {topics}; {leaderless_count} without a leader, {under_replicated_count} with \
         replicas out of sync\n"
        );
    }
    if status.quorum.is_none() && observer.is_none() {
        text += "Note        Without a leader, these figures are from one controller's copy, and can be outdated.\n";
    }
    text.extend(
        health.notes.iter().map(|note| format!("Note        {}\n", escape_line(&note.full_text()))),
    );
    text.extend(observer.map(format_observer_report));
    text.extend(health.moves.iter().map(|moves| format!("Moves       {}\n", escape_line(moves))));
    if health.problems.is_empty() {
        return text + "Cluster is healthy.";
    }
    let format = if is_verbose { format_problems_with_hints } else { format_problems_and_steps };
    text + "Problems\n" + &format(health).join("\n")
}

/// The lines about a cluster whose controllers are Apache's.
pub(super) fn format_observer_report(report: &ObserverReport) -> String {
    let mut text =
        "Observed    from the metadata log, which has neither authors nor heartbeats\n".to_owned();
    text.extend(
        report
            .gap
            .map(|gap| format!("History     has a gap from offset {} to {}\n", gap.from, gap.to)),
    );
    if report.confirmed_at.is_none() {
        return text;
    }
    text += match report.migration_obstacles.as_slice() {
        [] => "Migration   no obstacles found: see docs/migrate.md\n",
        _ => "Migration   not possible yet: see docs/migrate.md\n",
    };
    for (kind, findings) in
        [("Obstacle", &report.migration_obstacles), ("Warning", &report.migration_warnings)]
    {
        text.extend(
            findings.iter().map(|it| format!("            {kind}: {}.\n", escape_line(it))),
        );
    }
    text
}

/// One line with the voters of each version. Apache's controllers do not tell versions.
fn format_versions(quorum: &QuorumStatus, status: &ClusterStatus) -> String {
    if status.versions.is_empty() {
        return String::new();
    }
    let mut voters_by_version: BTreeMap<&str, Vec<BrokerId>> = BTreeMap::new();
    for voter in &quorum.voters {
        let version = status.versions.get(&voter.id.0).map_or("unknown", String::as_str);
        voters_by_version.entry(version).or_default().push(voter.id);
    }
    let groups = voters_by_version.iter().map(|(version, ids)| {
        format!("{} on {}", escape_line(version), first_ids(ids.iter().copied()))
    });
    format!("Version     {}\n", groups.collect::<Vec<_>>().join("; "))
}

fn format_leaderless_quorum(voters: &[ProbedVoter]) -> String {
    if voters.is_empty() {
        return "Quorum      no leader\n".to_owned();
    }
    let answer_count = voters.iter().filter(|voter| voter.error.is_none()).count();
    let majority = voters.len() / 2 + 1;
    let mut text = format!(
        "Quorum      no leader; {answer_count} of {} voters answer this command, and a majority is {majority}\n",
        voters.len()
    );
    for ProbedVoter { id, address, error, is_unknown } in voters {
        let address = address.as_deref().unwrap_or("address not known");
        let state = match error {
            None => "answers".to_owned(),
            Some(reason) if *is_unknown => format!("unknown: {reason}"),
            Some(error) => format!("no answer: {error}"),
        };
        text += &format!("            {id}  {}\n", escape_line(&format!("{address}  {state}")));
    }
    text
}

fn format_quorum(quorum: &QuorumStatus) -> String {
    let QuorumStatus { leader, epoch, voters, is_by_leader, .. } = quorum;
    if !is_by_leader {
        let voters: Vec<_> = voters.iter().map(|voter| voter.id).collect();
        return format!(
            "Quorum      node {} leads in epoch {epoch}; ask it for the state of the voters: {}\n",
            leader.0,
            first_ids(voters.iter().copied())
        );
    }
    let in_sync = voters.iter().filter(|voter| voter.id == *leader || !voter.is_behind()).count();
    let mut text = format!(
        "Quorum      node {} leads in epoch {epoch}; {in_sync} of {} voters are up to date\n",
        leader.0,
        voters.len()
    );
    for voter in voters {
        let VoterStatus { id, address, lag, behind_ms } = voter;
        let state = match behind_ms {
            _ if id == leader => "leads".to_owned(),
            Some(_) if !voter.is_behind() => "follows".to_owned(),
            Some(ms) => format!("lags by {lag} records for {} s", ms / 1_000),
            None => "no fetch received by this leader".to_owned(),
        };
        let address = escape_line(address.as_deref().unwrap_or("address not known"));
        text += &format!("            {}  {address}  {state}\n", id.0);
    }
    text
}

fn format_brokers(ClusterStatus { brokers, health, .. }: &ClusterStatus) -> String {
    let fenced_ids: Vec<_> =
        brokers.iter().filter(|broker| broker.1).map(|broker| broker.0).collect();
    if brokers.is_empty() {
        return "Brokers     none has registered\n".to_owned();
    }
    let unconfirmed_count =
        health.problem(ProblemKind::UnconfirmedBrokers).map_or(0, |it| it.count);
    let alive_count = (brokers.len() - fenced_ids.len()).saturating_sub(unconfirmed_count);
    let mut text = format!("Brokers     {alive_count} of {} are alive", brokers.len());
    if unconfirmed_count > 0 {
        text += &format!("; {unconfirmed_count} unconfirmed");
    }
    if !fenced_ids.is_empty() {
        text += &format!("; fenced: {}", first_ids(fenced_ids.iter().copied()));
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::ConfigResource;
    use yakt_core::health::NoteKind;
    use yakt_core::health::{BrokerEvidence, HealthEvidence, NodeReport, assess};
    use yakt_core::rules::test_cluster::TestCluster;

    fn voter_status(id: i32, lag: i64, behind_ms: Option<i64>) -> VoterStatus {
        VoterStatus { id: BrokerId(id), address: Some(format!("c{id}:9093")), lag, behind_ms }
    }

    #[test]
    fn status_shows_health_and_problems() {
        let voters = vec![
            voter_status(1, 0, Some(0)),
            voter_status(2, 0, Some(400)),
            voter_status(3, 0, Some(12)),
        ];
        let quorum =
            QuorumStatus { leader: BrokerId(1), epoch: 3, is_by_leader: true, now: 0, voters };
        let mut status = ClusterStatus {
            cluster_id: "abc".to_owned(),
            quorum: Some(quorum),
            brokers: vec![(BrokerId(101), false), (BrokerId(102), false)],
            topics: 2,
            partitions: 12,
            ..ClusterStatus::default()
        };
        expect_test::expect![[r#"
            Cluster     abc
            Quorum      node 1 leads in epoch 3; 3 of 3 voters are up to date
                        1  c1:9093  leads
                        2  c2:9093  follows
                        3  c3:9093  follows
            Brokers     2 of 2 are alive
            Partitions  12 in 2 topics; 0 without a leader, 0 with replicas out of sync
            Cluster is healthy."#]]
        .assert_eq(&format_status(&status, &[], false));

        let versions = [(1, "0.3.0 (commit 1)".to_owned()), (3, "0.3.0 (commit 1)".to_owned())];
        status.versions = versions.into();
        let text = format_status(&status, &[], false);
        assert!(text.contains("\nVersion     0.3.0 (commit 1) on 1, 3; unknown on 2\n"), "{text}");

        let quorum = status.quorum.as_mut().unwrap();
        quorum.voters[1] = voter_status(2, 70, Some(12_000));
        quorum.voters[2] = voter_status(3, 99, None);
        status.brokers[1].1 = true;
        (status.leaderless, status.under_replicated) = (1, 6);
        status.versions.clear();
        status.health = HealthAssessment::without_leader();
        expect_test::expect![[r#"
            Cluster     abc
            Quorum      node 1 leads in epoch 3; 1 of 3 voters are up to date
                        1  c1:9093  leads
                        2  c2:9093  lags by 70 records for 12 s
                        3  c3:9093  no fetch received by this leader
            Brokers     1 of 2 are alive; fenced: 102
            Partitions  12 in 2 topics; 1 without a leader, 6 with replicas out of sync
        "#]]
        .assert_eq(format_status(&status, &[], false).split("Problems").next().unwrap());
        let json: serde_json::Value =
            serde_json::from_str(&format_json(&status, &[]).unwrap()).unwrap();
        assert_eq!((&json["status"], &json["quorum"]["leader"]), (&json!("critical"), &json!(1)));

        let leaderless_status =
            ClusterStatus::default().with_health(HealthAssessment::without_leader());
        let text = format_status(&leaderless_status, &[], false);
        assert!(
            text.contains("Quorum      no leader\n")
                && text.contains("can be outdated")
                && text.contains("metadata writes"),
            "{text}"
        );
    }

    /// Broker 3 has crashed, and brokers 1 and 6 are silent. Brokers 3 and 6 are a whole rack.
    fn assess_three_brokers_down() -> HealthAssessment {
        let mut cluster = TestCluster::new()
            .with_racks(&["a", "b", "c", "a", "b", "c"])
            .with_topic("clickstream", &[&[1, 3, 6][..]; 12])
            .with_topic("payments.authorized", &[&[1, 2, 3][..]; 12])
            .with_config(ConfigResource::topic("payments.authorized"), "min.insync.replicas", "2")
            .with_fenced_brokers(&[1, 3, 6]);
        for index in 0..12 {
            cluster = cluster
                .with_partition_state("clickstream", index, &[], -1, &[1, 3, 6])
                .with_partition_state("payments.authorized", index, &[2], 2, &[]);
        }
        let crashed = cluster.image.broker(BrokerId(3)).unwrap();
        let (now, quorum) = (cluster.now, &cluster.quorum);
        let running_brokers = cluster.image.brokers().filter(|broker| !broker.fenced);
        assess(&HealthEvidence {
            brokers: BrokerEvidence {
                ended_processes: [(crashed.id, crashed.epoch)].into(),
                heartbeat_times: running_brokers.map(|broker| (broker.id, now)).collect(),
                receives_heartbeats: true,
                ..BrokerEvidence::default()
            },
            reports: &[NodeReport { node_id: quorum.node_id, ..NodeReport::default() }],
            leading_ms: 10_000,
            ..HealthEvidence::of(cluster.decision_context(0).view, now, None)
        })
    }

    #[test]
    fn outage_of_three_brokers_fits_on_one_screen() {
        let voters = [1, 2, 3].map(|id| voter_status(id, 0, Some(0))).into();
        let status = ClusterStatus {
            cluster_id: "abc".to_owned(),
            quorum: Some(QuorumStatus {
                leader: BrokerId(1),
                epoch: 3,
                is_by_leader: true,
                now: 0,
                voters,
            }),
            brokers: (1..=6).map(|id| (BrokerId(id), [1, 3, 6].contains(&id))).collect(),
            topics: 2,
            partitions: 24,
            leaderless: 12,
            under_replicated: 24,
            ..ClusterStatus::default()
        };
        let versions = [1, 2, 3].map(|id| (id, "0.3.0 (commit 1)".to_owned())).into();
        let status = ClusterStatus { versions, ..status }.with_health(assess_three_brokers_down());
        let text = wrap_lines(&format_status(&status, &[], false), 80);
        expect_test::expect![[r#"
            Cluster     abc
            Quorum      node 1 leads in epoch 3; 3 of 3 voters are up to date
                        1  c1:9093  leads
                        2  c2:9093  follows
                        3  c3:9093  follows
            Version     0.3.0 (commit 1) on 1, 2, 3
            Brokers     3 of 6 are alive; fenced: 1, 3, 6
            Partitions  24 in 2 topics; 12 without a leader, 24 with replicas out of sync
            Problems
              warning   1 rack is down: c
              warning   3 brokers are down (fenced): 1, 3, 6
              critical  12 partitions are offline (no leader): clickstream-0, clickstream-1…
                        12 partitions wait for brokers 1, 3, 6, or for your decision,
                        without a time limit.
              critical  12 partitions are below min.insync.replicas: payments.authorized-0…
              warning   24 partitions are under-replicated: clickstream-0, clickstream-1…
            Next steps
              1. Check the power and network of brokers 3, 6.
              2. Start broker 3.
              3. Start brokers 1, 6, or check their connections to the controllers.
              4. If partitions stay offline, read the plan of `yakt elect`.
            Fallbacks   replace broker, elect leaders (can lose data; see --verbose)"#]]
        .assert_eq(&text);
        assert!(text.split_whitespace().count() <= 165 && text.lines().count() <= 24);
        let verbose_text = format_status(&status, &[], true);
        assert!(status.health.remedies.iter().all(|remedy| verbose_text.contains(&remedy.text)));
    }

    /// Controllers of earlier releases, and Apache's, send such text unchanged.
    #[test]
    fn text_of_a_response_begins_no_line() {
        let text = || "a\nb".to_owned();
        let voters = vec![VoterStatus { address: Some(text()), ..voter_status(1, 0, None) }];
        let quorum =
            QuorumStatus { leader: BrokerId(1), epoch: 3, is_by_leader: true, now: 0, voters };
        let mut status = ClusterStatus { cluster_id: text(), ..ClusterStatus::default() }
            .with_health(HealthAssessment::without_leader());
        status.quorum = Some(quorum);
        status.health.moves = Some(text());
        let problem = &mut status.health.problems[0];
        (problem.summary, problem.hint, problem.objects) = (text(), text().into(), vec![text()]);
        let observer = ObserverReport {
            confirmed_at: Some(0),
            migration_obstacles: vec![text()],
            migration_warnings: vec![text()],
            ..ObserverReport::default()
        };
        status.observer = Some(observer);
        status.health.notes = vec![NoteKind::ClaimedBroker.with_text(text())];
        let output = format_status(&status, &[], false);
        assert_eq!(output.matches(r"a\nb").count(), 9, "{output}");
    }

    #[test]
    fn probed_voters_are_listed_with_their_errors() {
        let voter = |id, error: Option<&str>| ProbedVoter {
            id,
            address: Some(format!("c{id}:9093")),
            error: error.map(str::to_owned),
            is_unknown: false,
        };
        let mut voters = [voter(1, None), voter(2, Some("refused")), voter(3, Some("a\nb"))];
        expect_test::expect![[r#"
            Quorum      no leader; 1 of 3 voters answer this command, and a majority is 2
                        1  c1:9093  answers
                        2  c2:9093  no answer: refused
                        3  c3:9093  no answer: a\nb
        "#]]
        .assert_eq(&format_leaderless_quorum(&voters));
        voters[1].error = Some("it did not answer within 5s".to_owned());
        voters[1].is_unknown = true;
        expect_test::expect![[r#"
            Quorum      no leader; 1 of 3 voters answer this command, and a majority is 2
                        1  c1:9093  answers
                        2  c2:9093  unknown: it did not answer within 5s
                        3  c3:9093  no answer: a\nb
        "#]]
        .assert_eq(&format_leaderless_quorum(&voters));
    }
}
