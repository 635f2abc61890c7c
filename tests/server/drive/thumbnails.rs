//! Tests what thumbnails show, who gets them, and the sandbox of the processes that render them.

use std::io::Cursor;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use image::{DynamicImage, GenericImageView, ImageFormat, Rgb, RgbImage, Rgba, RgbaImage};
use serde_json::json;
use tempfile::TempDir;

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::also_in_a_space;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::search::find_bytes;

const RED: Rgb<u8> = Rgb([255, 0, 0]);
const BLUE: Rgb<u8> = Rgb([0, 0, 255]);

fn encoded(picture: impl Into<DynamicImage>, format: ImageFormat) -> Vec<u8> {
    let mut bytes = Cursor::new(Vec::new());
    picture.into().write_to(&mut bytes, format).unwrap();
    bytes.into_inner()
}

/// Returns a picture whose left half is red and whose right half is blue.
fn flag(width: u32, format: ImageFormat) -> Vec<u8> {
    encoded(RgbImage::from_fn(width, width / 2, |x, _| if x < width / 2 { RED } else { BLUE }), format)
}

async fn get(client: &Client<'_>, address: &str) -> Answer {
    client.send(Method::GET, address, &[], Bytes::new()).await
}

/// Describes a thumbnail by its size and by the colours near its first and last corners.
fn describe_thumbnail(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{:?}", answer.body);
    let format = ImageFormat::from_mime_type(answer.header("content-type")).unwrap();
    let picture = image::load_from_memory_with_format(&answer.body, format).unwrap();
    let colour = |x, y| match picture.get_pixel(x, y).0 {
        [_, _, _, 0] => "clear",
        [200..=255, 0..60, 0..60, _] => "red",
        [0..60, 0..60, 200..=255, _] => "blue",
        _ => "other",
    };
    let (width, height) = picture.dimensions();
    format!("{width}x{height} {} {}", colour(4, 4), colour(width - 4, height - 4))
}

fn is_on_disk(folder: &Path, bytes: &[u8]) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            is_on_disk(&path, bytes)
        } else {
            find_bytes(&std::fs::read(path).unwrap_or_default(), bytes).is_some()
        }
    })
}

#[tokio::test]
async fn pictures_are_made_small_and_upright() {
    let directory = TempDir::new().unwrap();
    let node = Node::start_in(&directory.path().join("data"), &[]);
    let ana = Client::for_user(&node, "ana").await;
    let of = async |name: &str, bytes: &[u8]| {
        ana.put(&format!("/{name}"), "&mode=overwrite", bytes).await.ok();
        get(&ana, &format!("/files/thumbnail?path=/{name}")).await
    };
    for ending in ["jpg", "png", "gif", "webp", "tiff", "bmp"] {
        let picture = flag(600, ImageFormat::from_extension(ending).unwrap());
        assert_eq!(describe_thumbnail(&of(&format!("a.{ending}"), &picture).await), "480x240 red blue", "{ending}");
    }
    let large = get(&ana, "/files/thumbnail?path=/a.tiff&size=large").await;
    assert_eq!(describe_thumbnail(&large), "600x300 red blue", "it is not enlarged");
    assert!(!is_on_disk(directory.path(), &large.body[large.body.len() / 2..]));
    assert_eq!(get(&ana, "/files/thumbnail?path=/a.tiff&size=9999").await.error(), (400, "invalid".into()));

    let known = get(&ana, "/files/thumbnail?path=/a.png").await.header("etag").to_owned();
    let known = [("if-none-match", known.as_str())];
    let again = || ana.send(Method::GET, "/files/thumbnail?path=/a.png", &known, Bytes::new());
    assert_eq!(again().await.status, 304);
    let half_clear = RgbaImage::from_fn(20, 20, |x, _| Rgba([0, 0, 255, if x < 10 { 0 } else { 255 }]));
    of("a.png", &encoded(half_clear, ImageFormat::Png)).await;
    assert_eq!(describe_thumbnail(&again().await), "20x20 clear blue");

    // The orientation 8 asks for a quarter turn to the left.
    let exif = b"\xff\xe1\x00\x22Exif\0\0MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x08\0\0\0\0\0\0";
    let photo = flag(600, ImageFormat::Jpeg);
    let turned = of("turned.jpg", &[&photo[..2], exif, &photo[2..]].concat()).await;
    assert_eq!(describe_thumbnail(&turned), "240x480 blue red");
    assert!(!turned.body.windows(4).any(|part| part == b"Exif"));

    // A few bytes that claim 11,000 by 11,000 pixels.
    let mut bomb = flag(20, ImageFormat::Gif);
    bomb[6..10].copy_from_slice(&[0xf8, 0x2a, 0xf8, 0x2a]);
    for (name, bytes) in
        [("bomb.gif", &bomb[..]), ("cut.png", b"\x89PNG\r\n\x1a\n"), ("empty.jpg", b""), ("a.txt", b"a")]
    {
        assert_eq!(of(name, bytes).await.error(), (409, "no_thumbnail".into()), "{name}");
    }
}

#[tokio::test]
async fn a_cached_thumbnail_needs_the_rights_of_its_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let visitor = Client { node: &node, token: String::new() };
    let old = ana.put("/in/a.png", "", &flag(20, ImageFormat::Png)).await.ok();
    ana.put("/in/a.png", "&mode=overwrite", &flag(40, ImageFormat::Png)).await.ok();
    let outside = ana.put("/b.png", "", &flag(60, ImageFormat::Png)).await.ok();
    let old = format!("path=/a.png&rev={}", old["rev"].as_str().unwrap());
    let outside = format!("id={}", outside["id"].as_str().unwrap());
    assert_eq!(
        describe_thumbnail(&get(&ana, &format!("/files/thumbnail?{}", old.replace("/a", "/in/a"))).await),
        "20x10 red blue"
    );
    assert_eq!(describe_thumbnail(&get(&ana, &format!("/files/thumbnail?{outside}")).await), "60x30 red blue");

    ana.call("/members/set", json!({ "path": "/in", "user": "ben" })).await.ok();
    let root = ben.call("/shared/list", json!({})).await.ok()["folders"][0]["root"].clone();
    let within =
        async |query: &str| get(&ben, &format!("/files/thumbnail?root={}&{query}", root.as_str().unwrap())).await;
    assert_eq!(describe_thumbnail(&within("path=/a.png").await), "40x20 red blue");
    assert_eq!((within(&old).await.error().0, within(&outside).await.error().0), (403, 404));
    ana.call("/members/remove", json!({ "path": "/in", "user": "ben" })).await.ok();
    assert_eq!(within("path=/a.png").await.status, 404);

    for (terms, status) in [
        (json!({ "path": "/in" }), 200),
        (json!({ "path": "/in", "role": "drop" }), 403),
        (json!({ "path": "/in", "max_downloads": 5 }), 403),
    ] {
        let link = ana.call("/links/create", terms.clone()).await.ok();
        let address = format!("{}/thumbnail?path=/a.png", link["url"].as_str().unwrap());
        assert_eq!(get(&visitor, &address).await.status, status, "{terms}");
        assert_eq!(ana.call("/links/list", json!({})).await.ok()["links"][0]["downloads"], 0);
        ana.call("/links/revoke", json!({ "id": link["id"] })).await.ok();
        assert_eq!(get(&visitor, &address).await.status, 404);
    }
    ana.call("/files/delete", json!({ "path": "/b.png" })).await.ok();
    assert_eq!(get(&ana, &format!("/files/thumbnail?{outside}")).await.status, 404);
}

/// Returns whether the response says that this machine cannot sandbox programs.
fn lacks_landlock(answer: &Answer) -> bool {
    let lacks = answer.status == 409 && answer.text().contains("Landlock");
    if lacks {
        onggi_not_tested::not_tested!("thumbnails of PDFs and videos need a kernel with Landlock");
    }
    lacks
}

#[tokio::test]
async fn pdfs_and_videos_show_their_beginning() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let paper = "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n\
        3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 480 240]/Contents 4 0 R>>endobj\n\
        4 0 obj<</Length 53>>stream\n1 0 0 rg 0 0 240 240 re f 0 0 1 rg 240 0 240 240 re f\nendstream endobj\n\
        trailer<</Root 1 0 R>>";
    ana.put("/a.pdf", "", paper.as_bytes()).await.ok();
    let answer = get(&ana, "/files/thumbnail?path=/a.pdf").await;
    if lacks_landlock(&answer) {
        return;
    }
    assert_eq!(describe_thumbnail(&answer), "480x240 red blue");

    // The film is too long to be read whole, and has its index at the end.
    let directory = TempDir::new().unwrap();
    let film = directory.path().join("a.mov");
    let arguments = "-loglevel error -f lavfi -i color=red:640x320:d=2.4 -c:v rawvideo -pix_fmt rgb24".split(' ');
    assert!(Command::new("ffmpeg").args(arguments).arg(&film).status().expect("ffmpeg is installed").success());
    let bytes = std::fs::read(&film).unwrap();
    assert!(bytes.len() > 33 << 20);
    ana.put("/a.mov", "", &bytes).await.ok();
    assert_eq!(describe_thumbnail(&get(&ana, "/files/thumbnail?path=/a.mov").await), "480x240 red red");

    let arguments =
        "-loglevel error -f lavfi -i color=blue:64x32 -frames:v 1 -pix_fmt yuv420p -c:v tiff -f image2pipe -";
    ana.put("/a.tif", "", &Command::new("ffmpeg").args(arguments.split(' ')).output().unwrap().stdout).await.ok();
    assert_eq!(
        describe_thumbnail(&get(&ana, "/files/thumbnail?path=/a.tif").await),
        "64x32 blue blue",
        "a TIFF in YCbCr"
    );

    let playlist = format!("#EXTM3U\n#EXT-X-TARGETDURATION:9\n#EXTINF:9,\nfile:{}\n#EXT-X-ENDLIST\n", film.display());
    ana.put("/list.mp4", "", playlist.as_bytes()).await.ok();
    assert_eq!(get(&ana, "/files/thumbnail?path=/list.mp4").await.error(), (409, "no_thumbnail".into()));
}

/// The `flag` picture with a width of 600 pixels, as `heif-enc` encodes it.
const HEIC: &str = "\
    AAAAHGZ0eXBoZWljAAAAAG1pZjFoZWljbWlhZgAAAURtZXRhAAAAAAAAACFoZGxyAAAAAAAAAABwaWN0AAAAAAAAAAAAAAAAAAAAAA5waXRtAA\
    AAAAABAAAAImlsb2MAAAAAREAAAQABAAAAAAFoAAEAAAAAAAAAlQAAACNpaW5mAAAAAAABAAAAFWluZmUCAAAAAAEAAGh2YzEAAAAAxGlwcnAA\
    AACmaXBjbwAAAHpodmNDAQNwAAAAAAAAAAAAP/AA/P34+AAADwMgAAEAGEABDAH//wNwAAADAJAAAAMAAAMAP7oCQCEAAQAtQgEBA3AAAAMAkA\
    AAAwAAAwA/oASyATH3lupJKa5uBAQMCAAAAwAIAAADAAhAIgABAAdEAcFysGJAAAAAFGlzcGUAAAAAAAACWAAAASwAAAAQcGl4aQAAAAADCAgI\
    AAAAFmlwbWEAAAAAAAAAAQABA4ECgwAAAJ1tZGF0AAAAkSgBrxkp4JIgOvd8hTf/+KGH/mta/6/BXis/yxso86gD2NyjbWgMS7RP00g8tR33Ai\
    4ii2qhu7C9yu2rGhPao+iAZg/Rhme9AAAqYKa3OoB6hWiNgHAAAAMAAAMADbiTBajgAEn8QAAAAwAAAwD1gIcAAAMAOrmgAAADAAAIKAAAAwAA\
    AwAVEfgAAAMAAAMAJqA=";

#[tokio::test]
async fn a_photo_of_an_iphone_becomes_a_jpeg() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let photo = STANDARD.decode(HEIC).unwrap();
    ana.put("/a.HEIC", "", &photo).await.ok();
    let answer = get(&ana, "/files/thumbnail?path=/a.HEIC").await;
    if lacks_landlock(&answer) {
        return;
    }
    assert_eq!(
        (describe_thumbnail(&answer).as_str(), answer.header("content-type")),
        ("480x240 red blue", "image/jpeg")
    );
    assert_eq!(describe_thumbnail(&get(&ana, "/files/thumbnail?path=/a.HEIC&size=large").await), "600x300 red blue");
    ana.put("/cut.heic", "", &photo[..200]).await.ok();
    assert_eq!(get(&ana, "/files/thumbnail?path=/cut.heic").await.error(), (409, "no_thumbnail".into()));
}

/// A script stands in for `pdftoppm`, and reports what it can do.
#[tokio::test]
async fn a_program_gets_the_bytes_and_nothing_else() {
    let directory = TempDir::new().unwrap();
    let at = |name: &str| directory.path().join(name);
    std::fs::write(at("other"), "of another\n").unwrap();
    let script = format!(
        "#!/bin/sh\nread own; read other < {other}; echo x > {written}\n\
         echo \"$own [$other] [$OF_THE_SERVER] $(ulimit -d) $(ulimit -t) $(ulimit -c), process $$\"\n",
        other = at("other").display(),
        written = at("written").display(),
    );
    std::fs::write(at("pdftoppm"), script).unwrap();
    std::fs::set_permissions(at("pdftoppm"), std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = server(&at("data"));
    command.env("PATH", directory.path()).env("OF_THE_SERVER", "a secret");
    // Fix the node's memory limit, because a lower limit would reduce the memory of a thumbnail's process.
    command.env("ONGGI_MEMORY_BYTES", "64GiB");
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let node = Node::run(command, &at("data"));
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.pdf", "", b"its own\n").await.ok();
    let ask = || get(&ana, "/files/thumbnail?path=/a.pdf");
    let (first, second) = tokio::join!(ask(), ask());
    if lacks_landlock(&first) {
        return;
    }
    assert_eq!(first.text().split_once(',').unwrap().0, "its own [] [] 1048576 20 0");
    assert!(!at("written").exists());
    assert_eq!([second.text(), ask().await.text()], [first.text(); 2], "one process serves all");

    ana.put("/a.mp4", "", b"a film").await.ok();
    let answer = get(&ana, "/files/thumbnail?path=/a.mp4").await;
    assert!(answer.status == 409 && answer.text().contains("lacks the program"), "{}", answer.text());
}

#[tokio::test]
async fn a_thumbnail_outlasts_a_restart_but_not_its_file() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let kept = || -> Vec<_> {
        let files = std::fs::read_dir(data.join("thumbnails")).into_iter().flatten().flatten();
        files.filter_map(|file| Some((file.path(), std::fs::read(file.path()).ok()?))).collect()
    };
    let node = Node::start_in(&data, &[]);
    let ana = Client::for_user(&node, "ana").await;
    for name in ["a", "b"] {
        ana.put(&format!("/{name}.png"), "", &flag(600, ImageFormat::Png)).await.ok();
    }
    let made = get(&ana, "/files/thumbnail?path=/a.png").await.body;
    let of_a = kept();
    assert_eq!(of_a.len(), 1);
    assert!(!is_on_disk(&data, &made[made.len() / 2..]));
    assert_eq!(get(&ana, "/files/thumbnail?path=/b.png").await.body, made);
    let deleted = ana.call("/files/delete", json!({ "path": "/b.png" })).await.ok();
    ana.call("/files/purge", json!({ "trashed": deleted["trashed"] })).await.ok();
    drop(node);

    let node = Node::start_in(&data, &[]);
    let ana = Client::sign_in(&node, "ana").await;
    assert_eq!(get(&ana, "/files/thumbnail?path=/a.png").await.body, made);
    crate::until::until("that of the purged file is gone", async || kept().len() == 1).await;
    assert!(kept() == of_a, "a thumbnail that is made again is encrypted with another nonce");
}

also_in_a_space!(
    pictures_are_made_small_and_upright,
    a_cached_thumbnail_needs_the_rights_of_its_file,
    pdfs_and_videos_show_their_beginning,
    a_photo_of_an_iphone_becomes_a_jpeg,
    a_thumbnail_outlasts_a_restart_but_not_its_file,
);
