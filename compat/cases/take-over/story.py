"""A stock cluster with clients at work changes its controller: from Apache's to YAKt, and back."""

import sys

from harness import clients
from harness.migration_cluster import MigrationCluster
from harness.progress import note, say


def move(controllers: int, version: str | None = None, is_static: bool = True) -> None:
    with MigrationCluster(f"move-{controllers}-{version}-{is_static}", controllers, brokers=3) as cluster:
        (cluster.version, cluster.is_static) = (version, is_static)
        cluster.begin()
        at = cluster.at_brokers
        clients.create_topic(at, "orders", 6, retention_ms=86_400_000)
        alice = f"kafka-configs --bootstrap-server {at} --alter --entity-type users --entity-name alice --add-config"
        note(cluster.tools(f"{alice} SCRAM-SHA-256=[password=secret]", f"{alice} producer_byte_rate=1000000"))
        verifier = clients.RecordVerifier(at, "orders")
        verifier.wait_for_progress()
        pids = {id: it.process.pid for id, it in cluster.brokers.items()}
        moves = [("YAKt", cluster.to_yakt)]
        if controllers == 1:
            back = cluster.to_apache if version else cluster.hand_back
            moves.append(("Apache's controller again", back))
        for where, go in moves:
            before = cluster.described()
            go()
            cluster.settle()
            verifier.wait_for_progress()
            after = cluster.described()
            assert "alice" in before and before == after, f"{before}\nis now\n{after}"
            clients.create_topic(at, "made-by-" + where[:4], 3)
            cluster.check_kept(pids)
            say(f"with {where}: topics, configurations, users and features as they were; no broker has noticed")
            if where == "YAKt" and controllers == 1 and not version:
                cluster.lose_controller()
        cluster.replace_broker(1, version)
        verifier.wait_for_progress()
        cluster.check_kept({})
        say("a broker restarts on what it has")
        problems = verifier.close()
        say("every acknowledged record was read once, in order: " + (", ".join(problems) or "yes"))
        cluster.check_brokers()


if __name__ == "__main__":
    if sys.argv[1:] == ["1"]:
        move(1)
    if sys.argv[1] == "3":
        for is_static in (False, True):
            say(f"static voters: {is_static}")
            move(3, is_static=is_static)
    for older in sys.argv[2:]:
        say(f"Kafka {older}")
        move(int(sys.argv[1]), older)
