"""The scenarios of scripts/suites/double-faults. As a program, it lists them.

A step is a method of `Faults` in faults.py with its arguments. All partitions begin with replicas on brokers 1 and 2.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Scenario:
    name: str
    summary: str
    # Separated by commas. No broker is paused or cut off after the last step.
    steps: str
    controllers: int = 1
    brokers: int = 2
    # Part of --quick.
    quick: bool = False
    # The last replica in sync to fail loses its disk, so Apache's controllers lose records with acks=all too.
    loses_last_replica: bool = False


# Sessions end in the order of the last heartbeats, which are 2 s apart. With a shorter gap between two faults, the
# second one follows a heartbeat of its broker, so that this order is the order of the faults in every run.
REPLACE_2 = "start 1, await_start 1, await_fencing 2, sleep 2, new_disk 2, start 2"
SILENCE_2_THEN_BLOCK = "await_heartbeat 1, sleep 1, silence 2, await_heartbeat 1, block_leader"
# The next controller begins all sessions together. The broker that it fences last is the last leader of all partitions.
OUTAGE = "cut_power, start_controllers, sleep 11"
START_BOTH = "start 1, start 2, await_start 1, await_start 2"

SCENARIOS = [
    Scenario("crash", "kill -9 of broker 1, and no other fault", "crash 1, await_fencing 1, start 1"),
    Scenario(
        "silent-crash-0s",
        "the host of broker 2 fails; 0.2 s later broker 1 crashes and returns; broker 2 gets a new disk",
        f"await_heartbeat 1, sleep 1.8, silence 2, await_heartbeat 1, crash 1, {REPLACE_2}",
    ),
    Scenario(
        "silent-crash-1s",
        "the same with 1 s between the faults",
        f"await_heartbeat 1, sleep 1, silence 2, await_heartbeat 1, crash 1, {REPLACE_2}",
    ),
    Scenario(
        "silent-crash-4s",
        "the same with 4 s between the faults",
        f"silence 2, sleep 4, crash 1, {REPLACE_2}",
        quick=True,
    ),
    Scenario(
        "crash-silent-0s",
        "broker 2 crashes; 0.3 s later the host of broker 1 fails and returns; broker 2 gets a new disk",
        f"await_heartbeat 1, sleep 1.7, crash 2, await_heartbeat 1, silence 1, sleep 3, {REPLACE_2}",
    ),
    Scenario(
        "crash-silent-1s",
        "the same with 1 s between the faults",
        f"await_heartbeat 1, sleep 1, crash 2, await_heartbeat 1, silence 1, sleep 3, {REPLACE_2}",
    ),
    Scenario(
        "crash-silent-4s",
        "broker 1 crashes; 4 s later the host of broker 2 fails; broker 1 returns; broker 2 gets a new disk",
        f"crash 1, sleep 4, silence 2, {REPLACE_2}",
        loses_last_replica=True,
    ),
    Scenario(
        "yes-after-silence",
        "the host of broker 2 fails; 1 s later broker 1 is restarted, if a check allows it; broker 2 gets a new disk",
        "silence 2, sleep 1, restart_if_approved 1, await_fencing 2, sleep 2, new_disk 2, start 2",
    ),
    Scenario(
        "pause-crash",
        "broker 2 is paused; 2 s later broker 1 crashes; 2 s later broker 2 continues; broker 1 returns",
        "pause 2, sleep 2, crash 1, sleep 2, resume 2, start 1",
    ),
    Scenario(
        "crash-crash",
        "broker 2 crashes; 1 s later broker 1 crashes and returns; broker 2 gets a new disk",
        f"await_heartbeat 1, sleep 1, crash 2, await_heartbeat 1, crash 1, {REPLACE_2}",
    ),
    Scenario(
        "firewall-one",
        "for 5 s the host of broker 1 answers all packets of the controller with TCP resets",
        "reject_all 1, sleep 5, open_firewalls, await_heartbeat 1",
        quick=True,
    ),
    Scenario(
        "firewall-all",
        "the same on the hosts of both brokers",
        "reject_all 1, reject_all 2, sleep 5, open_firewalls, await_heartbeat 1, await_heartbeat 2",
    ),
    Scenario(
        "firewall-same-id",
        "as firewall-one, while a second process registers as broker 1",
        "reject_all 1, register_second_process 1 5, open_firewalls, await_heartbeat 1",
    ),
    Scenario(
        "later-rule-reset",
        "a new rule rejects new connections of the controller to broker 1; its heartbeat connection is reset",
        "reject_new 1, sleep 3, reset_heartbeat_connection 1, sleep 2, open_firewalls",
    ),
    Scenario(
        "later-rule-close",
        "the same rule; a heartbeat times out, and broker 1 closes the connection",
        "reject_new 1, sleep 3, time_out_heartbeat 1, sleep 2, open_firewalls",
    ),
    Scenario("power-loss", "all nodes lose power, and return with their disks", f"{OUTAGE}, {START_BOTH}"),
    Scenario(
        "power-loss-new-disk",
        "the same, but the last leader gets a new disk",
        f"{OUTAGE}, replace_last_disk, {START_BOTH}",
    ),
    Scenario(
        "power-loss-lost-tail",
        "the same, but the last leader loses the second half of each log",
        f"{OUTAGE}, lose_last_tail, {START_BOTH}",
    ),
    Scenario(
        "no-elr-new-disk",
        "as power-loss-new-disk, without ELR",
        f"set_elr 0, {OUTAGE}, replace_last_disk, {START_BOTH}, await_leaders, set_elr 1",
    ),
    Scenario(
        "no-elr-lost-tail",
        "as power-loss-lost-tail, without ELR",
        f"set_elr 0, {OUTAGE}, lose_last_tail, {START_BOTH}, await_leaders, set_elr 1",
    ),
    Scenario(
        "power-loss-no-queries",
        "as power-loss, but the brokers refuse connections of the controller",
        f"reject_new 1, reject_new 2, {OUTAGE}, {START_BOTH}, await_leaders, open_firewalls",
    ),
    Scenario(
        "crash-failover",
        "broker 1 and the active controller crash together; broker 1 gets a new disk",
        "crash 1, crash_controller, await_fencing 1, start_controllers, new_disk 1, start 1",
        controllers=3,
    ),
    Scenario(
        "failover-crash",
        "the active controller crashes; broker 1 crashes when another one is elected, and gets a new disk",
        "crash_controller, await_controller, crash 1, await_fencing 1, start_controllers, new_disk 1, start 1",
        controllers=3,
    ),
    Scenario(
        "silent-unreached",
        "the host of broker 2 fails; 1 s later no broker reaches the leader for 20 s; broker 2 gets a new disk",
        f"{SILENCE_2_THEN_BLOCK}, sleep 20, unblock_leader, await_fencing 2, new_disk 2, start 2",
        controllers=3,
    ),
    Scenario(
        "silent-unreached-crash",
        "the same, but broker 1 crashes as soon as YAKt has another leader, and returns",
        f"{SILENCE_2_THEN_BLOCK}, await_transfer, crash 1, sleep 14, unblock_leader, {REPLACE_2}",
        controllers=3,
    ),
    Scenario(
        "follower-unreached",
        "a controller that follows crashes; then no broker reaches the leader for 20 s",
        "crash_follower, block_leader, sleep 20, unblock_leader, start_controllers",
        controllers=3,
    ),
    Scenario(
        "fenced-unreached",
        "no broker reaches any controller until all are fenced; then they reach the followers, but not the leader",
        "block_controllers, sleep 12, block_leader, await_transfer, unblock_leader",
        controllers=3,
    ),
    Scenario(
        "unclean-election",
        "with three replicas broker 1 stops; all lose power; brokers 1 and 2 return, and get an unclean election",
        f"add_replica 3, stop 1, sleep 6, {OUTAGE}, {START_BOTH}, elect_uncleanly, new_disk 3, start 3",
        brokers=3,
    ),
    Scenario(
        "decommission-restart",
        "broker 1 restarts while its replicas move to broker 3; it is removed when it is empty",
        "decommission 1 3, stop 1, start 1, await_start 1, finish_decommission 1",
        brokers=3,
    ),
    Scenario(
        "decommission-new-disk",
        "the same, but broker 1 crashes and gets a new disk",
        "decommission 1 3, crash 1, new_disk 1, start 1, await_start 1, finish_decommission 1",
        brokers=3,
    ),
    Scenario(
        "destination-new-disk",
        "the same, but broker 3 crashes and gets a new disk",
        "decommission 1 3, crash 3, new_disk 3, start 3, await_start 3, finish_decommission 1",
        brokers=3,
    ),
]


def select(names: str) -> list[Scenario]:
    """`names` is "all", "quick", or names with commas between them."""
    if names in ("all", "quick"):
        return [it for it in SCENARIOS if it.quick or names == "all"]
    by_name = {it.name: it for it in SCENARIOS}
    for name in names.split(","):
        if name not in by_name:
            raise SystemExit(f"Scenario '{name}' does not exist. The scenarios are: {', '.join(by_name)}")
    return [by_name[name] for name in names.split(",")]


if __name__ == "__main__":
    for scenario in SCENARIOS:
        print(f"  {scenario.name:23}{scenario.summary}")
