package wal

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

var errNotCached = errors.New("the bytes are not in the system's cache")

// ReadPart fills b from an offset of a record. It checks nothing, so its caller needs a checksum of that part. It delays no append.
func (r *Records) ReadPart(at uint64, offset int, b []byte) error {
	return r.log.readPart(at, offset, b, func(s *segment, b []byte, at int64) error {
		_, err := s.ReadAt(b, at)
		return err
	})
}

// ReadCachedPart is [Records.ReadPart] for bytes that the system has in memory. It never waits for the disk.
func (r *Records) ReadCachedPart(at uint64, offset int, b []byte) (isRead bool) {
	err := r.log.readPart(at, offset, b, func(s *segment, b []byte, at int64) error {
		if !readCached(s.File, b, at) {
			return errNotCached
		}
		return nil
	})
	return err == nil
}

// cachedReader is a [File] that can read without waiting for the disk.
type cachedReader interface {
	readCached(b []byte, at int64) (isRead bool)
}

var _ cachedReader = (*boundedFile)(nil)

// readCached reports false for a file or a system that cannot read without waiting.
func readCached(f File, b []byte, at int64) bool {
	cached, is := f.(cachedReader)
	return is && cached.readCached(b, at)
}

func (l *Log) readPart(entry uint64, offset int, b []byte, read func(*segment, []byte, int64) error) error {
	p, err := l.find(entry)
	if err != nil {
		return err
	}

	if p.first == entry {
		err = read(p.s, b, p.at+recordHeader+int64(offset))
		flip(b)
		return err
	}

	whole := make([]byte, p.end-p.at)
	if err := read(p.s, whole, p.at); err != nil {
		return err
	}
	_, payload, err := p.take(whole, entry)
	if err != nil {
		return err
	}
	if offset+len(b) > len(payload) {
		return fmt.Errorf("entry %d has only %d bytes", entry, len(payload))
	}
	copy(b, payload[offset:])
	return nil
}

func (l *Log) find(entry uint64) (span, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.findLocked(entry)
}

func (l *Log) findLocked(entry uint64) (span, error) {
	switch {
	case l.closed:
		return span{}, errClosed
	case !l.index.has(entry):
		return span{}, raft.ErrLogNotFound
	}
	return l.index.find(entry), nil
}

// take returns the record of an entry and its unmasked payload, given the bytes of the span.
func (p span) take(b []byte, entry uint64) (record, []byte, error) {
	for at, next := p.at, p.first; ; next++ {
		r, ok := parseRecord(b, position{p.s.number, at})
		if !ok || r.index != next || r.length() > int64(len(b)) {
			return r, nil, &DamagedError{p.s.name, at, fmt.Sprintf("entry %d no longer has a valid header", next)}
		}
		if next == entry {
			payload := b[recordHeader : recordHeader+int64(r.size)]
			flip(payload)
			return r, payload, nil
		}
		at, b = at+r.length(), b[r.length():]
	}
}
