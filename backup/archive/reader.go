package archive

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"filippo.io/age"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// maxHeader bounds what is read of a file before it has proved to be a backup.
const maxHeader = 64 << 10

// errAborted ends a section whose source has failed.
var errAborted = errors.New("the section is incomplete")

// Reader reads a backup, section by section. What it returns is authentic, but the file may still turn out to be cut off.
type Reader struct {
	source *source
	plain  *bufio.Reader
	buffer []byte
	rest   []byte // of the last data record
	end    error  // why the present section has ended; nil within one
	// sections counts those that have begun, by name.
	sections map[string]int
}

// source keeps the errors of the medium apart from those of the content.
type source struct {
	io.Reader
	err error
}

// Read implements [io.Reader].
func (s *source) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// NewReader opens a backup with the text of its recovery key.
func NewReader(file io.Reader, recoveryKey string) (*Reader, error) {
	key, err := peer.ParseRecoveryKey(recoveryKey)
	if err != nil {
		return nil, err
	}

	limited := &io.LimitedReader{R: file, N: maxHeader}
	r := &Reader{source: &source{Reader: limited}, end: io.EOF, sections: map[string]int{}}
	plain, err := age.Decrypt(r.source, identity{key})
	if known, is := errors.AsType[*fsm.Error](err); is {
		return nil, known
	}
	if err != nil {
		return nil, r.blame(errNotABackup())
	}

	limited.N = 1<<63 - 1
	r.plain = bufio.NewReader(plain)
	return r, r.readVersion()
}

// blame prefers an error of the medium, or of whoever copies the file while it is read.
func (r *Reader) blame(content error) error {
	if r.source.err != nil {
		return r.source.err
	}
	return content
}

func (r *Reader) unreadable() error {
	return r.blame(errDamaged("a part of it is missing, or does not decrypt"))
}

func (r *Reader) readVersion() error {
	start := make([]byte, len(magic)+2)
	if _, err := io.ReadFull(r.plain, start); err != nil {
		return r.unreadable()
	}
	if string(start[:len(magic)]) != magic {
		return errNotABackup()
	}

	if v := binary.BigEndian.Uint16(start[len(magic):]); v > Version {
		return fsm.Errorf(fsm.Invalid, "backup", "", "has format %d; this version reads up to %d", v, Version).WithHint("use a newer paceline")
	}
	return nil
}

// record returns the next record. Its payload is valid until the next call.
func (r *Reader) record() (kind byte, payload []byte, err error) {
	kind, err = r.plain.ReadByte()
	if err != nil {
		return 0, nil, r.unreadable()
	}
	size, err := binary.ReadUvarint(r.plain)
	if err != nil || size > maxRecord {
		return 0, nil, r.unreadable()
	}

	r.buffer = slices.Grow(r.buffer[:0], int(size))[:size]
	if _, err := io.ReadFull(r.plain, r.buffer); err != nil {
		return 0, nil, r.unreadable()
	}
	return kind, r.buffer, nil
}

// Next skips the rest of the present section, and returns the name of the next.
func (r *Reader) Next() (string, error) {
	r.rest = nil
	for r.end == nil {
		_, _ = r.data() // its error is r.end
	}
	if !errors.Is(r.end, io.EOF) && !errors.Is(r.end, errAborted) {
		return "", r.end
	}

	kind, name, err := r.record()
	if err != nil {
		return "", err
	}
	if kind != recordBegin {
		return "", errDamaged("a section has no beginning")
	}

	r.end = nil
	r.sections[string(name)]++
	return string(name), nil
}

// SkipTo skips to the section with a name.
func (r *Reader) SkipTo(name string) error {
	for {
		next, err := r.Next()
		if err != nil || next == name {
			return err
		}
	}
}

// data returns the next data record of the section, or [io.EOF].
func (r *Reader) data() ([]byte, error) {
	if r.end != nil {
		return nil, r.end
	}

	kind, payload, err := r.record()
	switch {
	case err != nil:
		r.end = err
	case kind == recordData:
		return payload, nil
	case kind == recordEnd:
		r.end = io.EOF
	case kind == recordAbort:
		r.end = errAborted
	default:
		r.end = errDamaged("a section has no end")
	}
	return nil, r.end
}

// Read reads the bytes of the present section.
func (r *Reader) Read(b []byte) (n int, err error) {
	for len(r.rest) == 0 {
		r.rest, err = r.data()
		if err != nil {
			return 0, err
		}
	}

	n = copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// ReadPage returns the next page of a keyspace's section, or [io.EOF].
func (r *Reader) ReadPage() (*Page, error) {
	payload, err := r.data()
	if err != nil {
		return nil, err
	}
	return decodePage(payload)
}
