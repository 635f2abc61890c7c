//! Colour management for thumbnails: either the picture's ICC profile is kept, or its pixels are converted to sRGB.
//!
//! Invariant: if a profile cannot be used, the thumbnail is still made, with inexact colours.

use std::io::Cursor;

use image::{DynamicImage, ImageFormat, RgbImage, RgbaImage};
use moxcms::{ColorProfile, Layout, TransformOptions};
use tiff::decoder::DecodingResult;
use tiff::tags::Tag;
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

/// The largest profile that is kept. A larger one would outweigh the thumbnail.
const KEPT_BYTES_MAX: usize = 16 << 10;

pub(super) struct Profile(pub Vec<u8>);

impl Profile {
    /// Reads the profile of a TIFF. The `image` crate limits a TIFF's profile by the size of its pixels, and so drops
    /// most profiles.
    pub(super) fn from_tiff(bytes: &[u8]) -> Option<Self> {
        tiff::decoder::Decoder::new(Cursor::new(bytes)).ok()?.get_tag_u8_vec(Tag::IccProfile).ok().map(Self)
    }

    fn has_colour_space(&self, space: &[u8]) -> bool {
        self.0.get(16..20) == Some(space)
    }

    /// Returns the shrunk picture in sRGB if the file is in CMYK. The `image` crate would convert CMYK without the
    /// profile.
    pub(super) fn convert_cmyk(&self, bytes: &[u8], edge: u32) -> Option<DynamicImage> {
        if !self.has_colour_space(b"CMYK") {
            return None;
        }
        let inks = match image::guess_format(bytes).ok()? {
            ImageFormat::Jpeg => decode_cmyk_jpeg(bytes)?,
            ImageFormat::Tiff => decode_cmyk_tiff(bytes)?,
            _ => return None,
        };
        let inks = shrink_to_fit(inks.into(), edge);
        let pixels = self.convert_to_srgb(inks.as_bytes(), Layout::Rgba, Layout::Rgb)?;
        RgbImage::from_raw(inks.width(), inks.height(), pixels).map(DynamicImage::from)
    }

    /// Returns the picture, and the profile to store with it. A small RGB profile is kept, which preserves colours
    /// outside sRGB; otherwise the pixels are converted where possible.
    pub(super) fn apply_to(self, picture: DynamicImage) -> (DynamicImage, Option<Vec<u8>>) {
        let converted = if self.has_colour_space(b"RGB ") && self.0.len() <= KEPT_BYTES_MAX {
            return (picture, Some(self.0));
        } else if self.has_colour_space(b"RGB ") {
            self.convert_to_srgb(picture.to_rgba8().as_raw(), Layout::Rgba, Layout::Rgba)
        } else if self.has_colour_space(b"GRAY") && !picture.color().has_color() {
            self.convert_to_srgb(picture.to_luma_alpha8().as_raw(), Layout::GrayAlpha, Layout::Rgba)
        } else {
            None
        };
        let converted = converted.and_then(|pixels| RgbaImage::from_raw(picture.width(), picture.height(), pixels));
        (converted.map_or(picture, DynamicImage::from), None)
    }

    fn convert_to_srgb(&self, pixels: &[u8], from: Layout, to: Layout) -> Option<Vec<u8>> {
        let source_profile = ColorProfile::new_from_slice(&self.0).ok()?;
        let srgb = ColorProfile::new_srgb();
        let transform = source_profile.create_transform_8bit(from, &srgb, to, TransformOptions::default()).ok()?;
        let mut converted = vec![0; pixels.len() / from.channels() * to.channels()];
        transform.transform(pixels, &mut converted).ok()?;
        Some(converted)
    }
}

pub(super) fn shrink_to_fit(picture: DynamicImage, edge: u32) -> DynamicImage {
    if picture.width().max(picture.height()) > edge { picture.thumbnail(edge, edge) } else { picture }
}

/// Decodes a CMYK JPEG. The four channels of the result hold C, M, Y and K.
fn decode_cmyk_jpeg(bytes: &[u8]) -> Option<RgbaImage> {
    let options = DecoderOptions::default().set_strict_mode(false).set_max_width(usize::MAX).set_max_height(usize::MAX);
    let options = options.jpeg_set_out_colorspace(ColorSpace::CMYK);
    let mut decoder = zune_jpeg::JpegDecoder::new_with_options(ZCursor::new(bytes), options);
    decoder.decode_headers().ok()?;
    decoder.input_colorspace().filter(|space| matches!(space, ColorSpace::CMYK | ColorSpace::YCCK))?;
    let mut inks = decoder.decode().ok()?;
    let info = decoder.info()?;
    // JPEG stores the channels inverted, as Photoshop writes them.
    for ink in &mut inks {
        *ink = !*ink;
    }
    RgbaImage::from_raw(info.width.into(), info.height.into(), inks)
}

fn decode_cmyk_tiff(bytes: &[u8]) -> Option<RgbaImage> {
    let mut decoder = tiff::decoder::Decoder::new(Cursor::new(bytes)).ok()?;
    decoder.colortype().ok().filter(|colours| matches!(colours, tiff::ColorType::CMYK(8 | 16)))?;
    let (width, height) = decoder.dimensions().ok()?;
    let inks = match decoder.read_image().ok()? {
        DecodingResult::U8(inks) => inks,
        DecodingResult::U16(inks) => inks.into_iter().map(|ink| (ink >> 8) as u8).collect(),
        _ => return None,
    };
    RgbaImage::from_raw(width, height, inks)
}

#[cfg(test)]
mod tests {
    use image::{GrayImage, Luma, Rgb};
    use tiff::encoder::TiffEncoder;
    use tiff::encoder::colortype::CMYK8;

    use super::*;

    fn assert_near(picture: &DynamicImage, expected: &[u8]) {
        let found = picture.to_rgb8().into_raw();
        assert!(
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| a.abs_diff(*b) <= 6),
            "{found:?}"
        );
    }

    #[test]
    fn a_small_profile_stays_and_the_others_are_applied() {
        let picture = DynamicImage::from(RgbImage::from_pixel(1, 1, Rgb([200, 100, 100])));
        let mut adobe = ColorProfile::new_adobe_rgb().encode().unwrap();
        assert_eq!(Profile(adobe.clone()).apply_to(picture.clone()), (picture.clone(), Some(adobe.clone())));
        adobe.resize(KEPT_BYTES_MAX + 1, 0);
        let (converted, kept) = Profile(adobe).apply_to(picture.clone());
        assert_eq!(kept, None);
        assert_near(&converted, &[227, 100, 100]);

        let linear = Profile(ColorProfile::new_gray_with_gamma(1.0).encode().unwrap());
        assert_near(&linear.apply_to(GrayImage::from_pixel(1, 1, Luma([128])).into()).0, &[188; 3]);
        assert_eq!(Profile(b"damaged".to_vec()).apply_to(picture.clone()), (picture, None));
    }

    /// Returns the profile of a printing press whose paper is white, and whose inks all print a middle grey.
    fn press() -> Profile {
        let words = |words: &[u16]| words.iter().flat_map(|word| word.to_be_bytes()).collect::<Vec<u8>>();
        let mut table = [b"mft2\0\0\0\0\x04\x03\x02\0".to_vec(), vec![0; 36], words(&[2, 2])].concat();
        for diagonal in [13, 29, 45] {
            table[diagonal] = 1;
        }
        table.extend(words(&[0, 0xffff].repeat(4)));
        table.extend(words(&[0xff00, 0x8000, 0x8000]));
        table.extend(words(&[0x7f80, 0x8000, 0x8000].repeat(15)));
        table.extend(words(&[0, 0xffff].repeat(3)));
        let mut header = vec![0; 128];
        header[8..24].copy_from_slice(b"\x02\x10\0\0prtrCMYKLab ");
        header[36..40].copy_from_slice(b"acsp");
        let tags = [words(&[0, 1]), b"A2B0".to_vec(), words(&[0, 144, 0, table.len() as u16])].concat();
        Profile([header, tags, table].concat())
    }

    #[test]
    fn inks_look_as_their_profile_says() {
        let mut file = Cursor::new(Vec::new());
        TiffEncoder::new(&mut file).unwrap().write_image::<CMYK8>(2, 1, &[0, 0, 0, 0, 255, 0, 0, 0]).unwrap();
        assert_near(&press().convert_cmyk(file.get_ref(), 480).unwrap(), &[255, 255, 255, 119, 119, 119]);
    }
}
