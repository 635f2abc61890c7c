//! Parses and prints each type of setting. A value has the same text form in the file, the environment and the flags.
//! Error messages describe a valid value.

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use onggi_metadata::membership::text::check_host_port;
use onggi_types::layout::Tolerance;
use onggi_types::layout::{Code, SpreadBuckets};

pub trait Setting: Sized {
    fn parse(text: &str) -> Result<Self, String>;
    fn text(&self) -> String;
}

impl Setting for bool {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err("expected `true` or `false`".into()),
        }
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

impl Setting for String {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(text.to_string())
    }

    fn text(&self) -> String {
        self.clone()
    }
}

impl Setting for PathBuf {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() { Err("expected a path".into()) } else { Ok(PathBuf::from(text)) }
    }

    fn text(&self) -> String {
        self.display().to_string()
    }
}

impl Setting for SocketAddr {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected an IP address and a port, like `127.0.0.1:9000` or `[::]:9000`".into())
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

/// A single address is parsed as a network that contains only this address.
impl Setting for IpNet {
    fn parse(text: &str) -> Result<Self, String> {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(Self::from));
        network.map_err(|_| "expected a network, like `10.1.0.0/16` or `2001:db8::/32`, or an IP address".into())
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

impl Setting for NonZeroUsize {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected a whole number of at least 1".into())
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

impl Setting for NonZeroU32 {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected a whole number of at least 1".into())
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

impl Setting for u64 {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected a whole number".into())
    }

    fn text(&self) -> String {
        self.to_string()
    }
}

impl Setting for Code {
    fn parse(text: &str) -> Result<Self, String> {
        let text = text.replace(' ', "").to_ascii_lowercase();
        let with_parity =
            |parity| Self::DATA_SHARDS.map(move |data| Self::Shards { data, parity }).chain([Self::Parity(parity)]);
        let mut known = [Self::Auto, Self::Copies].into_iter().chain(Self::PARITY_SHARDS.flat_map(with_parity));
        let expected = "expected `auto`, `copies`, data and parity shards from `2+2` to `12+4`, or only the parity \
                        shards from `auto+2` to `auto+4`";
        known.find(|code| code.text() == text).ok_or_else(|| expected.into())
    }

    fn text(&self) -> String {
        match self {
            Self::Auto => "auto".into(),
            Self::Copies => "copies".into(),
            Self::Shards { data, parity } => format!("{data}+{parity}"),
            Self::Parity(parity) => format!("auto+{parity}"),
        }
    }
}

impl Setting for SpreadBuckets {
    fn parse(text: &str) -> Result<Self, String> {
        let mut known = [Self::Auto, Self::Always, Self::Never].into_iter();
        let found = known.find(|known| known.text().eq_ignore_ascii_case(text));
        found.ok_or_else(|| "expected `auto`, `always` or `never`".into())
    }

    fn text(&self) -> String {
        match self {
            Self::Auto => "auto",
            Self::Always => "always",
            Self::Never => "never",
        }
        .into()
    }
}

impl Setting for Tolerance {
    fn parse(text: &str) -> Result<Self, String> {
        let mut known = [Self::Auto, Self::One, Self::Two, Self::Three].into_iter();
        known.find(|known| known.text().eq_ignore_ascii_case(text)).ok_or_else(|| "expected `auto`, 1, 2 or 3".into())
    }

    fn text(&self) -> String {
        match self {
            Self::Auto => "auto",
            Self::One => "1",
            Self::Two => "2",
            Self::Three => "3",
        }
        .into()
    }
}

/// An address in the form `HOST:PORT`. The host name is resolved each time a connection is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort(pub String);

impl HostPort {
    /// Returns the host. IPv6 addresses keep their brackets.
    pub fn host(&self) -> &str {
        self.0.rsplit_once(':').map_or(self.0.as_str(), |(host, _)| host)
    }
}

impl Setting for HostPort {
    fn parse(text: &str) -> Result<Self, String> {
        check_host_port(text).map(|()| Self(text.to_string()))
    }

    fn text(&self) -> String {
        self.0.clone()
    }
}

/// The origin of a web page as browsers send it, like `https://app.example`, with a port unless it is the scheme's
/// default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin(pub String);

impl Setting for Origin {
    fn parse(text: &str) -> Result<Self, String> {
        let origin = text.to_ascii_lowercase();
        let (scheme, host) = origin.split_once("://").unwrap_or_default();
        let is_known = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_known);
        let port = host.rsplit_once(':').map(|(_, port)| port);
        let has_default_port = matches!((scheme, port), ("https", Some("443")) | ("http", Some("80")));
        if !is_part(scheme) || !is_part(host) || has_default_port {
            return Err("expected an origin, like `https://app.example` or `http://localhost:8080`".into());
        }
        Ok(Self(origin))
    }

    fn text(&self) -> String {
        self.0.clone()
    }
}

/// The URL of a service that receives secrets or whose answers are trusted. It must use HTTPS, or be on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafeUrl(pub String);

impl Setting for SafeUrl {
    fn parse(text: &str) -> Result<Self, String> {
        let uri = text.parse::<http::Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or("").trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        match uri.scheme_str() {
            Some("https") => Ok(Self(text.to_owned())),
            Some("http") if is_loopback => Ok(Self(text.to_owned())),
            _ => Err("expected a URL with `https://`, or with `http://` for a loopback address".into()),
        }
    }

    fn text(&self) -> String {
        self.0.clone()
    }
}

/// An empty text means that the value is not set.
impl<T: Setting> Setting for Option<T> {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() { Ok(None) } else { T::parse(text).map(Some) }
    }

    fn text(&self) -> String {
        self.as_ref().map(T::text).unwrap_or_default()
    }
}

/// Items are separated by commas. In the file, a list is a TOML array.
impl<T: Setting> Setting for Vec<T> {
    fn parse(text: &str) -> Result<Self, String> {
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(T::parse).collect()
    }

    fn text(&self) -> String {
        self.iter().map(T::text).collect::<Vec<_>>().join(",")
    }
}

const DURATION_UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
const DURATION_WORDS: [(&str, u64); 4] =
    [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000)];

impl Setting for Duration {
    fn parse(text: &str) -> Result<Self, String> {
        // `M` may mean months, so it is not folded to `m` for minutes.
        let text = if text.ends_with('M') { text.to_owned() } else { text.to_ascii_lowercase() };
        parse_with_unit(&text, &DURATION_UNITS)
            .or_else(|| parse_with_unit(text.strip_suffix('s').unwrap_or(&text), &DURATION_WORDS))
            .map(Duration::from_millis)
            .ok_or_else(|| "expected a whole number with a unit (ms, s, m, h, d), like `30s`".into())
    }

    fn text(&self) -> String {
        let ms = u64::try_from(self.as_millis()).unwrap_or(u64::MAX);
        text_with_unit(ms, &DURATION_UNITS)
    }
}

/// A size in bytes, written with a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

const BYTE_UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("B", 1),
];

impl ByteSize {
    pub const fn kib(count: u64) -> Self {
        Self(count << 10)
    }

    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }

    pub const fn gib(count: u64) -> Self {
        Self(count << 30)
    }
}

impl Setting for ByteSize {
    fn parse(text: &str) -> Result<Self, String> {
        // As for `df` and Kubernetes, `G` and `Gi` are `GiB`.
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let unit = unit.trim_start();
        let matches_unit =
            |name: &str| ["", "iB", "B"].iter().any(|end| name.eq_ignore_ascii_case(&format!("{unit}{end}")));
        let factor = BYTE_UNITS.iter().find(|(name, _)| matches_unit(name)).map(|(_, factor)| *factor);
        factor.and_then(|factor| number.parse::<u64>().ok()?.checked_mul(factor)).map(ByteSize).ok_or_else(|| {
            "expected a whole number with a unit (B, KiB, MiB, GiB, TiB, KB, MB, GB, TB), like `64MiB`".into()
        })
    }

    fn text(&self) -> String {
        text_with_unit(self.0, &BYTE_UNITS)
    }
}

fn parse_with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at(digits);
    let (_, factor) = units.iter().find(|(name, _)| *name == unit.trim_start())?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}

/// Formats a value with the largest unit that divides it without a remainder.
fn text_with_unit(value: u64, units: &[(&str, u64)]) -> String {
    let smallest = units[units.len() - 1];
    let (unit, factor) =
        *units.iter().find(|(_, factor)| value > 0 && value.is_multiple_of(*factor)).unwrap_or(&smallest);
    format!("{}{unit}", value / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_as_people_write_them() {
        for text in ["7D", "7 days", "168 Hours"] {
            assert_eq!(Duration::parse(text), Duration::parse("7d"), "{text}");
        }
        assert!(Duration::parse("6M").is_err());
    }

    #[test]
    fn codes_have_two_to_four_parity_shards() {
        comes_back("2+2", Code::Shards { data: 2, parity: 2 });
        comes_back("12+4", Code::Shards { data: 12, parity: 4 });
        comes_back("auto+3", Code::Parity(3));
        comes_back("3", Tolerance::Three);
        for text in ["1+2", "13+2", "4+1", "8+5", "auto+1", "auto+5"] {
            assert!(Code::parse(text).is_err(), "{text}");
        }
    }

    fn comes_back<T: Setting + PartialEq + std::fmt::Debug>(text: &str, value: T) {
        assert_eq!(T::parse(text).as_ref(), Ok(&value));
        assert_eq!(value.text(), text);
    }

    #[test]
    fn sizes_as_people_write_them() {
        for (text, bytes) in [("50G", 50 << 30), ("50g", 50 << 30), ("2Ti", 2 << 40), ("5 gb", 5_000_000_000), ("7", 7)]
        {
            assert_eq!(ByteSize::parse(text), Ok(ByteSize(bytes)), "{text}");
        }
        assert!(["G", "5i", "5X", "1.5G", "-1", ""].iter().all(|text| ByteSize::parse(text).is_err()));
    }

    #[test]
    fn setting_values_round_trip_as_text() {
        comes_back("64MiB", ByteSize::mib(64));
        comes_back("1GiB", ByteSize::gib(1));
        comes_back("1500B", ByteSize(1_500));
        comes_back("3MB", ByteSize(3_000_000));
        comes_back("0B", ByteSize(0));
        comes_back("30s", Duration::from_secs(30));
        comes_back("1500ms", Duration::from_millis(1500));
        comes_back("7d", Duration::from_secs(7 * 86_400));
        comes_back("a.example,b.example", vec!["a.example".to_string(), "b.example".to_string()]);
        comes_back("", None::<PathBuf>);
        comes_back("https://app.example", Origin("https://app.example".into()));
        comes_back("http://[::1]:8080", Origin("http://[::1]:8080".into()));
        comes_back("10.1.0.0/16,::1/128", vec![IpNet::parse("10.1.0.0/16").unwrap(), IpNet::parse("::1").unwrap()]);
        comes_back("[::1]:9000", SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 9000)));
    }

    #[test]
    fn ambiguous_values_are_refused() {
        for bad in ["", "s", "5", "5 weeks", "-1s", "1.5h", "99999999999999999999s", "18446744073709551615d"] {
            assert!(Duration::parse(bad).is_err(), "{bad}");
        }
        for bad in ["", "MiB", "5 XB", "-1", "1.5GiB", "18446744073709551615KiB"] {
            assert!(ByteSize::parse(bad).is_err(), "{bad}");
        }
        for bad in
            ["", "*", "null", "app.example", "https://", "https://a/", "https://a b", "https://*.a", "https://a:443"]
        {
            assert!(Origin::parse(bad).is_err(), "{bad}");
        }
        assert!(NonZeroUsize::parse("0").is_err());
        assert!(bool::parse("yes").is_err());
        assert!(SocketAddr::parse("9000").is_err());
        for bad in ["", "10.0.0.0/33", "10.0.0/8", "localhost"] {
            assert!(IpNet::parse(bad).is_err(), "{bad}");
        }
    }
}
