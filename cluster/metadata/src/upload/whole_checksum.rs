//! Computes the checksum of an object from those of its parts (Amazon S3: "Checking object integrity"), and compares it
//! with the checksum that the client sent. A full-object CRC is combined from the parts' CRCs and sizes. A composite
//! checksum is the checksum of the parts' checksums.

mod crc_polynomial;

use crate::object::checksum::ChecksumHasher;
use crate::object::{Checksum, ChecksumAlgorithm, ChecksumType};
use crate::outcome::Refusal;
use crate::upload::complete::Completion;
use crate::upload::whole_checksum::crc_polynomial::CrcPolynomial;
use crate::upload::{PartRecord, UploadRecord};

/// Computes and verifies the object's checksum, if the upload was bound to an algorithm or the client asks for one.
/// Otherwise the object has one if all its parts have checksums of the same algorithm: full-object where that can be
/// computed (CRCs), else composite. Parts that were stored by older releases may have none.
pub(crate) fn compute_and_verify(
    upload: &UploadRecord,
    complete: &Completion<'_>,
    parts: &[PartRecord],
) -> Result<Option<Checksum>, Refusal> {
    let given = complete.checksum;
    let requested_kind = complete.checksum_type.or(given.map(|given| given.kind));
    let parts_algorithm = common_algorithm(parts);
    let (algorithm, kind) = match (upload.checksum, given.map(|given| given.algorithm).or(parts_algorithm)) {
        (Some(bound), _) => bound,
        (None, Some(algorithm)) => (algorithm, requested_kind.unwrap_or(default_type(algorithm))),
        (None, None) => return Ok(None),
    };
    let matches_request = given.is_none_or(|given| given.algorithm == algorithm)
        && requested_kind.is_none_or(|requested| requested == kind);
    if !matches_request || parts_algorithm != Some(algorithm) {
        return Err(Refusal::ChecksumAlgorithmMismatch);
    }
    let values = parts.iter().filter_map(|part| Some((part.checksum.as_ref()?.value.as_slice(), part.bytes)));
    let Some(value) = combine(algorithm, kind, values) else {
        return Err(Refusal::ChecksumAlgorithmMismatch);
    };
    if given.is_some_and(|given| given.value != value) {
        return Err(Refusal::ChecksumMismatch);
    }
    Ok(Some(Checksum { algorithm, kind, value }))
}

fn common_algorithm(parts: &[PartRecord]) -> Option<ChecksumAlgorithm> {
    let algorithm_of = |part: &PartRecord| part.checksum.as_ref().map(|checksum| checksum.algorithm);
    let first = algorithm_of(parts.first()?)?;
    parts.iter().all(|part| algorithm_of(part) == Some(first)).then_some(first)
}

fn default_type(algorithm: ChecksumAlgorithm) -> ChecksumType {
    let can_be_full = algorithm.has_type(ChecksumType::FullObject);
    if can_be_full { ChecksumType::FullObject } else { ChecksumType::Composite }
}

/// Combines the checksums of parts. Returns `None` if the algorithm does not have this type, or a part's checksum has
/// the wrong length.
fn combine<'p>(
    algorithm: ChecksumAlgorithm,
    kind: ChecksumType,
    parts: impl Iterator<Item = (&'p [u8], u64)>,
) -> Option<Vec<u8>> {
    if !algorithm.has_type(kind) {
        return None;
    }
    match kind {
        ChecksumType::FullObject => crc_of_whole(algorithm, parts),
        ChecksumType::Composite => {
            let mut hasher = ChecksumHasher::new(algorithm);
            parts.for_each(|(value, _)| hasher.update(value));
            Some(hasher.finish().value)
        }
    }
}

fn crc_of_whole<'p>(algorithm: ChecksumAlgorithm, parts: impl Iterator<Item = (&'p [u8], u64)>) -> Option<Vec<u8>> {
    let polynomial = CrcPolynomial::for_algorithm(algorithm)?;
    let unused = 8 - algorithm.value_bytes();
    // The CRC of no bytes.
    let mut whole = 0;
    // All parts but the last usually have one length.
    let mut length = 0;
    let mut zeros = polynomial.zeros(0);
    for (value, bytes) in parts {
        if bytes != length {
            (length, zeros) = (bytes, polynomial.zeros(bytes));
        }
        let mut padded = [0; 8];
        padded[unused..].copy_from_slice(Some(value).filter(|value| value.len() + unused == 8)?);
        whole = polynomial.combine(whole, u64::from_be_bytes(padded), zeros);
    }
    Some(whole.to_be_bytes()[unused..].to_vec())
}

#[cfg(test)]
mod tests {
    use crate::upload::whole_checksum::*;

    fn value(algorithm: ChecksumAlgorithm, data: &[u8]) -> Vec<u8> {
        let mut hasher = ChecksumHasher::new(algorithm);
        hasher.update(data);
        hasher.finish().value
    }

    fn combine_parts(algorithm: ChecksumAlgorithm, kind: ChecksumType, parts: &[&[u8]]) -> Option<Vec<u8>> {
        let values: Vec<Vec<u8>> = parts.iter().map(|part| value(algorithm, part)).collect();
        let listed = values.iter().zip(parts).map(|(value, part)| (value.as_slice(), part.len() as u64));
        combine(algorithm, kind, listed)
    }

    #[test]
    fn every_algorithm_has_the_types_that_s3_has() {
        let parts = [&b"one"[..], b"", b"and two", b"3"];
        for algorithm in ChecksumAlgorithm::ALL {
            let values: Vec<u8> = parts.iter().flat_map(|part| value(algorithm, part)).collect();
            let of_joined = value(algorithm, &parts.concat());
            let of_values = value(algorithm, &values);
            let expected = match algorithm {
                ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c => (Some(of_joined), Some(of_values)),
                ChecksumAlgorithm::Crc64Nvme => (Some(of_joined), None),
                _ => (None, Some(of_values)),
            };
            let full = combine_parts(algorithm, ChecksumType::FullObject, &parts);
            let composite = combine_parts(algorithm, ChecksumType::Composite, &parts);
            assert_eq!((full, composite), expected, "{algorithm:?}");
        }
    }

    #[test]
    fn a_value_of_another_length_is_refused() {
        for value in [&[1][..], &[1; 5], &[1; 9]] {
            let parts = [(value, 1)].into_iter();
            assert_eq!(combine(ChecksumAlgorithm::Crc32, ChecksumType::FullObject, parts), None);
        }
    }
}
