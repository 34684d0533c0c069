package wal

import (
	"bytes"
	"context"
	"math"
)

// scanner reads the records of a damaged log. It ends each segment where [Log.open] would. Where that would fail, it corrects a
// flipped bit, or reports a hole and goes on with the next valid header.
type scanner struct {
	take func(index, at uint64, record []byte) error
	hole func() error

	// next is the index that follows the last record taken; 0 before the first. last is that record's segment.
	next uint64
	last *damagedSegment
	// isInHole says that a hole was reported, and no record since.
	isInHole bool
}

// bound is where the acknowledged records of a segment end. A failed append may have left others behind them.
type bound struct {
	// offset is -1 if no header says it.
	offset int64
	// index is the first one of the next segment, or the highest number if that is not known.
	index uint64
}

func (c *scanner) run(ctx context.Context, segments []*damagedSegment) error {
	var b []byte
	for i, s := range segments {
		if err := ctx.Err(); err != nil {
			return err
		}

		end, err := findBound(s, segments[i+1:])
		if err != nil {
			return err
		}
		size := s.size
		if end.offset >= 0 {
			size = end.offset
		}
		if b, err = s.read(b, size); err != nil {
			return err
		}
		if err := c.scanSegment(s, b, end); err != nil {
			return err
		}
	}
	return nil
}

// findBound returns the end of a segment, given the later ones. The next header is about this segment only if no file is missing
// between them. The numbers cannot show that if they have a gap, which a segment that was begun in vain leaves too.
func findBound(s *damagedSegment, later []*damagedSegment) (bound, error) {
	end := bound{offset: -1, index: math.MaxUint64}
	if len(later) == 0 {
		return end, nil
	}

	next := later[0]
	if next.hasHeader && next.number == s.number+1 {
		end.offset = int64(next.before)
		return end, nil
	}

	b, err := next.read(nil, next.size)
	if err != nil {
		return end, err
	}
	at := int64(segmentHeader)
	r, ok := next.parseOrCorrect(b, at)
	if !ok {
		r, ok = next.parse(b, next.findHeader(b, at))
	}
	if ok {
		end.index = r.index
	}
	return end, nil
}

// scanSegment passes on the records in the bytes of a segment.
func (c *scanner) scanSegment(s *damagedSegment, b []byte, end bound) (err error) {
	if !s.hasHeader {
		if err := c.reportHole(); err != nil {
			return err
		}
	}

	written := b[:writtenEnd(b)]
	isTail := func(at int64) bool { return end.offset < 0 && s.isTail(written, at) }
	for at := int64(segmentHeader); at < int64(len(b)) && c.next < end.index && !isTail(at); {
		r, ok := s.parse(b, at)
		switch {
		case !ok && s.correctRecordHeader(b, at, end.offset < 0):
			// The corrected header may begin a torn tail.
		case !ok || at+r.length() > int64(len(b)):
			err = c.reportHole()
			at = s.findHeader(written, at+alignment)
		case r.index >= end.index:
			at = math.MaxInt64
		default:
			err = c.pass(s, b[at:at+r.length()], at, r)
			at += r.length()
		}
		if err != nil {
			return err
		}
	}

	if s.isTruncated() || s.size < end.offset {
		return c.reportHole()
	}
	return nil
}

// pass verifies the record at an offset, and gives it to take. It unmasks the payload in place.
func (c *scanner) pass(s *damagedSegment, b []byte, at int64, r record) error {
	payload, isVerified := s.verify(b, at, r)
	if !isVerified {
		return c.reportHole()
	}
	if c.next != 0 && r.index != c.next {
		if err := c.reportHole(); err != nil {
			return err
		}
	}

	c.next = r.index + 1
	c.last = s
	c.isInHole = false
	return c.take(r.index, uint64(s.base+at+recordHeader)/alignment, payload)
}

func (c *scanner) reportHole() error {
	if c.isInHole {
		return nil
	}
	c.isInHole = true
	return c.hole()
}

// writtenEnd is [segment.findEnd] for a segment in memory.
func writtenEnd(b []byte) int { return min(len(b), len(bytes.TrimRight(b, "\x00"))+recordHeader) }

// isTail reports whether the bytes from an offset on are unused space, or the rest of an append that a crash has cut off.
func (s *damagedSegment) isTail(written []byte, at int64) bool {
	rest := written[min(at, int64(len(written))):]
	r, ok := s.parse(written, at)
	return allZero(rest) || (len(s.unreadable) == 0 && s.at(at).torn(rest, r, ok))
}

// parse reads the header of the record at an offset of the segment's bytes.
func (s *damagedSegment) parse(b []byte, at int64) (r record, ok bool) {
	return parseRecord(b[min(at, int64(len(b))):], position{s.number, at})
}

// parseOrCorrect is parse for a header that may have a flipped bit.
func (s *damagedSegment) parseOrCorrect(b []byte, at int64) (r record, ok bool) {
	if _, ok := s.parse(b, at); !ok {
		s.correctRecordHeader(b, at, false)
	}
	return s.parse(b, at)
}

// correctRecordHeader corrects one bit at an offset if that makes a valid header, or unused space where the records may end.
func (s *damagedSegment) correctRecordHeader(b []byte, at int64, mayEnd bool) (isCorrected bool) {
	size := int64(len(b))
	header := b[min(at, size):min(at+recordHeader, size)]
	return s.correctHeader(header, at, func(h []byte) bool {
		_, ok := parseRecord(h, position{s.number, at})
		return ok || (mayEnd && allZero(h))
	})
}

// findHeader returns the offset of the first valid header from an offset on, or the highest number if there is none.
// No payload can imitate a header, whose checksum covers its position.
func (s *damagedSegment) findHeader(b []byte, from int64) int64 {
	for at := from; at+recordHeader <= int64(len(b)); at += alignment {
		if _, ok := s.parse(b, at); ok {
			return at
		}
	}
	return math.MaxInt64
}

// verify unmasks the payload of the record at an offset in place, and corrects one flipped bit.
func (s *damagedSegment) verify(b []byte, at int64, r record) (payload []byte, isVerified bool) {
	from := at + recordHeader
	payload = b[recordHeader : recordHeader+int64(r.size)]
	if !s.isReadable(from, from+int64(r.size)) {
		return nil, false
	}

	// Without a hash, nothing would expose a zeroed sector that has the CRC of one flipped bit.
	mayCorrect := r.term != 0 || !unwritten(b[recordHeader:], from)
	flip(payload)
	if checksum(payload) == r.sum {
		return payload, true
	}
	if !mayCorrect {
		return nil, false
	}

	f, isFound := findPayloadFlip(payload, r)
	if isFound {
		s.correct(payload, from, f)
	}
	return payload, isFound
}
