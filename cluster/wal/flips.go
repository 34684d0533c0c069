package wal

import (
	"hash/crc32"

	"github.com/zeebo/xxh3"
)

// maxUnhashed is the largest payload that is corrected by its CRC alone, because an earlier release wrote it without a hash.
// At this size, random damage has the CRC of one flipped bit once in 16,384 times.
const maxUnhashed = 32 << 10

// bitFlip is one wrong bit: the offset of its byte, and its value in that byte.
type bitFlip struct {
	at  int64
	bit byte
}

// toggle inverts the bit in b, which begins at an offset, if b has it.
func (f bitFlip) toggle(b []byte, offset int64) {
	if i := f.at - offset; i >= 0 && i < int64(len(b)) {
		b[i] ^= f.bit
	}
}

// makesValid reports whether b is valid with the bit inverted. It leaves b as it was.
func (f bitFlip) makesValid(b []byte, isValid func([]byte) bool) bool {
	f.toggle(b, 0)
	defer f.toggle(b, 0)
	return isValid(b)
}

// findPayloadFlip returns the one bit by which an unmasked payload differs from what was written.
func findPayloadFlip(payload []byte, r record) (f bitFlip, isFound bool) {
	if r.term == 0 && len(payload) > maxUnhashed {
		return f, false
	}

	f, isFound = locate(checksum(payload)^r.sum, len(payload))
	hasHash := func(b []byte) bool { return r.term == 0 || xxh3.Hash(b) == r.term }
	return f, isFound && f.makesValid(payload, hasHash)
}

// locate returns the bit that changes the CRC of size bytes by a difference. A CRC is linear, so the difference depends only on
// the bit's distance from the end, and each bit of distance is one more step of the CRC's shift register.
func locate(difference uint32, size int) (f bitFlip, isFound bool) {
	register := uint32(1)
	for distance := range 8 * size {
		register = register>>1 ^ crc32.Castagnoli*(register&1)
		if register == difference {
			return bitFlip{at: int64(size - 1 - distance/8), bit: 0x80 >> (distance % 8)}, true
		}
	}
	return f, false
}

// findHeaderFlip returns the one bit that keeps a header from being valid.
func findHeaderFlip(header []byte, isValid func([]byte) bool) (f bitFlip, isFound bool) {
	for n := range 8 * len(header) {
		f = bitFlip{at: int64(n / 8), bit: 1 << (n % 8)}
		if f.makesValid(header, isValid) {
			return f, true
		}
	}
	return f, false
}
