//! Variable-length integers: seven bits in each byte, the lowest first; the highest bit says whether another
//! byte follows.

use bytes::{Buf, BufMut};

/// Why bytes do not begin with a varint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VarintError {
    /// The bytes end in the middle of it.
    CutShort,
    /// It is longer than allowed.
    TooLong,
}

/// Reads a varint of at most `bytes_max` bytes, which is never more than ten.
#[inline]
pub fn take(bytes: &mut impl Buf, bytes_max: u32) -> Result<u64, VarintError> {
    let mut value = 0;
    for index in 0..bytes_max {
        let byte = bytes.try_get_u8().map_err(|_| VarintError::CutShort)?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(VarintError::TooLong)
}

/// Appends a varint.
#[inline]
pub fn put(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_with_minimal_length() {
        for (value, length) in
            [(0, 1), (0x7f, 1), (0x80, 2), (0x3fff, 2), (1 << 32, 5), (u64::MAX, 10)]
        {
            let mut out = Vec::new();
            put(&mut out, value);
            assert_eq!((out.len(), take(&mut &out[..], 10)), (length, Ok(value)));
            assert_eq!(take(&mut &out[..length - 1], 10), Err(VarintError::CutShort));
            assert_eq!(take(&mut &out[..], length as u32 - 1), Err(VarintError::TooLong));
        }
    }
}
