"""The same files, certificates, logins and requests for Apache's controller and for YAKt: scripts/suites/authentication.

| file | what |
| --- | --- |
| `run` | files one after the other, all kinds of clients to each listener, and what differs |
| `server_files` | the files |
| `certificate_kinds`, `token_kinds`, `client_kinds` | who comes |
| `session` | one connection: TLS, logins, requests |
| `sides` | the two controllers |
| `known` | differences with a reason |
"""

import argparse
import os
import random
import shutil
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from certificate_kinds import Certificates
from client_kinds import COMMITTED, PASSWORDS, Client, ClientKinds, Outcome
from known import Difference, Known
from server_files import ACLS, SETUP, USERS, Maker, ServerFile, host
from session import RefusedError, Session, acl, create_acls, plain, scram, set_password
from sides import Kafka, Yakt
from token_kinds import Provider

CLIENTS_AT_ONCE = 8
# So many of those who make sense at a listener, so that more files have their turn.
CLIENTS_MAX = 24
SETTLED_SECONDS = 30
NOT_ALLOWED = (29, 31, 65)


class Run:
    """All files of one call."""

    def __init__(self, folder: str, verbose: bool) -> None:
        self.verbose = verbose
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        self.folder = folder
        self.provider = Provider(os.path.join(folder, "provider"))
        certificates = Certificates(os.path.join(folder, "certificates"), host())
        self.kafka = Kafka(folder, f"{self.provider.address}/keys,{self.provider.address}/token")
        self.sides = (Yakt(), self.kafka)
        self.maker = Maker(certificates, self.provider, self.kafka)
        self.clients = ClientKinds(certificates, self.provider)
        self.pool = ThreadPoolExecutor(CLIENTS_AT_ONCE)
        self.known = Known()
        self.counts: Counter[str] = Counter()
        # Each kind is shown where it was first seen.
        self.kinds: Counter[tuple[str, str, bool]] = Counter()

    def end(self) -> None:
        for side in self.sides:
            side.end()

    def case(self, seed: int, number: int) -> None:
        """One file: both start with it or neither does, and then everybody comes to both."""
        rng = random.Random(f"{seed}/{number}")
        file = self.maker.draw(rng)
        acls = [
            acl(kind, name, user, operation, permission)
            for user in rng.sample(USERS, 4)
            for kind, name, operation, permission in rng.sample(ACLS, 2)
        ]
        folder = os.path.join(self.folder, f"{seed}-{number}")
        os.makedirs(folder)
        paths = [os.path.join(folder, f"{side.name.lower()}.properties") for side in self.sides]
        ports = [file.write(path) for path in paths]
        refusals = list(self.pool.map(lambda it: it[0].start(it[1]), zip(self.sides, paths, strict=True)))
        differences = []
        self.counts["files"] += 1
        if self.verbose:
            print(f"{seed}/{number}: {file}\n  {refusals}", *file.listeners, sep="\n  ", flush=True)
        if None not in refusals:
            self.counts["files that both refuse"] += 1
        elif refusals != [None, None]:
            differences.append(started(file, refusals))
        else:
            setups = [tuple(set_up(its[SETUP], acls)) for its in ports]
            if setups[0] != setups[1]:
                differences.append(Difference(str(file), "setup", "answers", *map(str, setups), True))
            differences += self.connect_all(rng, file, ports)
        for side, refusal in zip(self.sides, refusals, strict=True):
            if refusal is None:
                side.stop()
        self.report(differences, f"--seed {seed} --only {number}", paths)

    def connect_all(self, rng: random.Random, file: ServerFile, ports: list[dict[str, int]]) -> Iterator[Difference]:
        for listener in file.listeners:
            clients = list(self.clients.of(listener))
            clients = rng.sample(clients, min(len(clients), CLIENTS_MAX))
            places = [its[listener.name] for its in ports]
            both = [(client, port) for client in clients for port in places]
            outcomes = self.pool.map(lambda it: self.clients.connect(*it, listener.protocol), both)  # noqa: B023
            for client, yakt, kafka in zip(clients, outcomes, outcomes, strict=True):
                self.counts["clients"] += 1
                self.counts["clients that both refuse"] += None not in (yakt.refusal, kafka.refusal)
                self.counts["requests"] += len(kafka.codes)
                difference = compared(f"{listener}; {file}", client, yakt, kafka)
                if difference:
                    yield difference

    def report(self, differences: list[Difference], replay: str, paths: list[str]) -> None:
        for it in differences:
            if self.known.explains(it):
                self.counts["known differences"] += 1
                continue
            self.counts["unknown differences"] += 1
            self.counts["dangerous ones"] += it.is_dangerous
            kind = (it.client, it.what, it.is_dangerous)
            self.kinds[kind] += 1
            if self.kinds[kind] > 1:
                continue
            print(f"{'DANGEROUS' if it.is_dangerous else 'stricter'}: {it.client}, {it.what}")
            print(f"  at {it.listener}\n  YAKt:  {it.yakt}\n  Kafka: {it.kafka}")
            print(f"  {paths[0]}\n  scripts/suites/authentication {replay}", flush=True)


def started(file: ServerFile, refusals: list[str | None]) -> Difference:
    yakt, kafka = (why or "starts" for why in refusals)
    listeners = "; ".join(f"{it.name} {it}" for it in file.listeners if it.name != SETUP)
    return Difference(f"{file}; {listeners}", file.odd or "a file", "start", yakt, kafka, refusals[0] is None)


def compared(listener: str, client: Client, yakt: Outcome, kafka: Outcome) -> Difference | None:
    """What is different first: the rest follows from it."""
    place = listener, client.name
    if (yakt.refusal is None) != (kafka.refusal is None):
        said = (it.refusal or f"lets {it.principal} in" for it in (yakt, kafka))
        return Difference(*place, "connection", *said, yakt.refusal is None)
    if yakt.refusal is not None:
        return None
    if yakt.principal != kafka.principal:
        return Difference(*place, "principal", ascii(yakt.principal), ascii(kafka.principal), True)
    different = [pair for pair in zip(yakt.codes, kafka.codes, strict=False) if pair[0] != pair[1]]
    if not different and len(yakt.codes) == len(kafka.codes):
        return None
    codes = (", ".join(f"{name} {code}" for name, code in side) for side in zip(*different, strict=True))
    is_dangerous = any(there in NOT_ALLOWED and here not in NOT_ALLOWED for (_, here), (_, there) in different)
    return Difference(*place, "rights", *codes, is_dangerous)


def set_up(port: int, acls: list[bytes]) -> Iterator[int | str]:
    """Gives users their passwords and rights, and waits until they count."""
    with Session(port, None) as session:
        try:
            session.log_in("PLAIN", plain("setup", PASSWORDS["setup"]))
        except RefusedError as error:
            yield str(error)
            return
        for mechanism, user, password in COMMITTED:
            yield set_password(mechanism, user, password).ask(session)
        yield create_acls(*acls).ask(session)
        yield set_password("SCRAM-SHA-512", "last", "last").ask(session)
    deadline = time.monotonic() + SETTLED_SECONDS
    while time.monotonic() < deadline:
        try:
            with Session(port, None) as session:
                session.log_in("SCRAM-SHA-512", scram("SCRAM-SHA-512", "last", "last"))
                return
        except RefusedError:
            time.sleep(0.02)
    yield "passwords do not count"


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/suites/authentication")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--cases", type=int, default=10)
    parser.add_argument("--only", type=int)
    parser.add_argument("--write", action="store_true")
    parser.add_argument("--verbose", action="store_true")
    given = parser.parse_args()
    if given.write:
        Known().document(write=True)
        return
    run = Run(os.environ["RUN"], given.verbose)
    try:
        for seed in range(given.seed, given.seed + given.seeds):
            for number in range(given.cases) if given.only is None else [given.only]:
                run.case(seed, number)
    finally:
        run.end()
    print("Known differences:")
    run.known.report()
    print(", ".join(f"{count} {what}" for what, count in run.counts.items()))
    if not run.known.document(write=False):
        raise SystemExit("tests/system/differential/README.md does not say what is listed: scripts/suites/authentication --write")
    if run.counts["unknown differences"]:
        raise SystemExit(1)


if __name__ == "__main__":
    main()
