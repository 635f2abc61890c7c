"""The AWS SDK for JavaScript. Its cases are functions of javascript/cases.cjs, run by node."""

import re
from pathlib import Path

import pytest

import divided_buckets
from payload import SIZES

SCRIPT = Path(__file__).with_name("javascript") / "cases.cjs"


@pytest.mark.http_and_https
def test_every_case(run, endpoint, s3, bucket):
    if divided_buckets.IS_ON:
        # Only the buckets that boto3 creates are divided. The script then creates them again.
        cases = re.findall(r"async (\w+)\(Bucket\)", SCRIPT.read_text())
        assert cases
        for case in cases:
            s3.create_bucket(Bucket=f"{bucket}-{case.lower()}")
    run("node", SCRIPT, bucket, *SIZES, **endpoint.trust("NODE_EXTRA_CA_CERTS"))
