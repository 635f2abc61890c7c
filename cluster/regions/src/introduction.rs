//! Checks the description of another cluster before it is recorded as a region.

use onggi_cluster::membership::check_host_port;
use onggi_metadata::limits;
use onggi_metadata::region::NewRegion;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;

pub use onggi_metadata::limits::REGION_NAME_BYTES as REGION_NAME_BYTES_MAX;

/// The most addresses of a region. It is enough for one address per node, even in very large clusters.
pub const REGION_URLS_MAX: usize = limits::REGION_URLS;

/// Checks the name, addresses and certificate authority of a region. The error is a sentence.
pub fn check_new_region(region: &NewRegion) -> Result<(), String> {
    let NewRegion { name, cluster: _, urls, authority } = region;
    check_region_name(name)?;
    if urls.is_empty() || urls.len() > REGION_URLS_MAX {
        return Err(format!("a region has 1 to {REGION_URLS_MAX} addresses, not {}", urls.len()));
    }
    urls.iter().try_for_each(|url| host_port_of(url).map(drop))?;
    // An invalid certificate authority would also make calls to all other regions fail.
    match RootCertStore::empty().add(CertificateDer::from(authority.to_vec())) {
        Ok(()) => Ok(()),
        Err(error) => Err(format!("the region's certificate authority is invalid: {error}")),
    }
}

/// Returns `HOST:PORT` of `https://HOST:PORT`, the only form in which a region's address is accepted.
pub fn host_port_of(url: &str) -> Result<&str, String> {
    let host_port = url.strip_prefix("https://").map(|rest| rest.strip_suffix('/').unwrap_or(rest));
    let host_port = host_port.filter(|text| check_host_port(text).is_ok());
    host_port.ok_or_else(|| format!("`{url}` is not a region's address: use https://HOST:PORT with its web port"))
}

// Names of regions, as rules and operators use them. They are part of ARNs, so only few characters are allowed.

/// Checks the name of a region. The error is a sentence.
pub fn check_region_name(name: &str) -> Result<(), String> {
    let well_formed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=REGION_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(well_formed) {
        return Ok(());
    }
    Err(format!("`{name}` is not a region name: use 1 to {REGION_NAME_BYTES_MAX} of a-z, 0-9 and -"))
}

/// Returns the most similar region name for the name of a cluster, which may have any characters. The result may be
/// empty.
pub fn default_region_name(cluster_name: &str) -> String {
    let letters = cluster_name.chars().map(|letter| match letter.to_ascii_lowercase() {
        letter if letter.is_ascii_alphanumeric() => letter,
        _ => '-',
    });
    let name: String = letters.take(REGION_NAME_BYTES_MAX).collect();
    name.trim_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::introduction::{check_new_region, check_region_name, default_region_name, host_port_of};
    use onggi_cluster::peer::authority::Authority;
    use onggi_metadata::region::NewRegion;

    #[test]
    fn an_invalid_region_is_refused_with_the_reason() {
        let good = NewRegion {
            name: "eu".to_owned(),
            cluster: [1; 16],
            urls: vec!["https://eu.example:9001".to_owned()],
            authority: Authority::create([1; 16], 1_790_000_000_000).unwrap().certificate().clone(),
        };
        assert_eq!(check_new_region(&good), Ok(()));
        let urls = |urls: &[&str]| urls.iter().map(ToString::to_string).collect();
        for (bad, why) in [
            (NewRegion { name: "EU".to_owned(), ..good.clone() }, "is not a region name"),
            (NewRegion { urls: Vec::new(), ..good.clone() }, "1 to 64"),
            (NewRegion { urls: vec!["https://a:1".to_owned(); 65], ..good.clone() }, "1 to 64"),
            (NewRegion { urls: urls(&["https://a:1", "http://a:1"]), ..good.clone() }, "use https://"),
            (NewRegion { authority: Bytes::from_static(b"x"), ..good.clone() }, "authority"),
        ] {
            let problem = check_new_region(&bad).unwrap_err();
            assert!(problem.contains(why), "{problem}");
        }
    }

    #[test]
    fn an_address_is_a_host_and_a_port_and_nothing_else() {
        assert_eq!(host_port_of("https://a.example:9001/"), Ok("a.example:9001"));
        assert_eq!(host_port_of("https://[fd00::1]:9001"), Ok("[fd00::1]:9001"));
        for bad in ["a:1", "http://a:1", "https://a", "https://u@a:1", "https://a:1/x", "https://a:1?x", "https://"] {
            assert!(host_port_of(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn names() {
        for good in ["a", "eu-west-1", "0", &"x".repeat(63)] {
            assert!(check_region_name(good).is_ok(), "{good}");
        }
        for bad in ["", "Eu", "a b", "a.b", "a:b", "é", "a\n", &"x".repeat(64)] {
            assert!(check_region_name(bad).is_err(), "{bad}");
        }
        for (cluster, region) in [("Jar 7", "jar-7"), ("eu.west_1", "eu-west-1"), ("옹기", ""), ("_a_", "a")] {
            assert_eq!(default_region_name(cluster), region);
        }
    }
}
