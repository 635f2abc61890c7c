//! The child process that reads one file from its standard input and writes one thumbnail to its standard output.
//! `sandbox` sets its limits.

use std::io::{self, Cursor, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageEncoder, ImageReader};

use crate::drive::sandbox;
use crate::drive::thumbnails::colours::{Profile, shrink_to_fit};

/// The first argument of the process. The source, the edge and the path of a program follow.
pub(super) const COMMAND: &str = "make-thumbnail";

const PIXELS_MAX: u64 = 120_000_000;
const JPEG_QUALITY: u8 = 80;
/// The allowed video containers, which all hold their own frames. Playlists are excluded, because they name other files
/// and URLs.
const VIDEO_FORMATS: &str = "mov,matroska,avi,mpegts,mpeg,ogg,flv,asf,tiff_pipe";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ThumbnailSource {
    Picture,
    Heif,
    Pdf,
    Video,
}

impl ThumbnailSource {
    pub(super) fn from_media_type(media_type: &str) -> Option<Self> {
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

/// Makes a thumbnail if this process was started for it, and otherwise returns `None`. Call it before any thread is
/// started, because Landlock confines only the calling thread.
pub fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != COMMAND {
        return None;
    }
    let name = arguments.next()?;
    let source = [ThumbnailSource::Picture, ThumbnailSource::Heif, ThumbnailSource::Pdf, ThumbnailSource::Video]
        .into_iter()
        .find(|source| name == source.name())?;
    let edge = arguments.next()?.to_str()?.parse().ok()?;
    Some(run(source, edge, arguments.next().map(PathBuf::from)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "onggi: {error:#}");
        ExitCode::FAILURE
    }))
}

fn run(source: ThumbnailSource, edge: u32, program: Option<PathBuf>) -> Result<ExitCode> {
    if let Some(program) = program {
        return sandbox::exec_confined(&program, &arguments(source, edge));
    }
    let bytes = sandbox::confined_input()?;
    io::stdout().write_all(&picture_thumbnail(&bytes, edge)?)?;
    io::stdout().flush()?;
    Ok(ExitCode::SUCCESS)
}

fn arguments(source: ThumbnailSource, edge: u32) -> String {
    match source {
        // The first frames are often black, so the most representative of several frames is taken.
        ThumbnailSource::Video => format!(
            "-nostdin -loglevel error -threads 1 -filter_threads 1 -max_pixels {PIXELS_MAX} -protocol_whitelist file \
             -format_whitelist {VIDEO_FORMATS} -i /proc/self/fd/0 -an -sn -map_metadata -1 \
             -vf scale=iw*sar:ih,scale='min({edge},iw)':'min({edge},ih)':force_original_aspect_ratio=decrease,thumbnail=15 \
             -frames:v 1 -threads 1 -c:v mjpeg -q:v 5 -pix_fmt yuvj420p -f image2pipe pipe:1"
        ),
        ThumbnailSource::Heif => format!("-p -s {edge} /proc/self/fd/0 /proc/self/fd/1"),
        ThumbnailSource::Pdf | ThumbnailSource::Picture => {
            format!("-f 1 -l 1 -singlefile -cropbox -jpeg -scale-to {edge} -")
        }
    }
}

/// Returns the thumbnail of a picture: a PNG if it has transparent parts, and otherwise a JPEG. The thumbnail is
/// rotated upright, and has none of the original's metadata, such as the location of a photo.
fn picture_thumbnail(bytes: &[u8], edge: u32) -> Result<Vec<u8>> {
    let mut decoder = ImageReader::new(Cursor::new(bytes)).with_guessed_format()?.into_decoder()?;
    let (width, height) = decoder.dimensions();
    ensure!(u64::from(width) * u64::from(height) <= PIXELS_MAX, "the picture has too many pixels");
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let profile = decoder.icc_profile().ok().flatten().map(Profile).or_else(|| Profile::from_tiff(bytes));
    let picture = match profile.as_ref().and_then(|profile| profile.convert_cmyk(bytes, edge)) {
        Some(picture) => picture,
        None => shrink_to_fit(DynamicImage::from_decoder(decoder)?, edge),
    };
    let (mut picture, profile) = match profile {
        Some(profile) => profile.apply_to(picture),
        None => (picture, None),
    };
    picture.apply_orientation(orientation);
    let mut encoded = Vec::new();
    let with_alpha = picture.has_alpha().then(|| picture.to_rgba8());
    match with_alpha.filter(|pixels| pixels.pixels().any(|pixel| pixel[3] < u8::MAX)) {
        Some(pixels) => encode(&pixels.into(), profile, PngEncoder::new(&mut encoded))?,
        None => {
            encode(&picture.into_rgb8().into(), profile, JpegEncoder::new_with_quality(&mut encoded, JPEG_QUALITY))?
        }
    }
    Ok(encoded)
}

fn encode(picture: &DynamicImage, profile: Option<Vec<u8>>, mut encoder: impl ImageEncoder) -> Result<()> {
    if let Some(profile) = profile {
        encoder.set_icc_profile(profile)?;
    }
    Ok(encoder.write_image(picture.as_bytes(), picture.width(), picture.height(), picture.color().into())?)
}
