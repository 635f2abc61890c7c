"""Tests of what a comparison does about a store that stays busy, without a server."""

import argparse
import contextlib
import io
import itertools
import unittest
from pathlib import Path

import peers
from pages import Row
from peers import StaysBusy

RESTING = {"Onggi": 0.02, "MinIO": 0.1}


class Rest(unittest.TestCase):
    def test_a_compaction_is_waited_for_and_no_longer(self) -> None:
        samples = iter([RESTING | {"Onggi": 1.9}] * round(20 / peers.SAMPLE_SECONDS) + [RESTING] * 2)
        peers.require_rest(samples)
        self.assertEqual(list(samples), [RESTING])

    def test_the_store_that_never_rests_is_named(self) -> None:
        with self.assertRaises(StaysBusy) as raised:
            peers.require_rest(itertools.cycle([{"Onggi": 1.2, "MinIO": 0.7}, {"Onggi": 0.0, "MinIO": 0.9}]))
        self.assertEqual(raised.exception.store_name, "MinIO")


class BusyComparison(peers.Comparison):
    """Gives one row, and then finds a store busy if it takes part."""

    def __init__(self, busy_name: str, *peer_names: str) -> None:
        options = argparse.Namespace(onggi=Path("onggi"), peers={name: Path(name) for name in peer_names})
        super().__init__(peers.SETUPS["three-copies"], options)
        self.busy_name = busy_name

    def measure_setup(self) -> None:
        self.rows.append(Row("PUT 4 KiB", 32, [1], {peer.name: [1] for peer in self.peers}))
        if any(store.name == self.busy_name for store in self.started):
            raise StaysBusy(self.busy_name)


class LeavingOut(unittest.TestCase):
    def test_the_setup_is_measured_again_without_a_busy_peer(self) -> None:
        comparison = BusyComparison("synced SeaweedFS", "minio", "seaweedfs")
        with contextlib.redirect_stdout(io.StringIO()):
            comparison.run_setup()
        self.assertEqual([list(row.peer_rates) for row in comparison.rows], [["MinIO"]])
        self.assertEqual(comparison.notes, ["Without requests, synced SeaweedFS kept the processor busy for 60 s. It is left out."])

    def test_the_setup_fails_if_onggi_or_the_only_peer_is_busy(self) -> None:
        for name in ("Onggi", "MinIO"):
            with self.subTest(name), self.assertRaises(StaysBusy):
                BusyComparison(name, "minio").run_setup()
