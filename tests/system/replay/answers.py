"""The answer to a step in a form that two runs have in common, and the differences between two answers."""

import csv
import io
import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

# Fields whose values depend on the time, on random numbers, on the release, or on how many records the controller writes for itself.
VARYING = re.compile(
    r"(.*_)?(offset|time|at|since|timestamp|lag|watermark|cursor|port)|(broker_|controller_)?epoch|term|version"
    r"|last_.*_ms|next|after|brokerPort|brokerEpoch"
)
# Fields with sentences for people. Their words may change. `text` of a change is compared, because CSV has values nowhere else.
PROSE = re.compile(r"(.*_)?(message|summary|remedy|reasons?|warnings?|notes?|obstacles?|error|detail|title|hint)")
# Metrics that depend only on the metadata.
STABLE_METRICS = re.compile(
    r"kafka_controller_kafkacontroller_(global|offline|active|fenced|preferred).*", re.IGNORECASE
)
TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?Z?")
RANDOM_ID = re.compile(r"(?<![\w-])(?=[\w-]*[A-Z0-9])[\w-]{21}[AQgw](?![\w-])")


def parse(text: str, content_type: str = "") -> Any:
    """JSON, lines of JSON, CSV or metrics as values; None for other text."""
    if content_type.startswith("text/csv"):
        header, *rows = csv.reader(io.StringIO(text))
        return {"columns": dict(enumerate(header)), "rows": [dict(zip(header, row, strict=True)) for row in rows]}
    if text.startswith("# HELP"):
        samples = re.findall(r"(?m)^(\w+)(\{.*\})? (\S+)$", text)
        return {name: float(value) if STABLE_METRICS.fullmatch(name) else "present" for name, _, value in samples}
    for candidate in (text, f"[{','.join(text.splitlines())}]"):
        try:
            return json.loads(candidate) or None
        except ValueError:
            continue
    return None


def normalize(value: Any, names: Mapping[str, str], key: str = "") -> Any:
    """Replaces what differs between two runs. `names` has a name for each address, path and id that is known."""
    if isinstance(value, dict):
        if key == "causes":
            return dict.fromkeys(value, "<sentence>")
        is_remedy = "is_fallback" in value
        value = value | {"text": "<sentence>"} if is_remedy else value
        return {normalize(str(name), names): normalize(it, names, str(name)) for name, it in value.items()}
    if isinstance(value, list):
        is_prose = PROSE.fullmatch(key) and all(isinstance(it, str) for it in value)
        return f"<sentences: {bool(value)}>" if is_prose else [normalize(it, names) for it in value]
    if VARYING.fullmatch(key) and value is not None:
        return "<text>" if isinstance(value, str) else "<number>"
    if not isinstance(value, str):
        return value
    if PROSE.fullmatch(key):
        return "<sentence>"
    for text, name in names.items():
        value = value.replace(text, name)
    return RANDOM_ID.sub("<id>", TIME.sub("<time>", value))


def differences(released: Any, present: Any, place: str = "") -> Iterator[tuple[str, str]]:
    """Each place at which a program for the release would read another value. New fields do not count."""
    if isinstance(released, dict) and isinstance(present, dict):
        for key, value in released.items():
            if key in present:
                yield from differences(value, present[key], f"{place}/{key}")
            else:
                yield f"{place}/{key}", "is missing"
    elif isinstance(released, list) and isinstance(present, list) and len(released) == len(present):
        for index, pair in enumerate(zip(released, present, strict=True)):
            yield from differences(*pair, f"{place}/{index}")
    elif released != present or isinstance(released, bool) != isinstance(present, bool):
        yield place, f"was {json.dumps(released)[:300]}, is {json.dumps(present)[:300]}"
