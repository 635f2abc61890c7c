"""Onggi, started as MinIO, answers as the real MinIO does: in a fresh store, and after a takeover."""

import os
from pathlib import Path

import pytest

from differential.exceptions import EXCEPTIONS, table
from differential.run import differences_of, report

FIRST_SEED = int(os.environ.get("ONGGI_TEST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("ONGGI_TEST_SEEDS", "1")))
PAGE = Path(__file__).parents[2] / "docs" / "cookbook" / "from-minio.md"
BEGIN, END = "<!-- generated from tests/clients/differential/exceptions.py -->\n", "<!-- end of the generated table -->\n"


@pytest.mark.parametrize("seed", SEEDS)
def test_onggi_answers_as_minio_does(seed, tmp_path):
    if os.environ.get("ONGGI_TEST_MINIO_TWICE"):
        differences = differences_of(seed, tmp_path, "minio")
        assert not differences, f"seed {seed} is not deterministic:\n{report(differences)}"
        return
    differences = differences_of(seed, tmp_path, "onggi")
    unintended = [found for found in differences if not any(known.matches(found) for known in EXCEPTIONS)]
    unmet = [f"This exception was never met: {known.subject}" for known in EXCEPTIONS if not any(map(known.matches, differences))]
    if unintended or unmet:
        pytest.fail("\n".join([f"ONGGI_TEST_SEED={seed}", report(unintended), *unmet]), pytrace=False)


def test_the_manual_lists_the_exceptions():
    before, rest = PAGE.read_text().split(BEGIN)
    after = rest.split(END)[1]
    page = f"{before}{BEGIN}\n{table()}\n{END}{after}"
    if os.environ.get("UPDATE_EXPECT"):
        PAGE.write_text(page)
    assert PAGE.read_text() == page, "run this test with UPDATE_EXPECT=1"
