#!/usr/bin/env python3
"""`make bench`: measures each setup, and writes its figures into the manual before it begins the next one.

Owns: which part of which page a setup fills, and the line about its method.
"""

import argparse
import math
import os
import platform
import re
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import hard_disks
import instructions
import pages
import peers
from stores import MeasurementFailed, Onggi, Store

DOCS = Path(__file__).resolve().parent.parent / "docs"
# A setup has a part of its name in both pages: its figures for users, and its spread or its seeks. Instructions are only in the second.
PERFORMANCE = DOCS / "reference/performance.md"
BENCHMARKS = DOCS / "internals/benchmarks.md"
CHARTED_SETUPS = ["one-disk", "six-directories", "three-machines"]
DEFAULT_SETUPS = ["instructions", *CHARTED_SETUPS, "hard-disks"]

# The blocks of text for a setup's part in each page.
Parts = dict[Path, list[str]]


class Skipped(Exception):
    """Says why a setup has nothing for the manual on this machine."""


def processor() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    cores = len(os.sched_getaffinity(0))
    return f"{cores} {'core' if cores == 1 else 'cores'} of {model[1] if model else platform.machine()}"


def output(*command: str | Path) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def versions(measured: list[Store]) -> str:
    return pages.listed(list(dict.fromkeys(store.version() for store in measured)))


def count_instructions(options: argparse.Namespace) -> Parts:
    if reason := instructions.missing_requirement():
        raise Skipped(reason)
    counts = instructions.measure(options.onggi, options.bench, options.dir, options.profiles)
    instructions.print_counts(counts)
    table = pages.table(["Request", "Instructions"], [[count.load, f"{round(count.instructions, -2):,.0f}"] for count in counts])
    method = (
        f"These are means of {instructions.REQUESTS} requests to {Onggi('Onggi', options.onggi).version()} on {platform.machine()}, "
        f"counted by {output('valgrind', '--version')}."
    )
    return {BENCHMARKS: [table, pages.paragraph(method)]}


def compare(name: str, options: argparse.Namespace) -> Parts:
    setup = peers.SETUPS[name]
    comparison = peers.Comparison(setup, options)
    comparison.run_setup()
    if not comparison.peers:
        raise Skipped("Onggi ran alone, because no peer for this setup was found or chosen.")
    file_system = output("findmnt", "--noheadings", "--output=FSTYPE", "--target", options.dir).split()[-1]
    runs = f"the median of {options.rounds} rounds" if options.rounds > 1 else "from one round"
    method = (
        f"{versions(comparison.compared)} ran on {processor()}, with {file_system}. "
        f"Each figure is {runs} of {options.seconds:g} s for each store."
    )
    blocks = [pages.chart(setup.title, comparison.rows)] if name in CHARTED_SETUPS else []
    blocks += [pages.rates_table(comparison.rows), pages.paragraph(*comparison.notes, method)]
    return {PERFORMANCE: blocks, BENCHMARKS: [pages.spread_table(setup.title, comparison.rows)]}


def compare_on_hard_disks(options: argparse.Namespace) -> Parts:
    if reason := hard_disks.missing_requirement():
        raise Skipped(reason)
    binaries = {peer: options.peers[peer] for peer in hard_disks.PEERS if peer in options.peers}
    if not binaries:
        raise Skipped("This setup needs MinIO or SeaweedFS as a peer.")
    seconds = max(hard_disks.SECONDS_MIN, math.ceil(options.seconds))
    report = hard_disks.measure(options.bench, options.onggi, binaries, seconds)
    rows = hard_disks.rows(report, list(binaries))
    table = pages.rates_table(rows)
    print(table, flush=True)
    measured = [Onggi("Onggi", options.onggi), *peers.peer_stores(binaries, machines=1, disks=1)]
    method = f"{versions(measured)} ran on {processor()}. Each load ran once, for up to {seconds} s."
    return {
        PERFORMANCE: [pages.chart("Four hard disks", rows), table, pages.paragraph(method)],
        BENCHMARKS: [hard_disks.seeks_table(report, list(binaries))],
    }


SETUPS: dict[str, Callable[[argparse.Namespace], Parts]] = {
    "instructions": count_instructions,
    **{name: partial(compare, name) for name, setup in peers.SETUPS.items() if not setup.variants},
    "hard-disks": compare_on_hard_disks,
}


def write(name: str, parts: Parts) -> None:
    # Both texts are made first, so that a broken marker in one page changes neither.
    texts = {page: pages.replace_part(page.read_text(encoding="utf-8"), name, blocks) for page, blocks in parts.items()}
    for page, text in texts.items():
        page.write_text(text, encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("setups", nargs="*", default=DEFAULT_SETUPS, help=f"some of {', '.join(SETUPS)} (default: %(default)s)")
    peers.add_arguments(parser)
    parser.add_argument("--profiles", type=Path, help="directory that keeps callgrind's profiles of the counted requests")
    options = parser.parse_args()
    if unknown := [name for name in options.setups if name not in SETUPS]:
        parser.error(f"{unknown[0]} is not one of the setups {', '.join(SETUPS)}")
    peers.prepare_machine(options)
    print(f"Peers: {', '.join(options.peers) or 'none'}.")
    outcomes = []
    has_failed = False
    for name in options.setups:
        print(f"\n{name}", flush=True)
        start = time.monotonic()
        try:
            write(name, SETUPS[name](options))
            outcome = f"written to the manual after {time.monotonic() - start:.0f} s."
        except Skipped as reason:
            outcome = f"not written. {reason}"
        except MeasurementFailed as failure:
            print(failure, file=sys.stderr)
            outcome = f"not written. {str(failure).splitlines()[0].rstrip(':')}"
            has_failed = True
        outcomes.append(f"{name}: {outcome}")
        print(outcomes[-1], flush=True)
    if len(outcomes) > 1:
        print("", *outcomes, sep="\n")
    sys.exit(1 if has_failed else 0)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("Interrupted. The manual has the figures of the setups that were complete.")
