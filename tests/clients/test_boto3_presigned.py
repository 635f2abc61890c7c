"""boto3: presigned URLs and POST forms, used by a plain HTTP client without S3 support.

boto3 signs URLs with SigV2 by default and with SigV4 on request. Both are in use.
"""

import uuid

import pytest

from payload import KIB, PART_BYTES_MIN, payload

SIGNATURES = {"default": {}, "sigv4": {"signature_version": "s3v4"}}


@pytest.fixture(params=SIGNATURES)
def signer(request, endpoint):
    return endpoint.boto3(**SIGNATURES[request.param])


def test_put_get_and_copy(s3, signer, fetch, bucket):
    def sign(operation, **parameters):
        return signer.generate_presigned_url(operation, Params={"Bucket": bucket, **parameters})

    def answer(url, *request):
        status, body, headers = fetch(url, *request)
        assert status == 200, f"{url}: {body}"
        return body, headers

    key, data = "signed/with space+plus", payload(PART_BYTES_MIN + 1)
    answer(sign("put_object", Key=key, ContentType="text/plain"), "PUT", data, {"Content-Type": "text/plain"})
    disposition = 'attachment; filename="jar & lid.txt"'
    got, headers = answer(sign("get_object", Key=key, ResponseContentDisposition=disposition))
    assert (got, headers["Content-Type"], headers["Content-Disposition"]) == (data, "text/plain", disposition)
    assert int(answer(sign("head_object", Key=key), "HEAD")[1]["Content-Length"]) == len(data)

    # A body that is produced while it is sent: `Transfer-Encoding: chunked`.
    pieces = [payload(100 * KIB, 1), b"the end"]
    answer(sign("put_object", Key="stream"), "PUT", iter(pieces))
    assert s3.get_object(Bucket=bucket, Key="stream")["Body"].read() == b"".join(pieces)

    # SigV4 signs the source as a header, which the client must then send. SigV2 moves it into the URL.
    copy = sign("copy_object", Key="copy", CopySource={"Bucket": bucket, "Key": "stream"})
    headers = {} if "x-amz-copy-source=" in copy else {"x-amz-copy-source": f"{bucket}/stream"}
    assert b"<CopyObjectResult" in answer(copy, "PUT", None, headers)[0]

    # For a bucket without a key, boto3's SigV2 signs the path with a trailing slash, but sends it without one.
    assert answer(sign("list_objects_v2", Prefix="s"))[0].count(b"<Key>") == 2
    answer(sign("head_bucket"), "HEAD")


def test_parts(s3, signer, fetch, bucket):
    """A client without credentials uploads the parts through URLs that the application signs."""
    parts = [payload(PART_BYTES_MIN, 1), payload(11, 2)]
    upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]}
    for number, data in enumerate(parts, 1):
        status, body, _ = fetch(signer.generate_presigned_url("upload_part", Params=upload | {"PartNumber": number}), "PUT", data)
        assert status == 200, body
    status, body, _ = fetch(signer.generate_presigned_url("list_parts", Params=upload))
    assert status == 200 and body.count(b"<PartNumber>") == 2
    listed = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in s3.list_parts(**upload)["Parts"]]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
    assert s3.get_object(Bucket=bucket, Key="parts")["Body"].read() == b"".join(parts)


def test_form(s3, signer, fetch, bucket):
    data, boundary = payload(100 * KIB), uuid.uuid4().hex
    conditions = [["starts-with", "$key", "forms/"], ["content-length-range", 1, 200 * KIB], {"success_action_status": "201"}]
    post = signer.generate_presigned_post(
        bucket, "forms/${filename}", Fields={"success_action_status": "201"}, Conditions=conditions
    )
    fields = "".join(
        f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in post["fields"].items()
    )
    file = f'--{boundary}\r\nContent-Disposition: form-data; name="file"; filename="jar.bin"\r\n\r\n'
    body = (fields + file).encode() + data + f"\r\n--{boundary}--\r\n".encode()
    status, answer, _ = fetch(post["url"], "POST", body, {"Content-Type": f"multipart/form-data; boundary={boundary}"})
    assert status == 201 and b"<Key>forms/jar.bin</Key>" in answer, answer
    assert s3.get_object(Bucket=bucket, Key="forms/jar.bin")["Body"].read() == data


def test_the_refusal_of_signature_version_2_names_its_setting(fetch, endpoint, bucket):
    status, body = fetch(f"{endpoint.url}/{bucket}", headers={"Authorization": f"AWS {endpoint.access_key}:c2ln"})[:2]
    assert status == 400 and b"Please use AWS4-HMAC-SHA256." in body and b"s3.sigv2_headers" in body
