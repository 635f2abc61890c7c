"""Search in the contents of files: formats, who finds what, and the index on the disk."""

import io
import json
import os
import shutil
import subprocess
import time
import unicodedata
import zipfile
from pathlib import Path

import pytest

from drive_pair import Drive
from drive_user import PASSWORD, administer, sign_up
from server import Server

SECONDS_MAX = 120


def binary():
    return Path(os.environ["ONGGI_BIN"])


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    started = Server.start(binary(), tmp_path_factory.mktemp("search"), tls=True, settings=["storage.encrypt=true"])
    yield started
    started.stop()


def until(happened):
    deadline = time.monotonic() + SECONDS_MAX
    while not (outcome := happened()):
        assert time.monotonic() < deadline, "it did not happen"
        time.sleep(0.1)
    return outcome


class Person(Drive):
    def __init__(self, server, name):
        super().__init__(sign_up(binary(), server, name))
        users = json.loads(administer(binary(), server, "--json", "user", "list"))["users"]
        self.index = server.data_dir / "search" / str(next(user["id"] for user in users if user["name"] == name))

    def post(self, route, **asked):
        return self.session.post(self.url + route, json=asked, timeout=60)

    def page(self, query, **asked):
        """Waits until all that the person may read is indexed."""

        def complete():
            page = self.call("search_contents", query=query, **asked)
            return None if page["indexing"] else page

        return until(complete)

    def finds(self, query, **asked):
        return [hit["entry"]["path"] for hit in self.page(query, **asked)["hits"]]


def zipped(name, xml):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr(name, xml)
    return packed.getvalue()


def pdf(text):
    stream = f"BT /F1 12 Tf 20 100 Td ({text}) Tj ET"
    return (
        "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n"
        "3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]/Contents 4 0 R"
        "/Resources<</Font<</F1<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>>endobj\n"
        f"4 0 obj<</Length {len(stream)}>>stream\n{stream}\nendstream endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n"
    ).encode()


def test_formats(server):
    ana, line = Person(server, "ana"), "Kiln 회의록을 보냅니다"
    files = {
        "/nfd.md": unicodedata.normalize("NFD", f"# title\n{line}\nend").encode(),
        "/wide.txt": line.encode("utf-16"),
        "/windows.csv": line.encode("cp949"),
        "/a.docx": zipped("word/document.xml", f"<w:p><w:t>{line[:2]}</w:t><w:t>{line[2:]}</w:t></w:p>"),
        "/a.xlsx": zipped("xl/sharedStrings.xml", f"<sst><si><t>{line}</t></si></sst>"),
        "/a.pptx": zipped("ppt/slides/slide1.xml", f"<a:p><a:t>{line}</a:t></a:p>"),
        "/a.odt": zipped("content.xml", f"<text:p>{line}</text:p>"),
        "/a.hwpx": zipped("Contents/section0.xml", f"<hp:p><hp:t>{line}</hp:t></hp:p>"),
    }
    unfound = {"/broken.docx": line.encode(), "/broken.pdf": line.encode(), "/empty.txt": b"", "/photo.jpg": line.encode()}
    for path, data in (unfound | files).items():
        ana.put(path, data)
    assert sorted(ana.finds("회의록 KILN")) == sorted(files)
    until(lambda: {hit["context"] for hit in ana.page("회의록 KILN")["hits"]} == {line})
    assert ana.finds("회의록 glaze") == ana.finds("?*") == ana.finds("kiln", kinds=["image"]) == []
    for wrong in [{"query": "a " * 33}, {"query": "kiln", "cursor": "x"}]:
        assert ana.post("/files/search_contents", **wrong).status_code == 400

    ana.put("/a.pdf", pdf("Glazes of celadon"))
    if "Landlock" in ana.session.get(f"{ana.url}/files/thumbnail?path=/a.pdf", timeout=60).text:
        pytest.skip("NOT TESTED: PDFs need Landlock")
    assert ana.finds("glaze") == ["/a.pdf"]


def test_only_what_a_person_may_read_now(server, tmp_path):
    bea, cem = Person(server, "bea"), Person(server, "cem")
    for path in ["/team/a.txt", "/team/b.txt", "/single.txt", "/team mate/0.txt"]:
        bea.put(path, b"celadon \x1b[2J jar")
    # More hidden and newer matches than one read checks.
    for doubling in range(8):
        bea.copy("/team mate", "/copy")
        bea.move("/copy", f"/team mate/{doubling}")
    cem.put("/own.txt", b"celadon")
    assert bea.page("celadon")["has_more"] and sorted(bea.finds("celadon", path="/team")) == ["/team/a.txt", "/team/b.txt"]
    assert cem.finds("celadon") == ["/own.txt"]

    for path in ["/team", "/team/a.txt", "/single.txt"]:
        assert bea.post("/members/set", path=path, user="cem").ok
    root = cem.post("/shared/list").json()["folders"][0]["root"]
    pages = [cem.page("celadon", limit=2)]
    pages.append(cem.page("celadon", limit=2, cursor=pages[0]["cursor"]))
    assert [page["has_more"] for page in pages] == [True, False]
    roots = {hit["entry"]["path"]: hit["root"] for page in pages for hit in page["hits"]}
    assert sorted(roots) == ["/a.txt", "/b.txt", "/own.txt", "/single.txt"] and (roots["/b.txt"], roots["/own.txt"]) == (root, None)
    assert len(cem.call(f"search_contents?root={root}", query="celadon")["hits"]) == 2

    command = [binary(), "drive", "--home", tmp_path]
    login = ["login", server.web, "--user", "cem", "--password-stdin", "--ca", server.endpoint.ca_file]
    subprocess.run(command + login, input=PASSWORD, text=True, capture_output=True, timeout=60, check=True)
    printed = subprocess.run([*command, "search", "celadon", "jar"], text=True, capture_output=True, timeout=60, check=True).stdout
    assert "/b.txt (in bea/team)\n    celadon [2J jar\n" in printed

    bea.put("/single.txt", b"glaze")
    bea.move("/team/b.txt", "/b.txt")
    assert bea.post("/members/remove", path="/team/a.txt", user="cem").ok
    assert sorted(hit["entry"]["path"] for hit in cem.call("search_contents", query="celadon")["hits"]) == ["/a.txt", "/own.txt"]
    assert bea.post("/members/remove", path="/team", user="cem").ok
    assert [hit["entry"]["path"] for hit in cem.call("search_contents", query="celadon")["hits"]] == ["/own.txt"]
    assert cem.post(f"/files/search_contents?root={root}", query="celadon").status_code == 404

    assert cem.finds("glaze") == ["/single.txt"]
    bea.put("/hidden.txt", b"glaze")
    assert not cem.call("search_contents", query="glaze")["indexing"], "it tells nothing of files that are not shared"
    trashed = bea.call("delete", path="/single.txt")["trashed"]
    assert (cem.finds("glaze"), bea.finds("glaze")) == ([], ["/hidden.txt"])
    bea.call("undelete", trashed=trashed)
    assert sorted(bea.finds("glaze")) == ["/hidden.txt", "/single.txt"]


def test_the_index_is_an_encrypted_cache(server):
    dan = Person(server, "dan")
    dan.put("/a.txt", b"wollastonite")
    # Nobody has searched yet.
    until(lambda: list(dan.index.glob("*.term")))
    assert dan.finds("wollastonite") == ["/a.txt"]
    for file in dan.index.iterdir():
        assert not any(word in file.read_bytes() for word in [b"wollastonite", b"etinotsallow", b"segments"]), file

    for file in dan.index.glob("*.idx"):
        file.write_bytes(bytes(file.stat().st_size))
    server.restart()
    assert dan.finds("wollastonite") == ["/a.txt"]
    shutil.rmtree(dan.index)
    assert dan.finds("wollastonite") == ["/a.txt"]

    dan.call("purge", trashed=dan.call("delete", path="/a.txt")["trashed"])
    until(lambda: not list(dan.index.glob("*.term")))
    assert dan.index.exists()
    administer(binary(), server, "user", "delete", "dan", "--with-files")
    until(lambda: not dan.index.exists())


def test_it_can_be_turned_off(tmp_path):
    server = Server.start(binary(), tmp_path, tls=True, settings=["drive.search_contents=false"])
    try:
        assert Person(server, "eva").post("/files/search_contents", query="kiln").status_code == 501
    finally:
        server.stop()
