"""Compares the tables of arguments of the compatible APIs with all arguments that the clients of other drives can send.
"""

import importlib.resources
import json
import os
import re
import tomllib
from pathlib import Path

import tusclient

DOORS = Path(__file__).parents[2] / "src" / "api" / "drive" / "compat"


def table(door: str) -> dict:
    return tomllib.loads((DOORS / door / "arguments.toml").read_text())


def test_dropbox(dropbox_sdk):
    from dropbox import stone_validators as validators

    def structs(validator) -> list:
        """Returns the struct that a validator describes, inside of lists and optional values."""
        if isinstance(validator, validators.Nullable):
            return structs(validator.validator)
        if isinstance(validator, validators.List):
            return structs(validator.item_validator)
        return [validator.definition] if isinstance(validator, validators.Struct) else []

    arguments, expected = table("dropbox"), {}
    for route in re.findall(r'"/2/([^"]+)"', (DOORS / "dropbox.rs").read_text()):
        namespace, name = route.split("/", 1)
        known = getattr(dropbox_sdk, namespace).ROUTES.values()
        (found,) = (known for known in known if route_name(known) == name)
        # This route refuses all requests.
        if structs(found.arg_type) and route != "sharing/share_folder":
            expected[route] = structs(found.arg_type)[0]
    assert arguments["routes"] == {route: kind.__name__ for route, kind in expected.items()}

    seen, types = {}, list(expected.values())
    while types:
        kind = types.pop()
        described = arguments["types"].get(kind.__name__, {})
        seen[kind.__name__] = {name for name, _ in kind._all_fields_}
        for name, validator in kind._all_fields_:
            treatment = described.get(name)
            if isinstance(treatment, dict) and "of" in treatment:
                (inner,) = structs(validator)
                assert treatment["of"] == inner.__name__, f"{kind.__name__}.{name}"
                types.append(inner)
            else:
                assert treatment != "read" or not structs(validator), f"{kind.__name__}.{name} is not looked into"
    assert {kind: set(described) for kind, described in arguments["types"].items()} == seen


def route_name(route) -> str:
    return route.name if route.version == 1 else f"{route.name}_v{route.version}"


def test_google():
    documents = importlib.resources.files("googleapiclient.discovery_cache") / "documents"
    theirs = json.loads((documents / "drive.v3.json").read_text())
    ours = json.loads((DOORS / "google" / "discovery.json").read_text())
    types = table("google")["types"]
    assert set(types["parameters"]) == set(theirs["parameters"])
    assert allowed(types["parameters"]) >= set(ours["parameters"])
    for name, resource in ours["resources"].items():
        for method, described in resource["methods"].items():
            known = theirs["resources"][name]["methods"][method].get("parameters", {})
            in_query = {name for name, parameter in known.items() if parameter["location"] == "query"}
            arguments = types[f"{name}.{method}"]
            assert set(arguments) == in_query, f"{name}.{method}"
            ours_in_query = {n for n, parameter in described.get("parameters", {}).items() if parameter["location"] == "query"}
            assert allowed(arguments) >= ours_in_query, f"{name}.{method}"
    for schema in ["File", "Revision"]:
        known = theirs["schemas"][schema]["properties"]
        writable = {name for name, field in known.items() if "Output only" not in field.get("description", "")}
        assert writable <= set(types[schema]) <= set(known), schema


def allowed(arguments: dict) -> set[str]:
    return {name for name, treatment in arguments.items() if treatment != "refused"}


def test_tus():
    sources = list(Path(tusclient.__file__).parent.rglob("*.py"))
    sources += (Path(os.environ["NODE_PATH"]) / "tus-js-client" / "lib.esm").rglob("*.js")
    named = re.compile(r"""["'](upload-[a-z-]+|tus-resumable)["']""", re.IGNORECASE)
    sent = {name.lower() for source in sources for name in named.findall(source.read_text())}
    # These headers are of the IETF's draft, a different protocol.
    sent -= {"upload-complete", "upload-draft-interop-version"}
    methods = table("tus")["types"]
    assert {"upload-offset", "upload-concat"} < sent <= {name for method in methods.values() for name in method}
