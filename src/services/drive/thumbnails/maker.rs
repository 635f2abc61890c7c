//! Maker: the process that turns one file, its standard input, into one thumbnail on its standard output.
//! Invariant: it gives up its rights and limits its resources before it looks at the first byte, because anybody who
//! can upload chooses the bytes.

use std::io::{self, Cursor, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageEncoder, ImageReader};
use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, Scope,
    path_beneath_rules,
};
use rustix::process::{Resource, Rlimit, getrlimit, nice, setrlimit};

use crate::drive::thumbnails::colours::{Profile, shrunk};

/// The first argument of the process. The source, the edge and the path of a program follow.
pub(super) const COMMAND: &str = "make-thumbnail";
/// The variable of the environment that lowers the limit on memory, in bytes.
pub(super) const MEMORY_VARIABLE: &str = "THUMBNAIL_MEMORY_BYTES";
/// The exit code if a program was not run because the kernel cannot confine it.
pub(super) const NOT_CONFINED: u8 = 77;
pub(super) const OUTPUT_BYTES_MAX: u64 = 20 << 20;

const PIXELS_MAX: u64 = 120_000_000;
const MEMORY_BYTES_MAX: u64 = 1 << 30;
const PROCESSOR_SECONDS_MAX: u64 = 20;
const JPEG_QUALITY: u8 = 80;
/// What programs may read: their libraries and fonts.
const SYSTEM: [&str; 14] = [
    "/bin",
    "/lib",
    "/lib64",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/share",
    "/usr/local/lib",
    "/usr/local/share/fonts",
    "/nix/store",
    "/etc/ld.so.cache",
    "/etc/fonts",
    "/var/cache/fontconfig",
    "/dev/urandom",
];
/// Containers that hold their own frames. Playlists, which name other files and URLs, are not among them.
const VIDEO_FORMATS: &str = "mov,matroska,avi,mpegts,mpeg,ogg,flv,asf,tiff_pipe";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Picture,
    Heif,
    Pdf,
    Video,
}

impl Source {
    pub(super) fn of(media_type: &str) -> Option<Self> {
        match media_type.split(';').next()?.trim().to_ascii_lowercase().split_once('/')? {
            ("image", "jpeg" | "png" | "gif" | "webp" | "tiff" | "bmp") => Some(Self::Picture),
            ("image", "heic" | "heif" | "avif") => Some(Self::Heif),
            ("application", "pdf") => Some(Self::Pdf),
            ("video", _) => Some(Self::Video),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.program().unwrap_or("picture")
    }

    pub(super) fn program(self) -> Option<&'static str> {
        match self {
            Self::Picture => None,
            Self::Heif => Some("heif-thumbnailer"),
            Self::Pdf => Some("pdftoppm"),
            Self::Video => Some("ffmpeg"),
        }
    }
}

/// Returns `None` unless the process was started to make a thumbnail. Call it before any thread is started, because
/// Landlock confines only the calling one.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != COMMAND {
        return None;
    }
    let name = arguments.next()?;
    let source =
        [Source::Picture, Source::Heif, Source::Pdf, Source::Video].into_iter().find(|source| name == source.name())?;
    let edge = arguments.next()?.to_str()?.parse().ok()?;
    Some(run(source, edge, arguments.next().map(PathBuf::from)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "onggi: {error:#}");
        ExitCode::FAILURE
    }))
}

fn run(source: Source, edge: u32, program: Option<PathBuf>) -> Result<ExitCode> {
    limit_resources()?;
    let Some(program) = program else {
        // The decoders are written in Rust and open nothing, so they also run on kernels without Landlock.
        let _ = confine(&[]);
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        io::stdout().write_all(&of_picture(&bytes, edge)?)?;
        io::stdout().flush()?;
        return Ok(ExitCode::SUCCESS);
    };
    let readable: Vec<&Path> = SYSTEM.iter().map(Path::new).chain([program.as_path()]).collect();
    if !confine(&readable).unwrap_or(false) {
        return Ok(ExitCode::from(NOT_CONFINED));
    }
    Err(Command::new(&program).args(arguments(source, edge).split(' ')).exec()).context("cannot run the program")
}

fn arguments(source: Source, edge: u32) -> String {
    match source {
        // The first frames are often black, so the most typical of some is taken.
        Source::Video => format!(
            "-nostdin -loglevel error -threads 1 -filter_threads 1 -max_pixels {PIXELS_MAX} -protocol_whitelist file \
             -format_whitelist {VIDEO_FORMATS} -i /proc/self/fd/0 -an -sn -map_metadata -1 \
             -vf scale=iw*sar:ih,scale='min({edge},iw)':'min({edge},ih)':force_original_aspect_ratio=decrease,thumbnail=15 \
             -frames:v 1 -threads 1 -c:v mjpeg -q:v 5 -pix_fmt yuvj420p -f image2pipe pipe:1"
        ),
        Source::Heif => format!("-p -s {edge} /proc/self/fd/0 /proc/self/fd/1"),
        Source::Pdf | Source::Picture => format!("-f 1 -l 1 -singlefile -cropbox -jpeg -scale-to {edge} -"),
    }
}

fn limit_resources() -> io::Result<()> {
    let given = std::env::var(MEMORY_VARIABLE).ok().and_then(|bytes| bytes.parse::<u64>().ok());
    let memory = given.unwrap_or(u64::MAX).min(MEMORY_BYTES_MAX);
    for (resource, soft, hard) in [
        (Resource::Data, memory, memory),
        // At the first limit comes a signal that tells it from a lack of memory.
        (Resource::Cpu, PROCESSOR_SECONDS_MAX, PROCESSOR_SECONDS_MAX + 1),
        (Resource::Fsize, OUTPUT_BYTES_MAX, OUTPUT_BYTES_MAX),
        // A core dump would put the file on a disk.
        (Resource::Core, 0, 0),
    ] {
        let allowed = getrlimit(resource).maximum.unwrap_or(u64::MAX);
        setrlimit(resource, Rlimit { current: Some(soft.min(allowed)), maximum: Some(hard.min(allowed)) })?;
    }
    // The server goes first for the processor, and last when memory runs out. Both are only wishes.
    let _ = nice(3);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(())
}

/// Forbids all other files and, on newer kernels, TCP and signals. Returns whether the kernel enforces the first.
fn confine(readable: &[&Path]) -> Result<bool> {
    let abi = ABI::V6;
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(abi))?
        .handle_access(AccessNet::from_all(abi))?
        .scope(Scope::from_all(abi))?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(abi)))?
        .restrict_self()?;
    Ok(status.ruleset != RulesetStatus::NotEnforced)
}

/// Returns a PNG if the picture has transparent parts, else a JPEG. It stands upright, and has none of the metadata,
/// such as the place of a photo.
fn of_picture(bytes: &[u8], edge: u32) -> Result<Vec<u8>> {
    let mut decoder = ImageReader::new(Cursor::new(bytes)).with_guessed_format()?.into_decoder()?;
    let (width, height) = decoder.dimensions();
    ensure!(u64::from(width) * u64::from(height) <= PIXELS_MAX, "the picture has too many pixels");
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let profile = decoder.icc_profile().ok().flatten().map(Profile).or_else(|| Profile::of_tiff(bytes));
    let picture = match profile.as_ref().and_then(|profile| profile.of_inks(bytes, edge)) {
        Some(picture) => picture,
        None => shrunk(DynamicImage::from_decoder(decoder)?, edge),
    };
    let (mut picture, profile) = match profile {
        Some(profile) => profile.applied(picture),
        None => (picture, None),
    };
    picture.apply_orientation(orientation);
    let mut made = Vec::new();
    let with_alpha = picture.has_alpha().then(|| picture.to_rgba8());
    match with_alpha.filter(|pixels| pixels.pixels().any(|pixel| pixel[3] < u8::MAX)) {
        Some(pixels) => encode(&pixels.into(), profile, PngEncoder::new(&mut made))?,
        None => encode(&picture.into_rgb8().into(), profile, JpegEncoder::new_with_quality(&mut made, JPEG_QUALITY))?,
    }
    Ok(made)
}

fn encode(picture: &DynamicImage, profile: Option<Vec<u8>>, mut encoder: impl ImageEncoder) -> Result<()> {
    if let Some(profile) = profile {
        encoder.set_icc_profile(profile)?;
    }
    Ok(encoder.write_image(picture.as_bytes(), picture.width(), picture.height(), picture.color().into())?)
}
