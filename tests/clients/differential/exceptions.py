"""The differences from MinIO that are intended. The table in docs/cookbook/from-minio.md is generated from them."""

from collections.abc import Callable
from dataclasses import dataclass

from differential.run import Difference


@dataclass(frozen=True)
class Intended:
    subject: str
    minio: str
    onggi: str
    matches: Callable[[Difference], bool]


def has_statuses(found: Difference, minio: str | tuple[str, ...], onggi: str | tuple[str, ...]) -> bool:
    return found.field == "status" and found.minio.startswith(minio) and found.onggi.startswith(onggi)


def is_refused_key(found: Difference) -> bool:
    if found.step.operation == "DeleteObjects":
        return (found.field.startswith("/Error/") and found.onggi is None) or (found.field == "/Deleted/Key" and found.minio is None)
    return has_statuses(found, "400 XMinioInvalidObjectName", ("200", "404 NoSuchKey"))


def is_kept_by_copy(found: Difference) -> bool:
    return found.step.path.endswith("-copy") and found.field in ("expires", "x-amz-server-side-encryption") and found.minio is None


EXCEPTIONS = [
    Intended(
        "S3 Select",
        "runs the query",
        "answers `NotImplemented`",
        lambda found: found.step.operation == "SelectObjectContent" and has_statuses(found, "200", "501"),
    ),
    Intended(
        "`x-minio-extract`",
        "reads files inside a ZIP file",
        "serves only the ZIP file itself",
        lambda found: "x-minio-extract" in found.step.headers and has_statuses(found, "200", ("404", "501")),
    ),
    Intended(
        "CORS rules and websites of a bucket",
        "refuses them",
        "supports them",
        lambda found: found.step.operation in ("PUT ?cors", "PUT ?website") and has_statuses(found, ("4", "501"), "200"),
    ),
    Intended(
        "Keys with more than 255 bytes between two slashes",
        "refuses them",
        "stores them",
        lambda found: found.case.subject.endswith("of 256") and is_refused_key(found),
    ),
    Intended(
        "Tags with letters outside ASCII",
        "refuses them",
        "stores them",
        lambda found: found.step.headers.get("x-amz-tagging") == "k=%C3%A9" and has_statuses(found, "400 InvalidTag", "200"),
    ),
    Intended("`Expires` and the encryption of a copy's source", "drops them", "keeps them", is_kept_by_copy),
    Intended(
        "An empty `Content-Type`",
        "guesses the type from the key",
        "stores `binary/octet-stream`, as without the header",
        lambda found: found.case.subject == "content-type: " and found.field == "content-type",
    ),
    Intended(
        "The owner and the grantee in an ACL",
        "leaves them empty",
        "names them",
        lambda found: found.step.operation == "GET ?acl" and found.field.startswith(("/Owner/", "/AccessControlList/Grant/Grantee/")),
    ),
    Intended(
        "`GetObjectAttributes` for parts with gaps in their numbers",
        "calls the complete list truncated",
        "calls it complete",
        lambda found: found.case.subject.startswith("upload of {3:") and found.field == "/ObjectParts/IsTruncated" and found.onggi == ["false"],
    ),
    Intended(
        "A multipart upload that is unfinished at the takeover",
        "continues it after a restart",
        "answers `NoSuchUpload`, so the client starts again",
        lambda found: (found.mode, found.case.subject) == ("takeover", "unfinished upload") and has_statuses(found, "200", "404 NoSuchUpload"),
    ),
    Intended(
        "`AbortIncompleteMultipartUpload` in a lifecycle rule",
        "drops it",
        "keeps and applies it",
        lambda found: found.field.startswith("/Rule/AbortIncompleteMultipartUpload/") and found.minio is None,
    ),
    Intended(
        "`And` with one criterion in a lifecycle rule",
        "refuses it",
        "accepts it",
        lambda found: found.case.subject.startswith("lifecycle: and of one") and has_statuses(found, "400", "200"),
    ),
]


def table() -> str:
    rows = [("Subject", "MinIO", "Onggi"), ("---",) * 3, *((known.subject, known.minio, known.onggi) for known in EXCEPTIONS)]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)
