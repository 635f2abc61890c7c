"""Compares botocore's model of S3 requests with the server's table (docs/s3/requests.md).

The test fails if botocore has a member that is not in the table, because the server refuses or ignores it.
"""

import re
from pathlib import Path

import botocore
import botocore.loaders

DOCS = Path(__file__).resolve().parents[2] / "docs"
MODEL = botocore.loaders.Loader().load_service_model("s3", "service-2")
SHAPES = MODEL["shapes"]
WHAT_TO_DO = f"""
botocore {botocore.__version__} has what the server's tables have not. An operation: add it to src/api/s3/router/operation.rs. A header, a
parameter or an element: let the server do what it says, or refuse it, or find out why it needs neither, and say which in
src/api/s3/request_fields.rs, or for an element in the document of the operation. Then `UPDATE_EXPECT=1 cargo test -p onggi-s3 --lib made_from_the_table` writes the pages that are read here:
"""


def rows(page, heading=None):
    """Returns the cells of each row of the tables below a heading."""
    text = (DOCS / page).read_text()
    text = text.split(f"\n## {heading}\n")[1].split("\n## ")[0] if heading else text.split("\n## ")[0]
    return [[cell.strip() for cell in line[2:-2].split(" | ")] for line in text.splitlines() if line.startswith("| ")][2:]


def names(cell):
    return re.findall("`([^`]+)`", cell)


ENFORCED = {name for answer, listed in rows("s3/compatibility.md") if answer == "enforced" for name in listed.split(", ")}


def members(operation):
    return SHAPES[MODEL["operations"][operation]["input"]["shape"]]["members"].items() if "input" in MODEL["operations"][operation] else ()


def test_every_operation_is_known():
    known = {name for _, listed in rows("s3/compatibility.md") for name in listed.split(", ")}
    missing = sorted(MODEL["operations"].keys() - known)
    assert not missing, WHAT_TO_DO + "\n".join(missing)


def test_every_header_and_parameter_is_known():
    known = {
        (location, operation, name.lower())
        for location, heading in [("header", "Headers"), ("querystring", "Parameters")]
        for operations, of_row, _ in rows("s3/requests.md", heading)
        for operation in (ENFORCED if operations == "all" else operations.split())
        for name in names(of_row)
    }
    asked = {
        (member["location"].replace("headers", "header"), operation, member["locationName"].lower())
        for operation in ENFORCED & MODEL["operations"].keys()
        for _, member in members(operation)
        if member.get("location", "uri") != "uri"
    }
    assert len(asked) > 300
    missing = sorted(f"{operation}: {location} {name}" for location, operation, name in asked - known)
    assert not missing, WHAT_TO_DO + "\n".join(missing)


def elements(name, shape, is_flat=False):
    """Yields (parent, name, whether it may be repeated) for every element below this one."""
    shape = SHAPES[shape]
    if shape["type"] == "list":
        item = shape["member"]
        item_name = name if is_flat else item.get("locationName", "member")
        if not is_flat:
            yield name, item_name, True
        yield from elements(item_name, item["shape"])
    for member_name, member in shape.get("members", {}).items():
        if member.get("xmlAttribute") or SHAPES[member["shape"]].get("xmlAttribute"):
            continue
        child = member.get("locationName", member_name)
        flat = SHAPES[member["shape"]]["type"] == "list" and (member.get("flattened") or SHAPES[member["shape"]].get("flattened", False))
        yield name, child, flat
        yield from elements(child, member["shape"], flat)


def test_every_element_is_known():
    taken, refused = set(), set()
    for operations, element, of_row, not_done in rows("s3/requests.md", "Documents"):
        for operation in operations.split():
            taken |= {(operation, names(element)[0], name.rstrip("*"), name.endswith("*")) for name in names(of_row)}
            refused |= {(operation, names(element)[0], name) for name in names(not_done)}
    missing, documents = [], 0
    for operation in sorted(ENFORCED & MODEL["operations"].keys()):
        for member_name, member in members(operation):
            if "location" in member or SHAPES[member["shape"]]["type"] not in ("structure", "list"):
                continue
            documents += 1
            root = member.get("locationName", member_name)
            # Elements below a refused element are refused with it.
            reached = {root}
            for parent, name, is_list in elements(root, member["shape"]):
                if parent in reached and (operation, parent, name) not in refused:
                    reached.add(name)
                    if (operation, parent, name, is_list) not in taken:
                        missing.append(f"{operation}: <{name}> in <{parent}>" + (", several" if is_list else ""))
    assert documents > 10
    assert not missing, WHAT_TO_DO + "\n".join(missing)
