//! Listings: the common parameters for pages of keys, versions, uploads and buckets.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::metadata::object::query::{After, ListObjects};
use onggi_formats::http::xml_writer::XmlWriter;

use crate::error::{Result, S3Error};
use crate::request::Request;
use crate::router::Query;
use crate::xml::{KeyEncoding, Owner};

/// Maximum number of entries per page.
pub const ENTRIES_MAX: u32 = 1000;

/// Returns the maximum number of parts per page. MinIO lists all parts at once.
pub fn parts_max(request: &Request) -> u32 {
    if request.dialect.is_minio() { 10_000 } else { ENTRIES_MAX }
}

/// Parameters of a listing.
pub struct Listing {
    pub prefix: String,
    pub delimiter: Option<String>,
    pub limit: u32,
    /// The limit in the response. MinIO repeats the requested one, even if its pages are smaller.
    pub reported_limit: u32,
    pub encoding: KeyEncoding,
}

impl Listing {
    /// Parses the parameters from the query. `limit_parameter` is `max-keys` or `max-uploads`.
    pub fn parse(request: &Request, limit_parameter: &'static str) -> Result<Self> {
        let query = &request.query;
        let is_minio = request.dialect.is_minio();
        let page_limit = limit(query, limit_parameter, ENTRIES_MAX)?;
        let requested_limit = query.get(limit_parameter).filter(|_| is_minio).and_then(|text| text.parse().ok());
        let encoding = KeyEncoding::parse(query.get("encoding-type"))?;
        Ok(Self {
            prefix: query.get("prefix").unwrap_or("").to_owned(),
            delimiter: query.get("delimiter").filter(|delimiter| !delimiter.is_empty()).map(str::to_owned),
            limit: page_limit,
            reported_limit: requested_limit.unwrap_or(page_limit),
            encoding: if is_minio && encoding == KeyEncoding::Url { KeyEncoding::Form } else { encoding },
        })
    }

    pub fn objects(&self, after: Option<After>) -> ListObjects {
        let limit = self.limit as usize;
        ListObjects { prefix: self.prefix.clone(), delimiter: self.delimiter.clone(), after, limit }
    }
}

/// The part that listings of versions and of uploads have in common. A position in these listings is a key and an ID.
pub struct MarkedPage<'a> {
    pub bucket: &'a str,
    pub listing: &'a Listing,
    pub key_marker: &'a str,
    pub id_marker: &'a str,
    /// The key and ID from which the next page continues, or `None` on the last page. After a common prefix, there is
    /// no ID.
    pub next: Option<(&'a str, Option<String>)>,
    pub owner: &'a Owner,
    pub common_prefixes: &'a [String],
}

impl MarkedPage<'_> {
    /// Writes the markers of this page and the next. The arguments are the names of the XML elements that hold the IDs.
    pub fn write_markers(&self, xml: &mut XmlWriter, id_marker: &'static str, next_id_marker: &'static str) {
        xml.text("KeyMarker", &self.listing.encoding.encode(self.key_marker));
        xml.text(id_marker, self.id_marker);
        if let Some((key, id)) = &self.next {
            xml.text("NextKeyMarker", &self.listing.encoding.encode(key));
            xml.text_if(next_id_marker, id.as_deref());
        }
    }

    pub fn write_delimiter_and_encoding(&self, xml: &mut XmlWriter) {
        let Listing { delimiter, encoding, .. } = self.listing;
        xml.text_if("Delimiter", delimiter.as_deref().map(|delimiter| encoding.encode(delimiter)).as_deref());
        encoding.write(xml);
    }
}

/// Parses a page size and limits it to `max`, which is also the default.
pub fn limit(query: &Query, name: &'static str, max: u32) -> Result<u32> {
    let Some(text) = query.get(name).filter(|text| !text.is_empty()) else {
        return Ok(max);
    };
    match text.parse::<i32>() {
        Ok(limit @ 0..) => Ok(max.min(limit.unsigned_abs())),
        _ => {
            let message = format!("Provided {name} not an integer or within integer range");
            Err(S3Error::invalid_argument(message, name, text))
        }
    }
}

/// Encodes a continuation token. It is safe for clients that do not URL-encode it.
pub fn token(next: &str) -> String {
    URL_SAFE_NO_PAD.encode(next)
}

pub fn parse_token(token: &str) -> Result<String> {
    let bytes = URL_SAFE_NO_PAD.decode(token).ok();
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| {
        S3Error::invalid_argument("The continuation token provided is incorrect", "continuation-token", token)
    })
}

#[cfg(test)]
mod tests {
    use crate::listing::{limit, parse_token, token};
    use crate::router::Query;

    #[test]
    fn page_sizes() {
        let of = |raw: &str| limit(&Query::parse(raw).unwrap(), "max-keys", 1000).ok();
        assert_eq!(of(""), Some(1000));
        assert_eq!(of("max-keys=0"), Some(0));
        assert_eq!(of("max-keys=7"), Some(7));
        assert_eq!(of("max-keys=5000"), Some(1000));
        for bad in ["-1", "x", "2147483648", "1.5"] {
            assert_eq!(of(&format!("max-keys={bad}")), None, "{bad}");
        }
    }

    #[test]
    fn continuation_tokens_round_trip() {
        assert_eq!(parse_token(&token("a/ü\0")).unwrap(), "a/ü\0");
        assert!(parse_token("not a token!").is_err());
    }
}
