"""Tests of what the scripts compute and write, without a server. `make bench` runs them first."""

import unittest

import hard_disks
import instructions
import manual
import pages
from instructions import Interval
from pages import END_MARKER, Row, start_marker

# The median of the factors beside A is 3. The median rates would give 2.
PUT = Row("PUT 4 KiB", 32, [3000, 2000, 900], {"A": [1000, 1000, 100], "B": [600, 400, 180]})
GET = Row("GET 64 MiB", 2, [9, 9, 9], {"A": [3, 3, 3], "B": [10, 10, 10]})
LIST = Row("LIST", 16, [400, 400, 400], {"A": [10, 10, 10], "B": [20, 20, 20]})


class Text(unittest.TestCase):
    def test_a_factor_is_the_median_of_the_pairs(self) -> None:
        self.assertEqual(
            pages.rates_table([PUT, GET]).splitlines(),
            [
                "| Load | Clients | Onggi, requests per second | Beside A | Beside B |",
                "| --- | --- | --- | --- | --- |",
                "| PUT 4 KiB | 32 | 2,000 | 3.0 × | 5.0 × |",
                "| GET 64 MiB | 2 | 9.0 | 3.0 × | 0.90 × |",
            ],
        )
        self.assertEqual(pages.spread_table("SSD", [PUT]).splitlines()[2], "| PUT 4 KiB | 2.0 to 9.0 | 5.0 to 5.0 |")

    def test_the_chart_compares_objects_with_the_fastest_peer(self) -> None:
        self.assertEqual(
            [line.strip() for line in pages.chart("SSD", [PUT, GET, LIST]).splitlines()[3:-1]],
            ['x-axis ["PUT 4 KiB, A", "GET 64 MiB, B"]', 'y-axis "The line is a tie" 0 --> 3', "bar [3.0, 0.90]", "line [1, 1]"],
        )

    def test_a_report_of_hard_disks_becomes_rates_and_seeks(self) -> None:
        stores = {
            "onggi": {"per_second": 60, "seeks_per_request": 0.5, "flushes_per_request": 0.25},
            "minio": {"per_second": 20, "seeks_per_request": 8, "flushes_per_request": 2},
            "seaweedfs": None,
        }
        report = [{"load": "PUT 4 KiB, 32 at once", **stores}, {"load": "first GET 1 MiB, 8 at once", **stores}]
        self.assertEqual(hard_disks.rows(report, ["minio"])[1], Row("uncached GET 1 MiB", 8, [60], {"MinIO": [20]}))
        self.assertEqual(
            hard_disks.seeks_table(report, ["minio"]).splitlines()[2:],
            ["| PUT 4 KiB | 32 | 0.50 and 0.25 | 8.0 and 2.0 |", "| uncached GET 1 MiB | 8 | 0.50 | 8.0 |"],
        )

    def test_idle_work_is_subtracted_for_the_time_of_the_requests(self) -> None:
        count = instructions.count_per_request("GET", busy=Interval(10_000, 2), idle=Interval(2_000, 4), requests=10)
        self.assertEqual((count.instructions, count.idle_instructions), (900, 100))


class Markers(unittest.TestCase):
    def page(self, first: str) -> str:
        return f"Top\n{start_marker('a')}{first}{END_MARKER}\nProse\n{start_marker('b')}\nkept\n{END_MARKER}\n"

    def test_only_the_named_part_is_replaced(self) -> None:
        self.assertEqual(pages.replace_part(self.page("\nold\n"), "a", ["x", "y"]), self.page("\n\nx\n\ny\n\n"))

    def test_broken_markers_are_refused(self) -> None:
        page = self.page("\nold\n")
        for broken in ["Prose", page + page, page.replace(END_MARKER, "", 1), start_marker("a")]:
            with self.assertRaises(ValueError):
                pages.replace_part(broken, "a", ["x"])

    def test_the_manual_has_a_part_for_each_setup(self) -> None:
        for name in manual.SETUPS:
            for page in [manual.BENCHMARKS] if name == "instructions" else [manual.PERFORMANCE, manual.BENCHMARKS]:
                with self.subTest(page=page.name, setup=name):
                    pages.replace_part(page.read_text(encoding="utf-8"), name, [])
