"""People in spaces and shares: names of spaces, stars, authors, mentions, mail addresses, and mail about all this."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import quote

import pytest

from drive_user import PASSWORD, s3_of, sign_up, with_space
from test_drive_webdav import Dav, browser
from test_iam import code_of
from test_mail import BINARY, Office
from test_replication import wait_until


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with ExitStack() as stack:
        yield Office(tmp_path_factory.mktemp("people"), stack)


def ask(office, user, route, root=None, /, **body):
    return office.api.ask("post", route, token=user.token, params={"root": root} if root else {}, json=body)


def call(office, user, route, root=None, /, **body):
    answer = ask(office, user, route, root, **body)
    assert answer.ok, answer.text
    return answer.json()


def shared_folders(office, user):
    return office.api.ask("post", "/shared/list", token=user.token).json()["folders"]


def refusal(answer):
    return answer.status_code, answer.json().get("error", {}).get("reason")


def put(user, path, root=None, data=b"text"):
    params = {"path": path, "root": root, "mode": "overwrite"}
    return browser(user).post(f"{user.url}/files/upload", params=params, data=data, headers=user.headers, timeout=60)


def create_space(office, name, manager, **members):
    root = with_space(BINARY, office.server, manager, name).root
    for member, role in members.items():
        office.admin("space", "add", name, member, "--role", role)
    return root


def command_line(office, name, home):
    def drive(*command, text=None):
        environment = os.environ | {"ONGGI_DRIVE_HOME": str(home)}
        done = subprocess.run([BINARY, "drive", *command], input=text, env=environment, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    drive("login", office.server.web, "--user", name, "--password-stdin", "--ca", str(office.server.endpoint.ca_file), text=PASSWORD)
    return drive


def sign_in(office, name, password=PASSWORD):
    answer = browser(office.owner).post(f"{office.server.web}/console/session", json={"user": name, "password": password}, timeout=60)
    return answer.status_code, answer.json()


def test_a_rename_changes_only_what_people_see(office, tmp_path):
    mia, ed = Dav(office.server, "mia"), office.hire("ed")
    root = create_space(office, "market", mia.user, ed="editor")
    drive, folder = command_line(office, "mia", tmp_path / "home"), tmp_path / "market"
    folder.mkdir()
    (folder / "a.txt").write_text("one")
    drive("--in", "market", "sync", str(folder), "--once")
    link = call(office, mia.user, "/links/create", root, path="/a.txt")["url"]
    cursor = call(office, ed, "/files/list", root)["cursor"]
    listing = mia.ask("PROPFIND", "/Shared with me", Depth="infinity").text

    assert [ask(office, user, "/shared/rename", at, title="Mine").status_code for user, at in [(ed, root), (ed, None)]] == [403, 403]
    assert "Sales Team" in drive("--in", "market", "rename-space", " Sales  Team")
    [listed] = shared_folders(office, ed)
    assert (listed["root"], listed["name"], listed["title"]) == (root, "market", "Sales Team")
    assert mia.ask("PROPFIND", "/Shared with me", Depth="infinity").text == listing
    assert s3_of(BINARY, office.server, "ed").get_object(Bucket="market--drive", Key="a.txt")["Body"].read() == b"one"
    assert browser(ed).get(f"{link}/download").content == b"one"
    assert call(office, ed, "/files/list/continue", root, cursor=cursor)["entries"] == []
    for number, name in enumerate(["market", "sales team"]):
        (folder / f"{number}.txt").write_text("two")
        drive("--in", name, "sync", str(folder), "--once")
    assert [entry["name"] for entry in call(office, ed, "/files/list", root)["entries"]] == ["0.txt", "1.txt", "a.txt"]

    other = create_space(office, "영업 1팀", mia.user)
    assert mia.status("PUT", "/Shared with me/영업 1팀/b.txt", b"two") == 201
    for title, reason in [("SALES TEAM", "user_or_space_exists"), ("Market", "user_or_space_exists"), ("Ed", "user_or_space_exists"),
                          (" ", "invalid_space_name"), ("a/b", "space_name_not_folder_name")]:  # fmt: skip
        assert refusal(ask(office, mia.user, "/shared/rename", other, title=title))[1] == reason
    for name, why in [("sales team", "already"), ("market (shared)", "WebDAV")]:
        assert why in office.refusal("space", "create", name)
    renamed = office.admin("space", "rename", "Sales Team", "R&D")
    assert (renamed["name"], renamed["title"]) == ("market", "R&D")
    office.admin("space", "add", "R&D", office.hire("newcomer").name)
    assert "“R&D”" in office.relay.mail("newcomer", 1)["Subject"]


def test_a_space_keeps_a_manager(office):
    una, uli, off = (sign_up(BINARY, office.server, name) for name in ("una", "uli", "off"))
    root = create_space(office, "board", una, uli="editor", off="manager")
    office.admin("user", "disable", off.name)
    office.admin("team", "create", "chairs")
    office.admin("space", "add", "board", "chairs", "--team", "--role", "manager")

    def is_refused(manager, route, **body):
        return refusal(ask(office, manager, route, root, **body)) == (409, "last_manager")

    def leave(user):
        return office.post(user, "/shared/leave", root=root).status_code

    assert leave(una) == 409, "a disabled user and an empty team manage nothing"
    assert is_refused(una, "/members/remove", path="", user="una") and is_refused(una, "/members/set", path="", user="una", role="editor")
    office.admin("team", "add", "chairs", "uli")
    assert leave(una) == 200
    assert is_refused(uli, "/members/remove_team", path="", team="chairs") and is_refused(uli, "/members/set_team", path="", team="chairs")
    office.admin("space", "remove", "board", "chairs", "--team")

    for _ in range(10):
        for name in ("una", "uli"):
            office.admin("space", "add", "board", name, "--role", "manager")
        with ThreadPoolExecutor(2) as pool:
            assert sorted(pool.map(leave, [una, uli])) == [200, 409]


def test_stars_and_recent_files_are_each_persons_own(office):
    sam, sue = (sign_up(BINARY, office.server, name) for name in ("sam", "sue"))
    root = create_space(office, "Star Lab", sam, sue="viewer")
    for user, path, at in [(sam, "/a.txt", root), (sue, "/own.txt", None), (sam, "/desk/open/b.txt", None), (sam, "/desk/secret.txt", None)]:
        put(user, path, at).raise_for_status()
    for path in ("/desk/open", "/desk/open/b.txt"):
        call(office, sam, "/members/set", path=path, user="sue")
    shared = next(one["root"] for one in shared_folders(office, sue) if one["name"] == "open")

    def listed(user, route):
        return [(one["root"], one["place"], one["entry"]["path"]) for one in call(office, user, route)["items"]]

    assert listed(sue, "/files/recent") == [(shared, "open", "/b.txt"), (None, None, "/own.txt"), (root, "Star Lab", "/a.txt")]
    call(office, sue, "/files/star", root, path="/a.txt", starred=True)
    call(office, sue, "/files/star", shared, path="/b.txt", starred=True)
    secret = call(office, sam, "/files/metadata", path="/desk/secret.txt")["id"]
    assert ask(office, sue, "/files/star", shared, id=secret, starred=True).status_code == 404
    assert listed(sam, "/shared/starred") == call(office, sam, "/files/list_starred")["entries"] == []
    for starred in (True, False):
        call(office, sam, "/files/star", root, path="/a.txt", starred=starred)
    call(office, sam, "/files/move", root, **{"from": "/a.txt", "to": "/c.txt"})
    assert listed(sue, "/shared/starred") == [(shared, "open", "/b.txt"), (root, "Star Lab", "/c.txt")]
    assert [one["path"] for one in call(office, sue, "/files/list_starred", root)["entries"]] == ["/c.txt"]

    call(office, sam, "/members/remove", path="/desk/open/b.txt", user="sue")
    call(office, sam, "/files/move", **{"from": "/desk/open/b.txt", "to": "/desk/b.txt"})
    assert listed(sue, "/shared/starred") == [(root, "Star Lab", "/c.txt")]
    assert [path for _, _, path in listed(sue, "/files/recent")] == ["/c.txt", "/own.txt"]


def test_lists_name_authors_and_count_comments(office, tmp_path):
    amy, abe, ava = (sign_up(BINARY, office.server, name) for name in ("amy", "abe", "ava"))
    root = create_space(office, "press", amy, abe="editor", ava="viewer")
    for user, path in [(amy, "/a"), (abe, "/b"), (amy, "/c"), (amy, "/d")]:
        put(user, path, root).raise_for_status()
    for path in ("/b", "/b", "/c", "/d"):
        call(office, ava, "/files/comments/add", root, path=path, text="hm")
    call(office, ava, "/files/comments/delete", root, path="/c", comment="1")
    call(office, abe, "/files/delete", root, path="/d")

    def shown(route, **body):
        return [(one["author"], one.get("comments")) for one in call(office, ava, route, root, **body)["entries"]]

    assert shown("/files/list") == [("amy", None), ("abe", 2), ("amy", None)]
    assert shown("/files/search", query="b") == [("abe", 2)]
    [item] = call(office, amy, "/files/list_trash", root)["items"]
    assert (item["deleted_by"], item["entry"]["author"]) == ("abe", "amy")
    drive = command_line(office, "amy", tmp_path)
    assert drive("--in", "press", "ls").splitlines()[2].split()[3:5] == ["abe", "2"]
    assert drive("--in", "press", "trash").split()[-2:] == ["abe", "/d"]
    office.admin("user", "delete", "abe", "--with-files")
    assert call(office, ava, "/files/metadata", root, path="/b")["author_deleted"] is True
    assert call(office, amy, "/files/list_trash", root)["items"][0]["deleted_by"] is None


def test_mentions_notify_and_are_listed_while_they_may_be_read(office, tmp_path):
    kim, ben, jiwoo = sign_up(BINARY, office.server, "kim"), office.hire("ben"), sign_up(BINARY, office.server, "지우")
    root = create_space(office, "talk", kim, ben="viewer", 지우="editor")
    put(kim, "/a.txt", root).raise_for_status()
    put(kim, "/plans/b.txt").raise_for_status()
    call(office, kim, "/members/set", path="/plans", user="ben")

    def comment(text, path="/a.txt", at=root):
        return call(office, kim, "/files/comments/add", at, path=path, text=text)["not_notified"]

    def mentions(user):
        texts, cursor = [], None
        while True:
            page = call(office, user, "/files/comments/mentions", limit=1, cursor=cursor)
            texts += [one["text"] for one in page["mentions"]]
            if not (cursor := page["cursor"]):
                return texts

    both, second, third = "@지우님 @ben에게 보내 주세요", "@ben too", "(@Ben) again"
    assert [comment(both), comment(second, "/plans/b.txt", None), comment(third), comment("@지우개 @benjamin")] == [[], [], [], ["지우개", "benjamin"]]
    wait_until("the mail about the mention", lambda: any(both in mail.get_content() for mail in office.relay.of("ben")))
    assert [mentions(ben), mentions(jiwoo), mentions(kim)] == [[third, second, both], [both], []]
    assert "talk: /a.txt" in command_line(office, "ben", tmp_path)("mentions")
    call(office, kim, "/files/comments/delete", root, path="/a.txt", comment="2")
    trashed = call(office, kim, "/files/delete", path="/plans/b.txt")["trashed"]
    assert mentions(ben) == [both]
    call(office, kim, "/files/undelete", trashed=trashed)
    office.admin("space", "remove", "talk", "ben")
    assert mentions(ben) == [second]
    call(office, kim, "/files/move", **{"from": "/plans/b.txt", "to": "/b.txt"})
    assert mentions(ben) == []

    call(office, kim, "/files/star", root, path="/a.txt", starred=True)
    other = create_space(office, "archive", kim, ben="viewer")
    call(office, kim, "/files/copy", root, **{"from": "/a.txt", "to": "/copy.txt"})
    call(office, kim, "/files/move", root, to_root=other, **{"from": "/a.txt", "to": "/moved.txt"})
    assert [mentions(ben), mentions(jiwoo)] == [[both], []], "mentions follow their file to another space"
    assert [one["entry"]["path"] for one in call(office, kim, "/shared/starred")["items"]] == ["/moved.txt"]

    for number in range(22):
        office.admin("user", "create", f"zed{number:02}")
    office.admin("team", "create", "last")
    office.admin("team", "add", "last", "zed21")
    office.admin("space", "add", "talk", "last", "--team")
    assert call(office, kim, "/files/comments/suggest", root, path="/copy.txt", query="ZE")["users"] == ["zed21"]


def test_people_sign_in_and_share_by_address(office):
    eva, own = Dav(office.server, "eva"), office.owner
    office.admin("mail", "address", "eva", "Eva@bücher.example")
    put(own, "/letters/a.txt").raise_for_status()
    for address in ("eva@bücher.example", "EVA@BÜCHER.example", "eva@xn--bcher-kva.example"):
        assert sign_in(office, address)[0] == 200
        eva.session.auth = address.encode(), eva.password.encode()
        assert eva.status("PROPFIND", f"{office.server.web}/remote.php/dav/files/{address}", Depth="0") == 207
        assert call(office, own, "/members/set", path="/letters", user=address)["user"] == "eva"
    wait_until("the mail about the share", lambda: any(to == ["Eva@xn--bcher-kva.example"] for to, _, _ in office.relay.mails))
    assert eva.status("PROPFIND", f"{office.server.web}/remote.php/dav/files/eva@example.com", Depth="0") == 403
    assert [call(office, own, "/members/suggest", query=query)["users"] for query in ("eva@bücher.example", "eva@b")] == [["eva"], []]
    eva.session.auth = "other@example.com", eva.password
    assert eva.status("PROPFIND", "/", Depth="0") == 401

    wrong = sign_in(office, "nobody@example.com")
    assert wrong[0] == 401 and sign_in(office, "eva@bücher.example", "not her password") == wrong
    twin = sign_up(BINARY, office.server, "twin")
    office.post(twin, "/account/mail/address", address="twin@example.com", password=PASSWORD).raise_for_status()
    assert sign_in(office, "twin@example.com") == wrong, "the address is not confirmed"
    assert ask(office, own, "/members/set", path="/letters", user="twin@example.com").status_code == 404
    assert office.use(office.relay.token("twin", 1)) == 204
    assert sign_in(office, "twin@example.com")[0] == 200
    office.forget("TWIN@example.com")
    assert "password" in office.relay.mail("twin", 2)["Subject"]

    office.admin("mail", "address", "twin", "eva@xn--bcher-kva.example")
    assert sign_in(office, "eva@bücher.example") == wrong
    assert refusal(ask(office, own, "/members/set", path="/letters", user="eva@bücher.example")) == (400, "ambiguous_mail_address")
    office.admin("user", "disable", "twin")
    assert sign_in(office, "eva@bücher.example")[0] == 200


def test_a_name_and_an_address_share_one_budget_without_showing_it(office):
    office.hire("tom")
    answers = [[sign_in(office, address, "a guess")[0] for _ in range(11)] for address in ("none@example.com", "tom@example.com")]
    assert answers == [[401] * 10 + [429]] * 2
    assert sign_in(office, "tom") == sign_in(office, "no-such-name")


def test_an_offer_and_a_full_space_send_mail(office):
    oli, kay = office.hire("oli"), office.hire("kay")
    office.post(kay, "/account/mail", language="ko").raise_for_status()
    put(oli, "/plans/a.txt").raise_for_status()
    call(office, oli, "/transfers/create", path="/plans", user="Kay@example.com")
    assert office.relay.mail("kay", 1)["Subject"] == "oli 님이 “plans” 폴더를 넘겨주려고 합니다"

    root = create_space(office, "tiny", oli, kay="manager")
    office.admin("space", "quota", "tiny", "1000")
    put(oli, "/a", root, bytes(950)).raise_for_status()

    def notices(name):
        return [mail.get_content() for mail in office.relay.of(name) if "%" in mail.get_content()]

    assert [put(oli, "/b", root, bytes(100)).status_code for _ in range(5)] == [507] * 5
    wait_until("both managers are told", lambda: notices("oli") and notices("kay"))
    assert "“tiny” is too full" in notices("oli")[0] and "할당량의 95%" in notices("kay")[0]
    assert put(oli, "/b", root, bytes(100)).status_code == 507
    # Spaces are looked into in the order of their numbers, so this notice comes after any further one about `tiny`.
    create_space(office, "other", kay)
    office.admin("space", "quota", "other", "10")
    s3 = s3_of(BINARY, office.server, "kay")
    assert code_of(s3.put_object, Bucket="other--drive", Key="a", Body=bytes(100)) == "QuotaExceeded"
    wait_until("the notice about the other space", lambda: any("other" in text for text in notices("kay")))
    office.settles()
    assert [json.dumps(notices(name)).count("tiny") for name in ("oli", "kay")] == [1, 1]


def test_a_name_does_not_win_over_the_holder_of_that_address(office):
    text, own = "pat@example.com", office.owner
    former = sign_up(BINARY, office.server, text)
    office.admin("mail", "address", text, "former@example.com")
    put(own, "/minutes/a.txt").raise_for_status()
    put(own, "/payroll/a.txt").raise_for_status()
    call(office, own, "/members/set", path="/minutes", user=text)
    pat = office.hire("pat")

    for route in ("/members/set", "/transfers/create"):
        assert refusal(ask(office, own, route, path="/payroll", user=text)) == (400, "name_is_another_address")
    assert [call(office, own, "/members/set", path="/payroll", user=one)["user"] for one in ("pat", "former@example.com")] == ["pat", text]
    call(office, own, "/members/remove", path="/minutes", user=text)

    assert sign_in(office, text)[0] == 401, "the password is that of both users"
    change = {"old": PASSWORD, "new": "the password of the former holder"}
    office.post(former, "/account/password", **change).raise_for_status()
    assert [sign_in(office, text, password)[1]["user"] for password in change.values()] == [pat.name, text]

    office.admin("user", "disable", text)
    assert call(office, own, "/members/set", path="/minutes", user=text)["user"] == "pat"


def test_each_account_of_an_address_can_reset_its_password(office):
    for name in ("day-shift", "night-shift"):
        sign_up(BINARY, office.server, name)
        office.admin("mail", "address", name, "desk@example.com")
    office.forget("desk@example.com")
    links = [office.post(None, "/account/mail/link", token=office.relay.token("desk", number)).json() for number in (1, 2)]
    assert sorted(link["user"] for link in links) == ["day-shift", "night-shift"]


def test_an_international_address_is_not_shown_in_punycode(office, tmp_path):
    assert office.admin("mail", "invite", "neu@xn--bcher-kva.example")["name"] == "neu@bücher.example"
    ida = sign_up(BINARY, office.server, "ida")
    shown = {"address": "ida+work@xn--bcher-kva.example", "display_address": "ida+work@bücher.example"}
    assert office.admin("mail", "address", "ida", "ida+work@BÜCHER.example") == shown
    assert shown.items() <= office.api.ask("get", "/account/mail", token=ida.token).json().items()
    assert "ida+work@bücher.example" in command_line(office, "ida+work@bücher.example", tmp_path)("mail")
    assert sign_in(office, "ida@bücher.example")[0] == 401


def test_a_mention_is_found_without_spaces_and_ends_with_an_edit(office):
    rin, zoe, accented = (sign_up(BINARY, office.server, name) for name in ("rin", "zoe", "zoë"))
    root = create_space(office, "words", rin, zoe="viewer", zoë="viewer")
    put(rin, "/a", root).raise_for_status()

    def mentions(user):
        return [one["text"] for one in call(office, user, "/files/comments/mentions")["mentions"]]

    japanese, decomposed = "この件は＠zoeさんに", "@zoe\u0308"
    for text in (japanese, decomposed, "https://blog.example/@zoe"):
        assert call(office, rin, "/files/comments/add", root, path="/a", text=text)["not_notified"] == []
    assert [mentions(zoe), mentions(accented)] == [[japanese], [decomposed]]
    for text, expected in [("never mind", []), ("@zoe after all", ["@zoe after all"])]:
        call(office, rin, "/files/comments/edit", root, path="/a", comment="1", text=text)
        assert mentions(zoe) == expected


def test_changes_are_not_put_down_to_the_owner(office, tmp_path):
    joy, lev = sign_up(BINARY, office.server, "joy"), Dav(office.server, "lev")
    root = create_space(office, "inbox", joy, lev="editor")
    call(office, joy, "/files/create_folder", root, path="/drop")
    link = call(office, joy, "/links/create", root, path="/drop", role="drop")["url"]
    browser(joy).post(f"{link}/upload", params={"path": "/scan"}, data=b"text", timeout=60).raise_for_status()
    for path in ("/a", "/b", "/c"):
        put(joy, path, root).raise_for_status()
    s3, folder = s3_of(BINARY, office.server, "lev"), "/Shared with me/inbox"
    s3.put_object(Bucket="inbox--drive", Key="s3", Body=b"text")
    s3.delete_object(Bucket="inbox--drive", Key="a")
    assert lev.status("MOVE", f"{folder}/b", Destination=f"{lev.url}{quote(folder)}/renamed") == 201
    call(office, lev.user, "/files/undelete", root, trashed=call(office, joy, "/files/delete", root, path="/c")["trashed"])

    events = call(office, joy, "/files/activity", root)["events"]
    assert [(event["action"], event["author"]) for event in events[:4]] == [(action, "lev") for action in ("restored", "renamed", "deleted", "added")]
    assert [event["entry"]["path"] for event in events if event.get("by_visitor")] == ["/drop/scan"]
    drive = command_line(office, "joy", tmp_path)
    assert "(link visitor)" in drive("--in", "inbox", "ls", "/drop") and "(link visitor)" in drive("--in", "inbox", "versions", "/drop/scan")
    assert "visitor" not in drive("--in", "inbox", "ls")


def test_a_renamed_space_is_not_shown_by_its_first_name(office, tmp_path):
    gus = sign_up(BINARY, office.server, "gus")
    call(office, gus, "/shared/rename", create_space(office, "draft", gus), title="Legal")
    put(gus, "/contracts/a.txt").raise_for_status()
    drive = command_line(office, "gus", tmp_path)
    for shown in (drive("give", "/contracts", "--to", "Legal"), drive("transfers"), drive("--in", "Legal", "account")):
        assert "Legal" in shown and "draft" not in shown
    assert "already" in office.refusal("user", "create", "legal")


def test_a_space_gets_a_new_manager_after_its_last_one_was_deleted(office):
    gone, heir = (sign_up(BINARY, office.server, name) for name in ("gone", "heir"))
    root = create_space(office, "orphan", gone, heir="editor")
    office.admin("user", "delete", "gone", "--with-files")
    assert [member["name"] for member in office.admin("space", "list", "orphan")["members"]] == ["heir"]
    office.admin("space", "add", "orphan", "heir", "--role", "manager")
    assert refusal(office.post(heir, "/shared/leave", root=root)) == (409, "last_manager")


def test_the_figures_of_a_quota_add_up(office, tmp_path):
    fay = Dav(office.server, "fay")
    root = create_space(office, "ledger", fay.user)
    office.admin("user", "quota", "fay", "900")
    office.admin("space", "quota", "ledger", "800")
    asked = '<propfind xmlns="DAV:"><prop><quota-used-bytes/><quota-available-bytes/></prop></propfind>'
    for at, folder, left in [(None, "/", 570), (root, "/Shared with me/ledger", 470)]:
        for path, size in [("/a", 100), ("/a", 200), ("/b", 30)]:
            put(fay.user, path, at, bytes(size)).raise_for_status()
        call(office, fay.user, "/files/delete", at, path="/b")
        assert office.api.ask("get", "/account", token=fay.user.token, params={"root": at} if at else {}).json()["quota"]["used"] == 330
        properties = fay.ask("PROPFIND", folder, asked, Depth="0").text
        assert "quota-used-bytes>330<" in properties and f"quota-available-bytes>{left}<" in properties
    s3 = s3_of(BINARY, office.server, "fay")
    s3.create_bucket(Bucket="fays-bucket")
    s3.put_object(Bucket="fays-bucket", Key="a", Body=bytes(4))
    shown = command_line(office, "fay", tmp_path)("account")
    assert "334 B used: files 200 B, earlier versions 100 B, trash 30 B, buckets and unfinished uploads 4 B" in shown
