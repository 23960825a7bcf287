"""Derives the cases of a subject from its forms. No case is written for one API or route."""

import json
import shutil
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from cost import kafka_codec, kafka_requests, subjects
from cost import templates as t
from cost.clusters import BROKERS, Cluster
from cost.meter import Cost, Load
from cost.subjects import Form
from harness.node import YAKT, operator_login

# The elements of a grown list: objects that exist as far as there are any, objects that do not, and always the same.
FILLINGS = {"distinct": 0, "missing": t.FIRST_MISSING_INDEX, "repeated": None}
# The length of a text that passes the checks of names.
NAME_LENGTH = 240
HTTP_HEAD_BYTES, HTTP_BODY_BYTES = 32_000, 1_040_000
# The controller connects to these ports, so no case changes them.
ENDPOINT_FIELDS = ("port", "brokerPort")
# All routes read these with the same code, so only one gets long texts for them.
SHARED_PARAMETERS, SHARED_PARAMETERS_ROUTE = ("consistent", "at"), "GET /v1/cluster"


@dataclass(frozen=True)
class Size:
    """The number of elements or characters of a request, the scale of the cluster, and the number of clients."""

    elements: int
    scale: int
    clients: int = 1
    is_limit: bool = False

    def __str__(self) -> str:
        elements = "the limit" if self.is_limit else f"size {self.elements:,}"
        return f"{elements}, scale {self.scale}" + (f", {self.clients:,} clients" if self.clients > 1 else "")


# Just below the 10,000 records of one decision, and below the 100,000 elements that most writes check.
LIST_SIZES = [Size(9_900, 10), Size(99_000, 100)]
# A text that grows with such a list has 24,750 characters at the end.
ELEMENTS_PER_CHARACTER = 4


@dataclass
class Case:
    name: str
    protocol: Protocol
    # The request with so many elements or characters.
    template: Callable[[int], Any]
    sizes: list[Size]
    # The list that it grows. Only the costliest case of each list is also run at `limit`.
    grown_list: str = ""
    limit: int = 0
    is_plain_form: bool = False
    is_text: bool = False


class Protocol:
    """Turns the templates of one form into loads."""

    is_http = False
    success: object = 0

    def __init__(self, form: Form) -> None:
        self.form = form

    def encode(self, template: Any, cluster: Cluster) -> bytes:
        raise NotImplementedError

    def outcome(self, cost: Cost) -> object:
        raise NotImplementedError

    def load(self, templates: list[Any], cluster: Cluster) -> Load:
        if self.form.preparation:
            cluster.post_until_accepted(self.form.preparation)
        requests = [self.encode(template, cluster) for template in templates]
        return Load(requests, self.is_http, self.form.logs_in, waits=self.form.waits)


class Kafka(Protocol):
    def __init__(self, form: Form, api: str, version: int) -> None:
        super().__init__(form)
        self.api, self.schema = api, kafka_requests.request_schema(api, version)

    def encode(self, template: Any, cluster: Cluster) -> bytes:
        request = kafka_codec.encode_request(self.schema, template, cluster.facts)
        return kafka_codec.frame(kafka_codec.in_envelope(request, cluster.facts) if self.form.is_forwarded else request)

    def outcome(self, cost: Cost) -> object:
        if not cost.response:
            return "no response"
        response = kafka_codec.without_envelope(cost.response[4:]) if self.form.is_forwarded else cost.response[4:]
        return kafka_codec.first_error(self.api, self.schema.version, response)


class Http(Protocol):
    """A template has the parts `path`, `query` and `body`. A value of `None` is left out."""

    is_http = True
    success = 200

    def __init__(self, form: Form, route: str) -> None:
        super().__init__(form)
        self.method, self.path = route.split()

    def encode(self, template: Any, cluster: Cluster) -> bytes:
        request = expand(template, cluster.facts)
        path = self.path.format(**{name: query_text(value) for name, value in request["path"].items()})
        query = "&".join(f"{name}={query_text(value)}" for name, value in request["query"].items())
        body = request.get("body", [])
        body = (json.dumps(body, separators=(",", ":")) if isinstance(body, dict) else "".join(body)).encode()
        head = f"{self.method} {path}?{query} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n"
        # A request is also encoded for its size alone, while no node runs.
        login = operator_login(cluster.data) if cluster.node.is_started() else {}
        head += "".join(f"{name}: {value}\r\n" for name, value in login.items())
        return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body

    def outcome(self, cost: Cost) -> object:
        status = int(cost.response[9:12]) if cost.response else "no response"
        return 200 if status in (201, 202) else status


class Command(Protocol):
    def load(self, templates: list[Any], cluster: Cluster) -> Load:
        output = cluster.folder / "output"
        shutil.rmtree(output, ignore_errors=True)
        output.mkdir()
        values = {"kafka": f"127.0.0.1:{cluster.kafka_port}", "http": cluster.node.http, "config": cluster.config}
        values |= {"backup": cluster.backup, "output": output / "result"}
        return Load(command=[YAKT, *(word.format(**values) for word in templates[0].split()[1:])])

    def outcome(self, cost: Cost) -> object:
        return cost.exit_status


def expand(tree: Any, facts: t.Facts) -> Any:
    """The values of a template."""
    if isinstance(tree, dict):
        return {name: expand(child, facts) for name, child in tree.items() if child is not None}
    if isinstance(tree, list):
        return [expand(child, facts) for child in tree]
    if not isinstance(tree, t.Grown):
        return t.resolve(tree, facts, 0)
    if tree.first_index is None:
        return [expand(tree.element, facts)] * tree.count
    indexes = range(tree.first_index, tree.first_index + tree.count)
    if isinstance(tree.element, dict):
        return [expand(t.with_index(tree.element, index), facts) for index in indexes]
    return [t.resolve(tree.element, facts, index) for index in indexes]


def query_text(value: Any) -> str:
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    return urllib.parse.quote(text.lower() if isinstance(value, bool) else text, safe=",*:")


def long_texts(leaf: Any) -> dict[str, Callable[[int], t.Fact]]:
    """Ways to make a text of a given length: one word, a pattern, and lists with commas."""

    def joined(step: int, length: int, facts: t.Facts) -> str:
        series = leaf if isinstance(leaf, t.Series) or step == 0 else t.NUMBER
        width = len(str(t.resolve(series, facts, 0))) + 1
        items = ",".join(str(t.resolve(series, facts, index * step)) for index in range(length // width + 1))
        return items[: length + 1].rpartition(",")[0]

    return {
        "long": lambda length: t.Fact(lambda _: "0" * length),
        "pattern": lambda length: t.Fact(lambda _: "*" + "0" * (length - 2) + "*"),
        "distinct items": lambda length: t.Fact(partial(joined, 1, length)),
        "repeated items": lambda length: t.Fact(partial(joined, 0, length)),
    }


def fixed_case(name: str, protocol: Protocol, template: Any, is_plain_form: bool = False) -> Case:
    return Case(name, protocol, lambda _: template, [Size(1, 100)], is_plain_form=is_plain_form)


def set_value(template: Any, path: t.Path, value: Any) -> Any:
    return t.replace(template, path, lambda _: value)


def text_cases(protocol: Protocol, template: Any, path: t.Path, leaf: Any, length_max: int) -> Iterator[Case]:
    for name, make_text in long_texts(leaf).items():
        lengths = [NAME_LENGTH, length_max] if name == "long" else [length_max]
        yield Case(
            f"{t.path_text(path).removeprefix('query.')} {name}",
            protocol,
            lambda length, make_text=make_text: set_value(template, path, make_text(length)),
            [Size(length, 100) for length in lengths],
            is_text=True,
        )


def grow(template: Any, path: t.Path, first_index: int | None, count: int) -> Any:
    return t.replace(template, path, lambda it: t.Grown(it[0] if isinstance(it, list) else it, count, first_index))


def with_text_and_list(template: Any, text_path: t.Path, list_path: t.Path, count: int) -> Any:
    length = min(count // ELEMENTS_PER_CHARACTER, kafka_requests.STRING_BYTES_MAX)
    return grow(set_value(template, text_path, "0" * length), list_path, 0, count)


def kafka_list_case(name: str, protocol: Kafka, template: Any, path: t.Path, filling: str, cluster: Cluster) -> Case:
    grown = partial(grow, template, path, FILLINGS[filling])
    element_bytes = len(protocol.encode(grown(3), cluster)) - len(protocol.encode(grown(2), cluster))
    element = dict(t.walk(template))[path][0]
    charged_bytes = kafka_requests.charged_bytes(kafka_requests.field_at(protocol.schema, path), element)
    limit = min(
        kafka_requests.BUDGET_BYTES // (charged_bytes + element_bytes),
        (kafka_requests.FRAME_BYTES_MAX - 2 * kafka_requests.STRING_BYTES_MAX) // element_bytes,
    )
    list_name = t.path_text(path)
    return Case(f"{name}{list_name} {filling}", protocol, grown, LIST_SIZES, list_name, limit)


def kafka_cases(api: str, form: Form, cluster: Cluster) -> Iterator[Case]:
    versions = kafka_requests.api_versions()[api]
    protocol = Kafka(form, api, versions[-1])
    template = kafka_requests.build_template(protocol.schema.fields, form.values)
    yield fixed_case("", protocol, template, is_plain_form=True)
    nodes = [(path, node) for path, node in t.walk(template) if path and node is not None]
    lists = [path for path, node in nodes if isinstance(node, list) and node]
    for path in lists:
        for filling in FILLINGS:
            yield kafka_list_case("", protocol, template, path, filling, cluster)
        # Elements that differ in one field all belong to the same object in the others.
        series_paths = t.identifying_paths(dict(nodes)[path][0])
        for series_path in series_paths if len(series_paths) > 1 else []:
            changed = template
            for other_path in set(series_paths) - {series_path}:
                changed = t.replace(changed, (*path, 0, *other_path), lambda series: t.with_index(series, 0))
            case = kafka_list_case(f"only {t.path_text(series_path)}, ", protocol, changed, path, "distinct", cluster)
            # A limit on the work of a request can hide its growth at the larger sizes.
            case.sizes = [Size(990, 10), *LIST_SIZES]
            yield case

    for path, node in nodes:
        field = kafka_requests.field_at(protocol.schema, path)
        if field.kind in ("string", "bytes") and not isinstance(node, list):
            yield from text_cases(protocol, template, path, node, kafka_requests.STRING_BYTES_MAX)
            # A text that stands once in the request can be read or repeated for each element of a list below it.
            for list_path in lists:
                if isinstance(path[-1], str) and list_path[: len(path) - 1] == path[:-1]:
                    case = kafka_list_case(
                        f"{t.path_text(path)} long, ", protocol, template, list_path, "distinct", cluster
                    )
                    case.template = partial(with_text_and_list, template, path, list_path)
                    case.grown_list = f"{t.path_text(path)} and {case.grown_list}"
                    yield case
        options = {"true": True} if field.kind == "bool" else {}
        if isinstance(path[-1], str):
            options |= {"null": None} if field.is_nullable else {}
            options |= {"empty": []} if field.is_list and node else {}
        for option, value in options.items():
            name, changed = f"{t.path_text(path)}={option}", set_value(template, path, value)
            yield fixed_case(name, protocol, changed)
            # An option also applies to a long list: the one that holds it, or else the first one.
            holders = [it for it in lists if it == path[: len(it)] and it != path]
            others = [it for it in lists if it[: len(path)] != path] if field.kind == "bool" else []
            for list_path in holders[-1:] or others[:1]:
                yield kafka_list_case(f"{name}, ", protocol, changed, list_path, "distinct", cluster)

    # The oldest version can have lists that the newest lacks.
    oldest = Kafka(form, api, versions[0])
    old_template = kafka_requests.build_template(oldest.schema.fields, form.values)
    for path, node in t.walk(old_template):
        if isinstance(node, list) and node and path not in dict(nodes):
            for filling in FILLINGS:
                yield kafka_list_case(f"version {versions[0]}, ", oldest, old_template, path, filling, cluster)


def with_values(example: Any, values: dict[str, Any], parent: str = "") -> Any:
    """The example of a body with the values of a form. A key is the name of a field, or `parent.name`."""
    if isinstance(example, list):
        return [with_values(element, values, parent) for element in example]
    if not isinstance(example, dict):
        return example
    return {
        name: values.get(f"{parent}.{name}", values.get(name, with_values(child, values, name)))
        for name, child in example.items()
    }


def parameter_options(name: str, schema: dict[str, Any]) -> list[Any]:
    """The values that a parameter is tried with."""
    if "enum" in schema:
        return schema["enum"]
    if schema.get("type") == "boolean":
        return [True]
    if schema.get("type") == "integer" and name not in subjects.HTTP_VALUES:
        return [schema.get("maximum", t.Fact(lambda facts: BROKERS * facts.scale))]
    return [subjects.HTTP_VALUES.get(name, t.NAME), *([1] if "anyOf" in schema else [])]


def http_cases(route: str, form: Form, operation: dict[str, Any], cluster: Cluster) -> Iterator[Case]:
    protocol, template = Http(form, route), {"path": {}, "query": {}}
    parameters = {(it["in"], it["name"]): it["schema"] for it in operation.get("parameters", [])}
    for place, name in parameters:
        template[place][name] = form.values.get(name)
    for content in operation.get("requestBody", {}).get("content", {}).values():
        template["body"] = form.values.get("body") or with_values(content["example"], form.values)
        if "offset" in form.values:
            template["body"]["offset"] = form.values["offset"]
    yield fixed_case("", protocol, template, is_plain_form=True)

    for path, schema in parameters.items():
        options = parameter_options(path[1], schema)
        for value in options:
            yield fixed_case(
                f"{path[1]}={value if isinstance(value, (str, int)) else 'a value'}",
                protocol,
                set_value(template, path, value),
            )
        is_text = schema.get("type") != "boolean" and "enum" not in schema and "maximum" not in schema
        if is_text and (path[1] not in SHARED_PARAMETERS or route == SHARED_PARAMETERS_ROUTE):
            yield from text_cases(protocol, template, path, template[path[0]][path[1]] or options[0], HTTP_HEAD_BYTES)

    for path, node in t.walk(template.get("body", {}), ("body",)):
        if isinstance(node, list):
            for filling, first_index in FILLINGS.items():
                grown = partial(grow, template, path, first_index)
                limit = count_that_fits(lambda count, grown=grown: len(protocol.encode(grown(count), cluster)))
                sizes = [Size(limit // 1000, 100), Size(limit // 20, 10), Size(limit // 20, 100), Size(limit, 100)]
                yield Case(f"{t.path_text(path)} {filling}", protocol, grown, sizes, t.path_text(path))
        elif node is not None and not isinstance(node, dict) and path[-1] not in ENDPOINT_FIELDS:
            yield from text_cases(protocol, template, path, node, HTTP_BODY_BYTES)


def count_that_fits(request_bytes: Callable[[int], int]) -> int:
    """The most elements of an HTTP body. Later elements can be longer, so the estimate is repeated."""
    count = 1_000
    for _ in range(3):
        count = count * HTTP_BODY_BYTES // request_bytes(count)
    return count * 98 // 100


def cases_of(subject: str, cluster: Cluster, operations: dict[str, Any]) -> Iterator[Case]:
    """`cluster` is only used to find the sizes of requests."""
    if subject in subjects.COMMANDS:
        for arguments, status in subjects.COMMANDS[subject].items():
            yield fixed_case(arguments, Command(Form(outcome=status)), f"{subject} {arguments}", is_plain_form=True)
        return
    for form in (subjects.APIS | subjects.ROUTES)[subject]:
        is_route = subject in subjects.ROUTES
        cases = (
            http_cases(subject, form, operations[subject], cluster) if is_route else kafka_cases(subject, form, cluster)
        )
        for case in cases:
            case.name = ", ".join(part for part in (form.name, case.name) if part)
            yield case
