"""Data that the suites store: sizes around every relevant limit, and a tree of real files.

Owns: sizes, deterministic bytes, the tree and its comparison.
"""

import functools
import hashlib
import os
import random
import shutil
import sysconfig
import time
from pathlib import Path

KIB, MIB = 1 << 10, 1 << 20
PART_BYTES_MIN = 5 * MIB

# Around the 8 KiB that SDKs buffer and sign at once, around the minimum part size, and one size that every client
# uploads in parts.
SIZES = [0, 1, 8 * KIB - 1, 8 * KIB, 8 * KIB + 1, 5 * MIB - 1, 5 * MIB, 5 * MIB + 1, 33 * MIB + 7]

# Valid S3 keys that are hard to encode in XML, URLs or signatures.
AWKWARD_KEYS = [
    "plain.txt",
    "with space.txt",
    "plus+sign.txt",
    "percent%20literal.txt",
    "100%.txt",
    "equals=and&ampersand?.txt",
    "hash#tag;semicolon.txt",
    "quote'double\"back\\slash.txt",
    "<angle>[bracket]{brace}.txt",
    "한글/옹기.txt",
    "emoji-🏺.txt",
    "e\u0301-decomposed.txt",
    "trailing-slash/",
    "double//slash.txt",
    "tilde~star*(paren)!.txt",
    "colon:at@comma,.txt",
    "trailing space ",
]
# XML 1.0 cannot represent these characters, so listings can return these keys only with encoding-type=url.
CONTROL_KEYS = ["tab\there", "bell\x07", "newline\nhere", "unit\x1fseparator"]


@functools.cache
def payload(size: int, seed: int = 0) -> bytes:
    """Returns random bytes that cannot be compressed, and are the same in every run for the same size and seed."""
    return random.Random(f"{size}/{seed}").randbytes(size)


def md5(data: bytes) -> str:
    return hashlib.md5(data).hexdigest()


def multipart_etag(parts: list[bytes]) -> str:
    digests = b"".join(hashlib.md5(part).digest() for part in parts)
    return f"{hashlib.md5(digests).hexdigest()}-{len(parts)}"


def build_tree(root: Path) -> Path:
    """Copies a part of Python's standard library, and adds files, sizes and names that tools often handle wrongly."""
    library = Path(sysconfig.get_path("stdlib"))
    root.mkdir(parents=True)
    for name in ["asyncio", "email", "json", "xml"]:
        shutil.copytree(library / name, root / name, ignore=shutil.ignore_patterns("__pycache__", "tests"))
    odd = root / "odd names"
    odd.mkdir()
    for name in ["empty", "with space", "plus+sign", "percent%41", "한글", "emoji-🏺", "equals=a&b", "quote'd", "#hash"]:
        (odd / name).write_bytes(b"" if name == "empty" else name.encode())
    sizes = root / "sizes"
    sizes.mkdir()
    for size in SIZES:
        (sizes / str(size)).write_bytes(payload(size))
    backdate(root)
    return root


def backdate(root: Path) -> None:
    """Makes everything below `root` an hour old. S3 lists whole seconds, so a file that was changed in the second of
    its upload would look newer than its copy and be sent again.
    """
    an_hour_ago = time.time() - 3600
    for path in root.rglob("*"):
        os.utime(path, (an_hour_ago, an_hour_ago))


def describe_tree(root: Path) -> dict[str, str]:
    """Returns the digest of every file below `root`, to compare trees."""
    files = {}
    for folder, _, names in os.walk(root):
        for name in names:
            path = Path(folder) / name
            files[str(path.relative_to(root))] = hashlib.sha256(path.read_bytes()).hexdigest()
    return files
