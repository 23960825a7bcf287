"""Compares the types in the public items of two versions of the crate, which cargo-semver-checks does not do.

Each version is the JSON of rustdoc. Every field, parameter, result, constant, alias and trait implementation of the released version
must be in the current one, with the same type. A type that has moved is the same if its released path still leads to it. Before it
compares, the program changes one type of each kind in the released version, and fails unless it notices that.
"""

import argparse
import copy
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any
# Re-exports can form a cycle of modules.
PATH_LENGTH_MAX = 8
TYPE_KINDS = ("struct", "enum", "union")


def kind_of(item: Json) -> tuple[str, Json]:
    return next(iter(item["inner"].items()))


class Crate:
    """One version. `released` gives the names of the types that both versions have."""

    def __init__(self, document: Json, released: "Crate | None" = None) -> None:
        self.document = document
        self.items: dict[int, Json] = {int(number): item for number, item in document["index"].items()}
        self.public_items = list(self.items_of_module(self.items[document["root"]], ["yakt"]))
        self.names: dict[int, str] = {}
        self.type_names: dict[str, str] = {}
        known_names = released.type_names if released else {}
        types = [(path, item) for path, item in self.public_items if kind_of(item)[0] in (*TYPE_KINDS, "trait")]
        for path, item in sorted(types, key=lambda entry: (entry[0] not in known_names, len(entry[0]), entry[0])):
            self.type_names[path] = self.names.setdefault(item["id"], known_names.get(path, path))

    def items_of_module(self, module: Json, path: list[str]) -> Iterator[tuple[str, Json]]:
        """Each item that a program can name in this module or below it, with each of its paths."""
        if len(path) > PATH_LENGTH_MAX:
            return
        for item in (self.items[number] for number in module["inner"]["module"]["items"]):
            if item["visibility"] != "public":
                continue
            name = item["name"]
            if use := item["inner"].get("use"):
                item, name = self.items.get(use["id"]), use["name"]
                if item is None:
                    continue
                if use["is_glob"]:
                    yield from self.items_of_module(item, path) if "module" in item["inner"] else ()
                    continue
            if "module" in item["inner"]:
                yield from self.items_of_module(item, [*path, name])
            else:
                yield "::".join([*path, name]), item

    def type_name(self, number: int) -> str:
        """Programs cannot name a private type, so its module does not matter. It begins with a question mark."""
        if number in self.names:
            return self.names[number]
        summary = self.document["paths"][str(number)]
        crate, name = summary["path"][0], summary["path"][-1]
        return f"?{name}" if summary["crate_id"] == 0 else f"{crate}::{name}"

    def text(self, node: Json, generics: dict[str, str]) -> str:
        """A type or a bound, in a form without what programs cannot depend on: aliases, and the names of parameters and lifetimes."""
        if isinstance(node, list):
            return ", ".join(filter(None, (self.text(element, generics) for element in node)))
        if not isinstance(node, dict):
            is_irrelevant = node in (None, False, "none") or (str(node).startswith("'") and node != "'static")
            return "" if is_irrelevant else str(node)
        if "id" in node and "path" in node:
            return self.path_text(node, generics)
        if "generic" in node:
            return generics.get(node["generic"], node["generic"])
        parts = {key: self.text(value, generics) for key, value in node.items()}
        unnamed_keys = ("resolved_path", "primitive", "type", "args", "angle_bracketed", "trait", "trait_bound", "lifetime")
        return " ".join(part if key in unnamed_keys else f"{key}({part})" for key, part in parts.items() if part or key == "tuple")

    def path_text(self, path: Json, generics: dict[str, str]) -> str:
        """A named type with its arguments. An alias is replaced by the type that it stands for."""
        name = self.type_name(path["id"])
        given = (path["args"] or {}).get("angle_bracketed", {}).get("args", [])
        type_arguments = [self.text(argument, generics) for argument in given if "type" in argument]
        if alias := self.items.get(path["id"], {}).get("inner", {}).get("type_alias"):
            parameters = [it for it in alias["generics"]["params"] if "type" in it["kind"]]
            defaults = [self.text(it["kind"]["type"]["default"], {}) for it in parameters[len(type_arguments) :]]
            return self.text(alias["type"], dict(zip([it["name"] for it in parameters], type_arguments + defaults, strict=True)))
        # The JSON does not define the aliases of other crates. An import of this one changes what `Result` names in a whole file.
        if name == "anyhow::Result":
            value, error = [*type_arguments, "anyhow::Error"][:2]
            return f"core::Result<{value}, {error}>"
        arguments = self.text(path["args"], generics)
        return f"{name}<{arguments}>" if arguments else name

    def signatures(self) -> dict[str, str]:
        """The type of everything that programs can use, by its path."""
        return dict(entry for path, item in self.public_items for entry in self.signatures_of(path, item, {}))

    def signatures_of(self, path: str, item: Json, outer_generics: dict[str, str]) -> Iterator[tuple[str, str]]:
        kind, inner = kind_of(item)
        generics = with_parameters(outer_generics, inner)
        if kind == "function":
            parameters = self.text([parameter for _, parameter in inner["sig"]["inputs"]], generics)
            prefix = "async " if inner["header"]["is_async"] else ""
            yield path, f"{prefix}fn({parameters}) -> {self.text(inner['sig']['output'], generics)} {self.bounds(inner, generics)}"
        elif kind == "struct_field":
            yield path, self.text(inner, generics)
        elif kind in ("constant", "static", "type_alias", "assoc_const", "assoc_type"):
            yield path, self.text([inner["type"], inner.get("bounds")], generics)
        elif kind in (*TYPE_KINDS, "trait", "variant"):
            yield path, self.text(inner.get("bounds"), generics)
            if kind in TYPE_KINDS:
                generics["Self"] = self.type_name(item["id"])
            for member in self.members(inner):
                yield from self.signatures_of(f"{path}::{member['name']}", member, generics)
            for implementation in inner.get("impls", []):
                yield from self.signatures_of_impl(path, self.items[implementation]["inner"]["impl"])

    def members(self, inner: Json) -> list[Json]:
        """The public fields, variants or trait items."""
        form = next(iter(inner["kind"].values())) if isinstance(inner.get("kind"), dict) else inner
        numbers = form if isinstance(form, list) else [it for key in ("fields", "variants", "items") for it in form.get(key, [])]
        members = [self.items[number] for number in numbers if number in self.items]
        return [member for member in members if member["visibility"] in ("public", "default")]

    def signatures_of_impl(self, path: str, implementation: Json) -> Iterator[tuple[str, str]]:
        # cargo-semver-checks compares the automatic traits.
        if implementation["is_synthetic"] or implementation["blanket_impl"]:
            return
        generics = with_parameters({}, implementation)
        generics["Self"] = self.text(implementation["for"], generics)
        members = [self.items[number] for number in implementation["items"] if number in self.items]
        if implementation["trait"]:
            path = f"impl {self.text(implementation['trait'], generics)} for {generics['Self']}"
            if "?" in path:
                return
            yield path, self.bounds(implementation, generics)
            members = [member for member in members if "assoc_type" in member["inner"]]
        else:
            members = [member for member in members if member["visibility"] == "public"]
        for member in members:
            yield from self.signatures_of(f"{path}::{member['name']}", member, generics)

    def bounds(self, inner: Json, generics: dict[str, str]) -> str:
        parameters = [it["kind"]["type"] for it in inner["generics"]["params"] if "type" in it["kind"]]
        declared = [parameter["bounds"] for parameter in parameters if not parameter["is_synthetic"]]
        return self.text([declared, inner["generics"]["where_predicates"]], generics)


def with_parameters(generics: dict[str, str], inner: Json) -> dict[str, str]:
    """Adds the type parameters of an item, and names them by their position."""
    generics = dict(generics)
    for parameter in inner.get("generics", {}).get("params", []):
        if "type" in parameter["kind"]:
            generics[parameter["name"]] = f"T{len(generics.keys() - {'Self'})}"
    return generics


def differences(released: Crate, current_document: Json) -> list[str]:
    current = Crate(current_document, released).signatures()
    return [
        f"{path}\n  released: {signature}\n  now:      {current.get(path, 'missing')}"
        for path, signature in sorted(released.signatures().items())
        if current.get(path) != signature
    ]


def check_planted_changes(released: Crate) -> None:
    """Changes a field, a parameter, a result and a constant, and requires a difference for each."""
    document = copy.deepcopy(released.document)
    items = dict(Crate(document).public_items)
    other_type = {"primitive": "char"}
    fields = items["yakt::records::TopicRecord"]["inner"]["struct"]["kind"]["plain"]["fields"]
    document["index"][str(fields[0])]["inner"]["struct_field"] = other_type
    items["yakt::files::write_durably"]["inner"]["function"]["sig"]["inputs"][0][1] = other_type
    items["yakt::files::create_directory"]["inner"]["function"]["sig"]["output"] = other_type
    items["yakt::records::batch::HEADER_BYTES"]["inner"]["constant"]["type"] = other_type
    changed = {difference.split("\n")[0].split("::")[-1] for difference in differences(released, document)}
    if changed != {"name", "write_durably", "create_directory", "HEADER_BYTES"}:
        sys.exit(f"Four types were changed on purpose, but the comparison has found {sorted(changed)}.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=Path)
    parser.add_argument("current", type=Path)
    arguments = parser.parse_args()
    released = Crate(json.loads(arguments.released.read_text()))
    check_planted_changes(released)
    found = differences(released, json.loads(arguments.current.read_text()))
    print(*found, f"{len(released.signatures())} released signatures, {len(found)} changed", sep="\n")
    sys.exit(1 if found else 0)


if __name__ == "__main__":
    main()
