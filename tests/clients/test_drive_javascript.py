"""JavaScript clients with the drive. Each case is a function of javascript/drive.cjs, run by node."""

import os
import subprocess
from pathlib import Path

import pytest

from drive_user import sign_up_in

SCRIPT = Path(__file__).with_name("javascript") / "drive.cjs"


TUS = ["tus", "tusResumes", "tusInOneRequest", "tusParallel", "tusParallelResumes"]
DROPBOX = ["dropbox", "dropboxSideBySide", "dropboxBatch", "dropboxRestoresAndMoves"]


@pytest.fixture(scope="module")
def user(drive_server, in_a_space):
    return sign_up_in(in_a_space, Path(os.environ["ONGGI_BIN"]), drive_server, "jess", "editor")


@pytest.mark.parametrize("case", TUS + DROPBOX)
def test_case(user, case):
    command = ["node", str(SCRIPT), case, user.url, user.token, user.root or ""]
    environment = os.environ | {"NODE_EXTRA_CA_CERTS": str(user.ca_file)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
