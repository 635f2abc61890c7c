"""Search in the contents of files: formats, who finds what, and the index on the disk."""

import json
import os
import shutil
import subprocess
import time
import unicodedata
import zipfile
from email.message import EmailMessage
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster import Cluster, Member
from drive_pair import Drive
from drive_user import PASSWORD, administer, sign_in, sign_up_in
from endpoint import Endpoint
from server import Server, ca_file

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
    def __init__(self, server, name, is_new=True, in_a_space=False):
        self.user = sign_up_in(in_a_space, binary(), server, name) if is_new else sign_in(server, name)
        super().__init__(self.user)
        users = json.loads(administer(binary(), server, "--json", "user", "list"))["users"]
        self.index = server.data_dir / "search" / str(next(user["id"] for user in users if user["name"] == self.user.name))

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


def run_search(server, user, home, *words):
    command = [binary(), "drive", "--home", home]
    login = ["login", server.web, "--user", user, "--password-stdin", "--ca", server.endpoint.ca_file]
    subprocess.run(command + login, input=PASSWORD, text=True, capture_output=True, timeout=60, check=True)
    return subprocess.run([*command, "search", *words], text=True, capture_output=True, timeout=60, check=True)


def zipped(*members):
    """Takes names and texts in turn. Sizes follow the data, as LibreOffice and Google Docs write them."""
    packed = bytearray()
    stream = SimpleNamespace(write=lambda data: packed.extend(data) or len(data), flush=lambda: None)
    with zipfile.ZipFile(stream, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, xml in zip(members[::2], members[1::2], strict=True):
            archive.writestr(name, xml)
    return bytes(packed)


def pdf(*lines, places=None):
    """Embeds no font, so Korean needs the character maps of poppler-data. `places` has the beginning of each line."""
    font, shown = "/Subtype/Type1/BaseFont/Helvetica", [f"({line})" for line in lines]
    if not "".join(lines).isascii():
        name, characters = "/BaseFont/HYSMyeongJo-Medium", "/CIDSystemInfo<</Registry(Adobe)/Ordering(Korea1)/Supplement 1>>"
        font = f"/Subtype/Type0{name}/Encoding/UniKS-UCS2-H/DescendantFonts[<</Type/Font/Subtype/CIDFontType0{name}{characters}>>]"
        shown = [f"<{line.encode('utf-16-be').hex()}>" for line in lines]
    places = places or [(20, 150 - 14 * number) for number in range(len(lines))]
    stream = " ".join(f"BT /F1 12 Tf {x} {y} Td {line} Tj ET" for (x, y), line in zip(places, shown, strict=True))
    return (
        "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n"
        "3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]/Contents 4 0 R"
        f"/Resources<</Font<</F1<</Type/Font{font}>>>>>>>>endobj\n"
        f"4 0 obj<</Length {len(stream)}>>stream\n{stream}\nendstream endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n"
    ).encode()


def test_formats(server, in_a_space):
    ana, line = Person(server, "ana", in_a_space=in_a_space), "Kiln 회의록을 보냅니다"
    # More than is searched of a file.
    numbers = f"<row><c><v>{'1' * (17 << 20)}</v></c></row>"
    files = {
        "/nfd.md": unicodedata.normalize("NFD", f"# title\n{line}\nend").encode(),
        "/wide.txt": line.encode("utf-16"),
        "/windows.csv": line.encode("cp949"),
        "/Makefile": line.encode(),
        "/renamed.docx": line.encode(),
        "/page": f"<!DOCTYPE html><meta charset=euc-kr><p><b>{line[:2]}</b>{line[2:]}</p>".encode("cp949"),
        "/letter.bak": zipped("word/document.xml", f"<w:p><w:t>{line}</w:t></w:p>"),
        "/a.docx": zipped("word/document.xml", f"<w:p><w:t>{line[:2]}</w:t><w:t>{line[2:]}</w:t></w:p>"),
        "/windows.docx": zipped("word\\Document.xml", f"<w:p><w:t>{line}</w:t></w:p>"),
        "/a.xlsx": zipped("xl/worksheets/sheet1.xml", numbers, "xl/sharedStrings.xml", f"<si><t>{line}_x000D_\n</t></si>"),
        "/inline.xlsx": zipped("xl/worksheets/sheet1.xml", f'<row><c t="inlineStr"><is><r><t>{line}</t></r></is></c></row>'),
        "/a.pptx": zipped("ppt/slides/slide1.xml", f"<a:p><a:t>{line}</a:t></a:p>"),
        "/a.odt": zipped("content.xml", f"<text:p>{line}</text:p>"),
        "/a.hwpx": zipped("Contents/section0.xml", f"<hp:p><hp:t>{line}</hp:t></hp:p>"),
    }
    unfound = {
        "/broken.docx": b"PK\x03\x04" + line.encode(),
        "/broken.pdf": b"%PDF-1.4 " + line.encode(),
        "/empty.txt": b"",
        "/photo.jpg": b"\xff\xd8\xff\xe1\0\x10Exif\0\0\x01\x02" + line.encode(),
        "/tags.html": f"<p title='{line}'><script>// {line}</script>".encode(),
    }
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
    ana.put("/korean.pdf", pdf("청자의 유약"))
    unread = [hit["entry"]["path"] for hit in ana.page("tenmoku")["partly_searched"]]
    assert sorted(unread) == ["/a.xlsx", "/broken.docx", "/broken.pdf"], "damaged documents are named, like long ones"
    assert (ana.finds("glaze"), ana.finds("청자")) == (["/a.pdf"], ["/korean.pdf"])
    ana.put("/wrapped", pdf("Our under-", "standing of INV-2026-", "0042 is new"))
    ana.put("/cells.pdf", pdf("손해", "배상", "납품", "기한", places=[(20, 150), (20, 136), (50, 150), (50, 136)]))
    ana.put("/backwards.pdf", pdf("report", "annual", places=[(58, 150), (20, 150)]))
    for query, path in [("understanding INV-2026-0042", "/wrapped"), ("손해배상 납품기한", "/cells.pdf"), ('"annual report"', "/backwards.pdf")]:
        assert ana.finds(query) == [path]


def test_a_pdf_that_is_attached_to_a_mail_is_read_or_the_mail_is_named(server):
    sam = Person(server, "sam")
    sam.put("/a.pdf", pdf("Kiln"))
    if "Landlock" in sam.session.get(f"{sam.url}/files/thumbnail?path=/a.pdf", timeout=60).text:
        pytest.skip("NOT TESTED: PDFs need Landlock")

    def mail(*attached):
        message = EmailMessage()
        message["From"] = "ann@example.org"
        for attachment in attached:
            message.add_attachment(attachment, "application", "pdf", filename="invoice.pdf")
        return bytes(message)

    sam.put("/two.mbox", b"From a\n" + mail(pdf("Celadon")) + b"From b\n" + mail(pdf("INV-2026-0042")))
    sam.put("/many.eml", mail(*[pdf("Jar")] * 10, pdf("INV-2026-0042")))
    page = sam.page("INV-2026-0042")
    assert [[hit["entry"]["path"] for hit in page[name]] for name in ["hits", "partly_searched"]] == [["/two.mbox"], ["/many.eml"]]
    assert (sam.finds("celadon"), sam.finds("jar")) == (["/two.mbox"], ["/many.eml"])
    assert [hit["entry"]["path"] for hit in sam.page("tenmoku")["partly_searched"]] == ["/many.eml"]


def test_identifiers_and_phrases_match_in_order(server, tmp_path, in_a_space):
    lea = Person(server, "lea", in_a_space=in_a_space)
    lea.put("/right.txt", "INV-2026-0001 paid\nINV-2026-0042 open\nThe annual report: 9,90 to ann.lee@example.org, H52.1 - hatt’s Łódź".encode())
    lea.put("/other.txt", b"INV-2025-0042 of 2026. A report on the annual fair: 19,90 or 9 to Ann Lee and bob@example.org")
    for query in ["INV-2026-0042", "inv20260042", '"annual report"', "9,90", "ann.lee@example.org", "h52.1 - hatt'", "lodz"]:
        assert lea.finds(query) == ["/right.txt"], query
    until(lambda: lea.page("INV-2026-0042")["hits"][0]["context"] == "INV-2026-0042 open")
    assert "/other.txt" not in run_search(server, lea.user.name, tmp_path, *lea.user.in_option, '"annual report"').stdout
    assert "/other.txt" in run_search(server, lea.user.name, tmp_path, *lea.user.in_option, "annual report").stdout


def test_numbers_with_spaces_and_dates_are_found_however_they_are_written(server, in_a_space):
    rae = Person(server, "rae", in_a_space=in_a_space)
    rae.put("/right.txt", b"Invoice\nGB29NWBK60161331926819\nDue on 14.03.2026\nCall 4155552671")
    rae.put("/other.txt", b"GB29 NWBK 1331 6016 9268 19, 555-2671 or 415. 14 jars on 1 March 2026")
    for query in ["GB29 NWBK 6016 1331 9268 19", "(415) 555-2671", "14.3.2026", "2026-03-14", "14 March 2026"]:
        assert rae.finds(query) == ["/right.txt"], query
    assert rae.finds("GB29NWBK13316016926819") == ["/other.txt"]
    until(lambda: rae.page("14 March 2026")["hits"][0]["context"] == "Due on 14.03.2026")


def test_mail_and_workbooks_are_read_as_they_are_shown(server, in_a_space):
    mia, mail = Person(server, "mia", in_a_space=in_a_space), EmailMessage()
    mail["From"], mail["Subject"], mail["X-Mailer"] = "지우 <jiu@example.org>", "Größe der Krüge", "unseen"
    mail.set_content("請求書を送ります", charset="iso-2022-jp", cte="base64")
    mail.add_attachment(zipped("word/document.xml", "<w:t>tenmoku</w:t>"), "application", "octet-stream", filename="glazes.docx")
    mia.put("/a.eml", bytes(mail))
    members = {
        "xl/workbook.xml": '<sheet name="Forecast"/>',
        "xl/styles.xml": '<cellXfs><xf numFmtId="14"/><xf numFmtId="4"/></cellXfs>',
        "xl/sharedStrings.xml": "<si><t>Jars</t></si>",
        "xl/worksheets/sheet1.xml": '<row><c t="s"><v>0</v></c><c><v>46095</v></c><c s="1"><v>1234.5</v></c></row>'
        "<oddFooter>&amp;CConfidential</oddFooter>",
    }
    mia.put("/a.xlsx", zipped(*(part for member in members.items() for part in member)))
    assert mia.finds("지우 jiu@example.org grosse 請求書 glazes.docx tenmoku") == ["/a.eml"] and mia.finds("unseen") == []
    assert mia.finds("forecast confidential 14.03.2026 1,234.50") == ["/a.xlsx"] and mia.finds("46095") == []
    until(lambda: mia.page("2026-03-14", wait_for_context=True)["hits"][0]["context"] == "Jars 2026-03-14 1,234.50")

    def text(path):
        return mia.session.get(f"{mia.url}/files/text", params={"path": path}, timeout=60).json()

    assert text("/a.eml")["text"].startswith("Subject: Größe der Krüge\nFrom: 지우 jiu@example.org\n請求書を送ります")
    for written, codec, name in [("氏名,請求金額", "cp932", "Shift_JIS"), ("INFORMAÇÕES", "latin-1", "windows-1252")]:
        mia.put(f"/{codec}", written.encode(codec))
        assert text(f"/{codec}") == {"format": "plain", "encoding": name, "text": written, "has_more": False}
        assert mia.finds(written) == [f"/{codec}"]


def test_a_large_file_is_read_to_its_end_or_named(server, tmp_path):
    ned, ola = Person(server, "ned"), Person(server, "ola")
    # Few words, which are quick to index.
    row = b"jar," + b" " * 1019 + b"\n"
    ned.put("/large.csv", b"first\n" + row * (3 << 10) + "letzte Größe".encode("latin-1"))
    ned.put("/huge.csv", b"first\n" + row * (17 << 10) + b"letzte")
    page = ned.page("first letzte")
    assert [[hit["entry"]["path"] for hit in page[name]] for name in ["hits", "partly_searched"]] == [["/large.csv"], ["/huge.csv"]]
    until(lambda: ned.page("grosse")["hits"][0]["context"] == "letzte Größe")
    assert ned.page("first")["partly_searched"] == []
    assert "/huge.csv was not searched to its end" in run_search(server, "ned", tmp_path, "letzte").stderr
    assert ned.post("/members/set", path="/large.csv", user="ola").ok
    assert ola.page("glaze")["partly_searched"] == [], "it tells nothing of files that are not shared"


def test_names_are_folded_like_contents_and_found_if_shared_alone(server, in_a_space):
    pia = Person(server, "pia", in_a_space=in_a_space)
    quy = Person(server, f"quy-{pia.user.name}")
    for path in ["/cv/Résumé Łódź.pdf", "/cv/resume.pdf", "/cv/INV_2026_0042.txt"]:
        pia.put(path, b"")

    def names(person, query, route="search"):
        return sorted(entry["name"] for entry in person.call(route, query=query)["entries"])

    assert names(pia, "resume") == names(pia, "RÉSUMÉ") == ["Résumé Łódź.pdf", "resume.pdf"]
    assert (names(pia, "INV-2026-0042"), names(pia, '"lodz resume"')) == (["INV_2026_0042.txt"], [])
    assert pia.post("/members/set", path="/cv/Résumé Łódź.pdf", user=quy.user.name).ok
    route = f"search?root={quy.post('/shared/list').json()['files'][0]['root']}"
    assert (names(quy, "resume", route), names(quy, "0042", route)) == (["Résumé Łódź.pdf"], [])


def test_an_answer_waits_for_extracted_lines_only_if_asked(server):
    ida = Person(server, "ida")
    ida.put("/a.txt", b"plain kiln")
    ida.put("/a.docx", zipped("word/document.xml", "<w:p><w:t>office kiln</w:t></w:p>"))

    def lines(**asked):
        return {hit["entry"]["path"]: hit["context"] for hit in ida.page("kiln", **asked)["hits"]}

    both = {"/a.txt": "plain kiln", "/a.docx": "office kiln"}
    until(lambda: lines() == both)
    # The extracted text was only in memory.
    server.restart()
    until(lambda: lines() == both | {"/a.docx": None})
    until(lambda: lines(wait_for_context=True) == both)
    until(lambda: lines() == both)


def test_pages_of_many_shares_have_each_hit_once_and_in_order(server):
    jon, kim = Person(server, "jon"), Person(server, "kim")
    # More shares than are checked at once, and not in the order of their age.
    paths = [f"/{number}.txt" for number in range(11)]
    for path in paths[::2] + paths[1::2]:
        jon.put(path, b"tenmoku")
    for path in paths:
        assert jon.post("/members/set", path=path, user="kim").ok
    pages = [kim.page("tenmoku", limit=2)]
    while pages[-1]["has_more"]:
        pages.append(kim.page("tenmoku", limit=2, cursor=pages[-1]["cursor"]))
    assert [hit["entry"]["path"] for page in pages for hit in page["hits"]] == jon.finds("tenmoku")
    assert [len(page["hits"]) for page in pages] == [2, 2, 2, 2, 2, 1]


def test_a_zip_bomb_is_cut(server):
    fay = Person(server, "fay")
    fay.put("/bomb.docx", zipped("word/document.xml", b"<w:p><w:t>first</w:t></w:p>" + bytes(33 << 20) + b"<w:t>last</w:t>"))
    fay.put("/a.txt", b"last")
    assert (fay.finds("first"), fay.finds("last")) == (["/bomb.docx"], ["/a.txt"])
    assert [hit["entry"]["path"] for hit in fay.page("last")["partly_searched"]] == ["/bomb.docx"]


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

    printed = run_search(server, "cem", tmp_path, "celadon", "jar").stdout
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


def test_each_node_finds_what_another_took_and_follows_teams(tmp_path):
    cluster = Cluster(binary(), tmp_path)
    try:
        one, other = (
            SimpleNamespace(
                web=f"https://127.0.0.1:{member.web_port}",
                data_dir=member.data_dir,
                endpoint=Endpoint(f"http://127.0.0.1:{member.s3_port}", *cluster.keys, ca_file(binary(), member.data_dir)),
            )
            for member in [cluster.add_member(), cluster.add_member()]
        )
        gus, hal = Person(one, "gus"), Person(other, "hal")
        for path in ["/team/a.txt", "/own.txt"]:
            gus.put(path, b"celadon")
        administer(binary(), one, "team", "create", "potters")
        administer(binary(), one, "team", "add", "potters", "hal")
        assert gus.post("/members/set_team", path="/team", team="potters").ok
        until(lambda: hal.finds("celadon") == ["/a.txt"])
        assert Person(other, "gus", is_new=False).finds("celadon") == gus.finds("celadon") != []
        administer(binary(), other, "team", "remove", "potters", "hal")
        assert hal.call("search_contents", query="celadon")["hits"] == []
    finally:
        cluster.kill()


def test_search_outlives_the_first_disk(tmp_path):
    member = Member(binary(), tmp_path, ("client-tests", "secret-of-the-client-tests"))
    member.more_data_dirs = [tmp_path / "second", tmp_path / "third"]
    member.start()
    try:
        until(lambda: member.admin("status")["safety"]["disks_may_fail"] >= 1)
        endpoint = Endpoint(f"http://127.0.0.1:{member.s3_port}", *member.keys, ca_file(binary(), member.data_dir))
        ida = Person(SimpleNamespace(web=f"https://127.0.0.1:{member.web_port}", data_dir=member.data_dir, endpoint=endpoint), "ida")
        ida.put("/a.txt", b"celadon")
        assert ida.finds("celadon") == ["/a.txt"] and ida.index.exists()
        (member.data_dir / "drive.json").unlink()
        # A search wakes the indexer.
        until(lambda: ida.post("/files/search_contents", query="celadon").ok and list(tmp_path.glob("second/search/*/*.term")))
        shutil.rmtree(ida.index)
        until(lambda: ida.post("/files/search_contents", query="celadon").json().get("hits"))
    finally:
        member.kill()


def test_it_can_be_turned_off(tmp_path):
    server = Server.start(binary(), tmp_path, tls=True, settings=["drive.search_contents=false"])
    try:
        assert Person(server, "eva").post("/files/search_contents", query="kiln").status_code == 501
    finally:
        server.stop()
