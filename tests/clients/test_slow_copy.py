"""The response to a copy is the same however long the copy takes."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from server import Server

# Longer than stores commonly wait before they begin a response with white space.
PAUSE_SECONDS = 5.5


def written_bytes(server):
    """Returns how much the process has passed to write calls."""
    counts = dict(line.split(": ") for line in Path(f"/proc/{server.process.pid}/io").read_text().splitlines())
    return int(counts["wchar"])


def test_a_slow_copy_has_its_version_and_its_encryption(tmp_path):
    server = Server.start(Path(os.environ["ONGGI_BIN"]), tmp_path, tls=False)
    try:
        s3 = server.endpoint.boto3("s3")
        s3.create_bucket(Bucket="slow")
        s3.put_bucket_versioning(Bucket="slow", VersioningConfiguration={"Status": "Enabled"})
        source = s3.put_object(Bucket="slow", Key="plain", Body=bytes(64 << 20))["VersionId"]
        before = written_bytes(server)
        with ThreadPoolExecutor() as pool:
            copying = pool.submit(s3.copy_object, Bucket="slow", Key="sealed", CopySource="slow/plain", ServerSideEncryption="AES256")
            while written_bytes(server) < before + (1 << 20) and not copying.done():
                time.sleep(0.002)
            server.process.send_signal(signal.SIGSTOP)
            time.sleep(PAUSE_SECONDS)
            server.process.send_signal(signal.SIGCONT)
        copy = copying.result()
        assert copy["VersionId"] == s3.head_object(Bucket="slow", Key="sealed")["VersionId"]
        assert (copy["CopySourceVersionId"], copy["ServerSideEncryption"]) == (source, "AES256")
    finally:
        # It may rightly have logged that it was paused.
        server.process.kill()
        server.process.wait()
