"""Runs the cases of the selected subjects, and judges their costs. README.md describes the method."""

import argparse
import configparser
import dataclasses
import fnmatch
import re
import resource
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cost import subjects
from cost import templates as t
from cost.cases import Case, Command, Size, cases_of
from cost.clusters import Cluster
from cost.kafka_codec import frame
from cost.kafka_requests import api_versions
from cost.meter import Cost, Load, measure

# The bounds: the stall in milliseconds, the growth of CPU time or memory for ten times the size, and memory in MB.
BOUNDS = {"stall": 100, "growth": 15, "memory": 512}
# So much of a cost is not counted as growth, because caches and the allocator make smaller costs uneven. The work of a
# node in the background grows with its cluster, so one client in a smaller cluster gets a smaller share of the CPU time.
CPU_ALLOWANCE_MS, MEMORY_ALLOWANCE_MB = 200, 100
# A cost beyond a bound is measured up to so many times in a new process, and the lowest result counts.
MEASUREMENTS_MAX = 3
# A result of a new process that exceeds a bound by this factor is not measured again.
CERTAIN_FACTOR = 4
# A subject gets as many clients as take about this much CPU time, within these limits.
CLIENTS_CPU_MS, CLIENTS_MIN, CLIENTS_MAX = 500, 10, 300
WAITING_CLIENTS = 1_000
# Clients that do not read are multiplied up to these numbers, while they could exceed the bound and take less CPU time.
HTTP_CLIENTS_MAX, KAFKA_CLIENTS_MAX, SLOW_CLIENTS_CPU_MS = 10_000, 5_000, 1_200
# The buffers of the kernel take a smaller response.
SLOW_RESPONSE_BYTES_MIN = 64 << 10
EXCEPTIONS = Path(__file__).with_name("exceptions.ini")


@dataclass
class Trial:
    """One case at one size, with the size of which it has ten times as much."""

    subject: str
    case: Case
    size: Size
    tenth: Size
    # How its clients behave, and what changes the load accordingly.
    clients: str = ""
    adapt: Callable[[Load, Cluster], None] = lambda load, cluster: None

    def title(self) -> str:
        parts = (self.case.name, self.clients, str(self.size))
        return f"{self.subject}: {', '.join(part for part in parts if part)}"


class Search:
    def __init__(self, run_folder: Path, is_verbose: bool) -> None:
        self.clusters = {scale: Cluster(scale, run_folder) for scale in (1, 10, 100)}
        self.results = open(run_folder / "results.tsv", "w", buffering=1)  # noqa: SIM115
        self.results.write("case\toutcome\tCPU ms\tstall ms\tmemory MB\tresponse bytes\tgrowth\n")
        self.is_verbose = is_verbose
        self.exceptions = configparser.ConfigParser()
        self.exceptions.read_string(EXCEPTIONS.read_text())
        self.findings: list[str] = []
        self.trial_count = 0
        # The highest result that each exception has allowed.
        self.excepted: dict[tuple[str, str], float] = {}

    def measure(self, trial: Trial, size: Size, needs_new_process: bool) -> Cost:
        cluster = self.clusters[size.scale]
        cluster.prepare(needs_new_process)
        template = trial.case.template(size.elements)
        if trial.clients in ("different requests", "a broker stops"):
            load = trial.case.protocol.load([t.with_index(template, it) for it in range(size.clients)], cluster)
        else:
            load = trial.case.protocol.load([template], cluster)
            load.requests = list(load.requests) * size.clients
        trial.adapt(load, cluster)
        return measure(cluster, load)

    def bound(self, trial: Trial, kind: str) -> tuple[float, str]:
        """The bound, and the name of the exception that has raised it."""
        bounds = [(BOUNDS[kind], "")]
        for name in self.exceptions.sections():
            exception = self.exceptions[name]
            is_named = matches(trial.subject, re.split(r",\s+", exception["subjects"]))
            if kind in exception and is_named and matches(trial.title(), exception["cases"].splitlines()):
                bounds.append((exception.getfloat(kind), name))
        return max(bounds)

    def evaluate(self, trial: Trial, needs_new_process: bool) -> tuple[Cost, dict[str, float]]:
        cost = self.measure(trial, trial.size, needs_new_process)
        growth = 0.0
        allowance_ms = CPU_ALLOWANCE_MS * (trial.size.scale / 100 if trial.size.clients == 1 else 1)
        if cost.cpu_ms > allowance_ms or (needs_new_process and cost.memory_mb > MEMORY_ALLOWANCE_MB):
            tenth = self.measure(trial, trial.tenth, needs_new_process)
            growth = (cost.cpu_ms - allowance_ms) / max(tenth.cpu_ms, 1)
            if needs_new_process or isinstance(trial.case.protocol, Command):
                growth = max(growth, (cost.memory_mb - MEMORY_ALLOWANCE_MB) / max(tenth.memory_mb, 1))
            # A response that is more than ten times as long may cost more accordingly.
            growth /= max(1, cost.response_bytes / max(tenth.response_bytes, 1) / 10)
        return cost, {"stall": cost.stall_ms, "growth": growth, "memory": cost.memory_mb}

    def run_trial(self, trial: Trial) -> Cost | None:
        """Returns the cost, or `None` after a finding."""
        self.trial_count += 1
        bounds = {kind: self.bound(trial, kind) for kind in BOUNDS}
        cost, results = self.evaluate(trial, needs_new_process=False)
        for repetitions in range(MEASUREMENTS_MAX - 1):
            excess = max(results[kind] / bounds[kind][0] for kind in BOUNDS)
            # The first growth can compare unequal work: earlier cases may have built an index in only one of the clusters.
            is_certain = repetitions > 0 and excess > CERTAIN_FACTOR
            if excess <= 1 or is_certain or cost.is_cut_short:
                break
            cost, repeated = self.evaluate(trial, needs_new_process=True)
            results = {kind: min(results[kind], repeated[kind]) for kind in BOUNDS}

        outcome = trial.case.protocol.outcome(cost)
        figures = [cost.cpu_ms, results["stall"], results["memory"], cost.response_bytes, results["growth"]]
        row = "\t".join([trial.title(), str(outcome), *(f"{figure:.0f}" for figure in figures)])
        self.results.write(row + "\n")
        if self.is_verbose:
            print(row, flush=True)
        faults = [
            f"{kind} {results[kind]:.0f} > {bound:.0f}" for kind, (bound, _) in bounds.items() if results[kind] > bound
        ]
        for kind, (_, exception) in bounds.items():
            if exception and results[kind] > BOUNDS[kind]:
                self.excepted[exception, kind] = max(self.excepted.get((exception, kind), 0), results[kind])
        form = trial.case.protocol.form
        expected = trial.case.protocol.success if form.outcome is None else form.outcome
        # Thousands of clients may take long together. They are judged by what they have cost until then.
        if cost.is_cut_short and trial.size.clients == 1:
            faults.append("stopped before its end")
        elif trial.case.is_plain_form and not trial.clients and not form.waits and outcome != expected:
            faults.append(f"the outcome is {outcome}, not {expected}: {cost.response[-200:]!r}")
        if faults:
            self.findings.append(f"{trial.title()}: {'; '.join(faults)} ({cost.cpu_ms:.0f} ms of CPU)")
            print(f"FOUND {self.findings[-1]}", flush=True)
        return None if faults else cost

    def run_subject(self, subject: str, operations: dict[str, object]) -> None:
        passed: list[tuple[Trial, Cost]] = []
        failed_lists, is_write = set(), False
        for case in cases_of(subject, self.clusters[10], operations):
            for size in case.sizes:
                if case.is_text and is_write:
                    # The node is restarted after each change, which takes half a second in the largest cluster.
                    size = dataclasses.replace(size, scale=10)
                trial = Trial(subject, case, size, Size(max(size.elements // 10, 1), size.scale // 10))
                cost = self.run_trial(trial)
                if cost is None:
                    failed_lists.add(case.grown_list)
                    break
                passed.append((trial, cost))
                if case.is_plain_form:
                    is_write = self.clusters[size.scale].has_changed()
        if subject in subjects.COMMANDS:
            return

        def costliest(is_candidate: Callable[[Trial], bool]) -> list[Trial]:
            candidates = [(trial, cost) for trial, cost in passed if is_candidate(trial)]
            return [max(candidates, key=lambda it: it[1].cpu_ms)[0]] if candidates else []

        for name in sorted({trial.case.grown_list for trial, _ in passed if trial.case.limit} - failed_lists):
            for trial in costliest(lambda it, name=name: it.case.grown_list == name and it.size.scale == 100):
                size, tenth = Size(trial.case.limit, 100, is_limit=True), Size(trial.case.limit // 10, 100)
                self.run_trial(dataclasses.replace(trial, size=size, tenth=tenth))
        for trial in costliest(lambda it: it.size.elements == 1 and not it.case.protocol.form.waits):
            self.run_clients(trial)
        for trial in costliest(lambda it: it.size.scale == 10 and not it.case.protocol.form.waits):
            self.run_clients(trial)
        for trial, _ in passed:
            if trial.case.is_plain_form and trial.case.protocol.form.waits:
                size, tenth = Size(1, 10, WAITING_CLIENTS), Size(1, 1, WAITING_CLIENTS // 10)
                self.run_trial(Trial(subject, trial.case, size, tenth, "a broker stops", stop_broker))

    def run_clients(self, single: Trial) -> None:
        """Sends one request from many clients, in the cluster of the scale 10."""
        elements = single.size.elements

        def with_clients(count: int, behaviour: str) -> Trial:
            return Trial(
                single.subject,
                single.case,
                Size(elements, 10, count),
                Size(elements, 10, max(count // 10, 1)),
                behaviour,
            )

        cost = self.measure(single, Size(elements, 10), needs_new_process=False)
        count = int(min(max(CLIENTS_CPU_MS / max(cost.cpu_ms, 1), CLIENTS_MIN), CLIENTS_MAX)) // 10 * 10
        self.run_trial(with_clients(count, "equal requests"))
        if elements > 1:
            return
        if t.identifying_paths(single.case.template(1)):
            self.run_trial(with_clients(count, "different requests"))
        if cost.response_bytes < SLOW_RESPONSE_BYTES_MIN:
            return
        # The node shares its open files among the kinds of connection, and closes idle ones beyond a share.
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        clients_max = (
            min(files_max // 2, HTTP_CLIENTS_MAX)
            if single.case.protocol.is_http
            else min(files_max // 4, KAFKA_CLIENTS_MAX)
        )
        slow_clients, previous_mb = [max(clients_max // divisor, 1) for divisor in (1_000, 100, 10, 1)], 0.0
        for count in slow_clients:
            self.clusters[10].prepare(needs_new_process=True)
            cost = self.run_trial(dataclasses.replace(with_clients(count, "not reading"), adapt=stop_reading))
            if cost is None or cost.cpu_ms > SLOW_CLIENTS_CPU_MS:
                break
            if (cost.memory_mb - previous_mb) / count * clients_max < BOUNDS["memory"]:
                break
            previous_mb = cost.memory_mb


def matches(text: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(text, pattern) for pattern in patterns)


def stop_reading(load: Load, cluster: Cluster) -> None:
    load.reads_responses = False


def stop_broker(load: Load, cluster: Cluster) -> None:
    load.change = frame(cluster.encode("BrokerHeartbeat", cluster.heartbeat(0, want_fence=True)))


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/suites/cost")
    parser.add_argument("run_folder", type=Path)
    parser.add_argument("patterns", nargs="*")
    parser.add_argument("--verbose", action="store_true")
    options = parser.parse_intermixed_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(files_max, 65_536), files_max))

    # The nodes are also stopped after SIGTERM.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    search = Search(options.run_folder, options.verbose)
    try:
        search.clusters[10].prepare()
        paths = search.clusters[10].http_json("/openapi.json")["paths"]
        operations = {f"{method.upper()} {path}": it for path in paths for method, it in paths[path].items()}
        names = [*api_versions(), *operations, *subjects.COMMANDS]
        if lacking := [it for it in names if it not in subjects.APIS | subjects.ROUTES | subjects.COMMANDS]:
            raise SystemExit(f"add a form to tests/system/cost/subjects.py for {', '.join(lacking)}")
        if unknown := [pattern for pattern in options.patterns if not fnmatch.filter(names, pattern)]:
            raise SystemExit(f"no API, route or command is named {', '.join(unknown)}")
        for name in names:
            if matches(name, options.patterns or ["*"]):
                search.run_subject(name, operations)
    finally:
        for cluster in search.clusters.values():
            cluster.stop()
    for (exception, kind), result in sorted(search.excepted.items()):
        print(f"exception: {exception}: {kind} {result:.0f} of {search.exceptions[exception][kind]}")
    print(
        f"cost: {search.trial_count} cases, {len(search.findings)} findings; all results are in {search.results.name}"
    )
    return 1 if search.findings else 0


if __name__ == "__main__":
    sys.exit(main())
