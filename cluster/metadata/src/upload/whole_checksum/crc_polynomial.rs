//! Computes the CRC of two consecutive pieces from their CRCs and the length of the second. It does arithmetic of
//! polynomials over GF(2) modulo a CRC's, in reflected bits (the highest bit is x⁰), as in zlib's `crc32_combine`.
//!
//! A completion of 10,000 parts combines as many CRCs inside `apply`. That costs some µs for each length that parts
//! have, and a tenth of a µs for each part. The matrices of a general library take 200 µs for each.

use crate::object::ChecksumAlgorithm;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CrcPolynomial {
    /// The catalogue's polynomial, reflected.
    reflected: u64,
    /// Bits of the CRC.
    width: u32,
}

impl CrcPolynomial {
    const CRC32: Self = Self { reflected: 0xedb8_8320, width: 32 };
    const CRC32C: Self = Self { reflected: 0x82f6_3b78, width: 32 };
    const CRC64_NVME: Self = Self { reflected: 0x9a6c_9329_ac4b_c9b5, width: 64 };

    /// Returns the polynomial of an algorithm, or `None` if it is not a CRC.
    pub fn for_algorithm(algorithm: ChecksumAlgorithm) -> Option<Self> {
        match algorithm {
            ChecksumAlgorithm::Crc32 => Some(Self::CRC32),
            ChecksumAlgorithm::Crc32c => Some(Self::CRC32C),
            ChecksumAlgorithm::Crc64Nvme => Some(Self::CRC64_NVME),
            _ => None,
        }
    }

    /// Returns the factor that appends this many zero bytes to the input of a CRC.
    pub fn zeros(self, bytes: u64) -> u64 {
        self.power_of_x(u128::from(bytes) * 8)
    }

    /// Returns the CRC of a piece with CRC `first`, followed by one with CRC `second`, whose length went into `zeros`.
    /// The initial value and the final inversion of these CRCs are equal, so they cancel.
    pub fn combine(self, first: u64, second: u64, zeros: u64) -> u64 {
        self.multiply(zeros, first) ^ second
    }

    fn one(self) -> u64 {
        1 << (self.width - 1)
    }

    /// Returns x to the power of `exponent`, by squaring.
    fn power_of_x(self, exponent: u128) -> u64 {
        let mut power = self.one();
        let mut square = self.one() >> 1;
        let mut left = exponent;
        while left > 0 {
            if left & 1 == 1 {
                power = self.multiply(power, square);
            }
            square = self.multiply(square, square);
            left >>= 1;
        }
        power
    }

    fn multiply(self, a: u64, b: u64) -> u64 {
        let mut product = 0;
        let mut shifted = b;
        for bit in (0..self.width).rev() {
            if a >> bit & 1 == 1 {
                product ^= shifted;
            }
            let overflows = shifted & 1 == 1;
            shifted >>= 1;
            if overflows {
                shifted ^= self.reflected;
            }
        }
        product
    }
}

#[cfg(test)]
mod tests {
    use crc_fast::CrcAlgorithm;
    use proptest::prelude::{any, proptest};

    use crate::upload::whole_checksum::crc_polynomial::*;

    proptest! {
        #[test]
        fn combines_as_if_the_pieces_were_one(first in any::<Vec<u8>>(), second in any::<Vec<u8>>()) {
            let whole = [first.as_slice(), second.as_slice()].concat();
            for (polynomial, algorithm) in [
                (CrcPolynomial::CRC32, CrcAlgorithm::Crc32IsoHdlc),
                (CrcPolynomial::CRC32C, CrcAlgorithm::Crc32Iscsi),
                (CrcPolynomial::CRC64_NVME, CrcAlgorithm::Crc64Nvme),
            ] {
                let crc = |data: &[u8]| crc_fast::checksum(algorithm, data);
                let combined = polynomial.combine(crc(&first), crc(&second), polynomial.zeros(second.len() as u64));
                assert_eq!(combined, crc(&whole));
            }
        }

        #[test]
        fn large_pieces_combine_as_in_the_library(first: u32, second: u32, bytes in 0_u64..5 << 40) {
            let first = u64::from(first);
            let second = u64::from(second);
            let polynomial = CrcPolynomial::CRC32C;
            let ours = polynomial.combine(first, second, polynomial.zeros(bytes));
            assert_eq!(ours, crc_fast::checksum_combine(CrcAlgorithm::Crc32Iscsi, first, second, bytes));
        }
    }
}
