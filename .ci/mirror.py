#!/usr/bin/env python3
"""mirror.py DIRECTORY: makes DIRECTORY a copy of this checkout's files, except those that git ignores.

Cargo goes by modification times, and in a fresh clone every file is new. Here a file is written only if it differs,
so cargo compiles, lints and documents only the crates that changed.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parent.parent


def checkout_files() -> set[Path]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(command, cwd=CHECKOUT, stdout=subprocess.PIPE, check=True).stdout.split(b"\0")
    paths = (Path(os.fsdecode(name)) for name in names)
    return {path for path in paths if (CHECKOUT / path).is_file()}


def remove_others(mirror: Path, files: set[Path]) -> None:
    for path in sorted(mirror.rglob("*"), reverse=True):
        if path.is_dir() and not path.is_symlink():
            if not any(path.iterdir()):
                path.rmdir()
        elif path.relative_to(mirror) not in files:
            path.unlink()


def copy_if_different(source: Path, target: Path) -> None:
    if not target.is_file() or target.read_bytes() != source.read_bytes():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)
    shutil.copymode(source, target)


def main() -> None:
    mirror, files = Path(sys.argv[1]), checkout_files()
    remove_others(mirror, files)
    for path in files:
        copy_if_different(CHECKOUT / path, mirror / path)


if __name__ == "__main__":
    main()
