"""Tests the judges of a soak run with brokers, without a cluster: each must accept a valid case, and report each defect.

    . tests/system/harness/env.sh; python3 tests/system/chaos/check_soak_judges.py
"""

import random
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import soak_judge
from resource_usage import Usage, exceeded_limits
from soak_judge import Sample
from soak_logs import LogFollower
from soak_records import Ranges, RecordJudge

from harness.process import Process

# What is tested, the problems that a judge reports, and the words that they must have; None if there must be none.
Case = tuple[str, list[str], str | None]
# Offset and value.
Records = Sequence[tuple[int, int]]
VALID = [(it, it) for it in range(10)]
LEVEL = Usage(memory_mb=80, disk_mb=20, open_files=30, threads=12)


def judged(acknowledged: Records = VALID, consumed: Records = VALID, copied: Records = VALID) -> list[str]:
    judge = RecordJudge()
    for on_event, name, topic, records in [
        (judge.on_producer_event, "producer_send_success", "input", acknowledged),
        (judge.on_consumer_event, "record_data", "input", consumed),
        (judge.on_consumer_event, "record_data", "copy", copied),
    ]:
        for offset, value in records:
            on_event({"name": name, "topic": topic, "partition": 0, "offset": offset, "value": str(value)})
    return judge.final_problems()


def record_cases() -> Iterator[Case]:
    without_one = VALID[:4] + VALID[5:]
    yield "valid records", judged(), None
    yield "records that are read again after a rebalance", judged(consumed=VALID + VALID[5:]), None
    yield "a record without an acknowledgement", judged(acknowledged=without_one), None
    yield "a lost record", judged(consumed=without_one, copied=without_one), "4 to 4) were acknowledged and not consumed"
    yield "a record that is written twice", judged(consumed=[*VALID, (10, 3)]), "input-0 has the value 3 at offset 10"
    yield "an offset that is acknowledged twice", judged(acknowledged=[*VALID, (9, 10)]), "acknowledged and not consumed"
    yield "acknowledgements out of order", judged(acknowledged=VALID[5:] + VALID[:5]), None
    yield "a record that is replaced after it was read", judged(consumed=[*VALID, (9, 10)]), "had other records"
    yield "a record that is not copied", judged(copied=without_one), "are not in the copy"
    yield "a record that is copied twice", judged(copied=[*VALID, (10, 3)]), "copy-0 has the value 3 at offset 10"
    yield "a copy of no record", judged(copied=[*VALID, (10, 10)]), "are not in the input"
    yield "a run without records", judged([], [], []), "no record was acknowledged"


def range_cases() -> Iterator[Case]:
    rng, wrong = random.Random(0), []
    for _ in range(300):
        numbers = [rng.choices(range(30), k=rng.randrange(60)) for _ in range(2)]
        ranges = [Ranges(), Ranges()]
        for of_one, one in zip(numbers, ranges, strict=True):
            for number in of_one:
                one.add(number)
        expected, found = set(numbers[0]) - set(numbers[1]), ranges[0] - ranges[1]
        run_count = sum(it - 1 not in numbers[0] for it in set(numbers[0]))
        if {it for it in range(-1, 31) if it in found} != expected or len(found) != len(expected):
            wrong.append(f"the difference of {numbers} is {found}")
        if len(ranges[0].bounds) != 2 * run_count:
            wrong.append(f"adjacent ranges are not joined: {ranges[0].bounds}")
    yield "ranges, compared with sets", wrong[:1], None


def grown(figure: str, extra: Callable[[float], float], minutes: int = 90) -> list[str]:
    """The verdict on a run in which one figure is above its level by `extra` of the minute."""
    times = [minutes * it / 900 for it in range(900)]
    samples = [Sample(it, LEVEL._replace(**{figure: getattr(LEVEL, figure) + int(extra(it))})) for it in times]
    problems = soak_judge.growth("node", samples, minutes, Usage._fields)
    return ["not judged"] if problems is None else problems


def usage_cases() -> Iterator[Case]:
    yield "usage within the limits", exceeded_limits(LEVEL, 0), None
    for figure, per_hour in zip(Usage._fields, (20, 20, 24, 12), strict=True):

        def leak(minute: float, per_hour: int = per_hour) -> float:
            return minute * per_hour / 60

        words = f"{figure} of node does not level off"
        yield f"{figure} above its limit", exceeded_limits(LEVEL._replace(**{figure: 9999}), 0), f"{figure} reached"
        yield f"{figure} that levels off", grown(figure, lambda minute: min(minute, 30)), None
        yield f"{figure} that rises and falls", grown(figure, lambda minute: minute % 7 * 3), None
        yield f"a leak of {figure}", grown(figure, leak), words
        yield f"a leak of {figure} under peaks", grown(figure, lambda minute: leak(minute) + minute % 5 * 3), words
        yield f"a slower leak of {figure} in 72 hours", grown(figure, lambda minute: leak(minute) / 48, 72 * 60), words
    yield "a short run", grown("memory_mb", lambda minute: minute, minutes=59), "not judged"
    yield "a run without samples", soak_judge.growth("node", [], 90, Usage._fields) or [], "too few samples"


def replica_cases() -> Iterator[Case]:
    yield "replicas in sync", soak_judge.out_of_sync({"a-0": [4, 5, 6]}), None
    yield "a replica out of sync", soak_judge.out_of_sync({"a-0": [4, 5, 6], "a-1": [4, 6]}), "a-1 has"
    yield "brokers that do not answer", soak_judge.out_of_sync({}), "no partition"


def process_cases(folder: Path) -> Iterator[Case]:
    process = Process("node", ["sleep", "60"], folder / "node.log")
    process.start(wait=False)
    yield "a running process", soak_judge.exited([process]), None
    process.kill()
    yield "a process that the test has killed", soak_judge.exited([process]), None
    process.command = ["true"]
    process.start(wait=False)
    process.popen().wait()
    yield "a process that exits", soak_judge.exited([process]), "exited by itself"


def copier_cases() -> Iterator[Case]:
    def verdict(exception: str, cause: str, was_broker_isolated: bool) -> list[str]:
        return [] if soak_judge.expected_copier_error(f"{exception} Caused by: {cause}", was_broker_isolated) else [cause]

    state = "KafkaException: Cannot execute transactional method because we are in an error state"
    yield "a timeout of the copier", verdict("TimeoutException", "", False), None
    yield "a commit that an isolated broker rejects", verdict(state, "InvalidTxnStateException", True), None
    yield "a rejected commit without an isolated broker", verdict(state, "InvalidTxnStateException", False), "InvalidTxnState"
    yield "a producer epoch that an isolated broker rejects", verdict(state, "ProducerFencedException", True), None
    yield "a fenced producer without an isolated broker", verdict(state, "ProducerFencedException", False), "ProducerFenced"
    yield "another error of the copier", verdict(state, "OutOfOrderSequenceException", True), "OutOfOrderSequence"


def log_cases(folder: Path) -> Iterator[Case]:
    path = folder / "full.log"
    follower = LogFollower(Process("node", [], path), re.compile("panicked"), bytes_max=100)

    def append(text: str) -> list[str]:
        with path.open("a") as log:
            log.write(text)
        follower.read_new_lines()
        return [follower.problem] if follower.problem else []

    yield "a valid log", append("a line\n" * 20), None
    yield "the size of a log", ["it is not emptied"] if path.stat().st_size else [], None
    append("a thread pani")
    yield "a forbidden line that is written in two parts", append("cked\n"), "a thread panicked"


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        cases = [*record_cases(), *range_cases(), *usage_cases(), *replica_cases(), *copier_cases()]
        cases += [*process_cases(Path(folder)), *log_cases(Path(folder))]
    failures = [
        f"the judges are wrong about {what}: they report {problems}"
        for what, problems, words in cases
        if (problems if words is None else not any(words in it for it in problems))
    ]
    if failures:
        raise SystemExit("\n".join(failures))
    print(f"the judges are right in {len(cases)} cases")


if __name__ == "__main__":
    main()
