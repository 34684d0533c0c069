package volumecopy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// A stream is one frame of zstd. Its content is streamMagic, and then records:
//
//	header | (tree | file | data | hole | name)* | end
//
// Data belongs to numbered files. Only the final list, which is in preorder, gives them names.
// Backups store streams, so every released format must stay readable.
const streamMagic = "PLFILES\x01"

// The kinds of records. Each is a kind, an index, an offset and a length, the last three as uvarints.
const (
	// recordHeader has a [streamHeader] as JSON.
	recordHeader = 'H'
	// recordTree selects the tree with an index for the records that follow.
	recordTree = 'T'
	// recordFile selects the file with an index, and sets its size to length. The next unused index makes a file.
	recordFile = 'F'
	// recordData has bytes at an offset of the selected file, and recordHole makes a range of it a hole.
	recordData = 'D'
	recordHole = 'O'
	// recordName has an [entry] as JSON. The Inode of a regular file is its index.
	recordName = 'N'
	recordEnd  = 'E'
)

const (
	// maxPayload has capacity for an entry with the most extended attributes.
	maxPayload = 512 << 10
	// maxWindow bounds the memory of the decompressor.
	maxWindow = 8 << 20
	// blocksAhead is how many blocks other goroutines decompress while files are written.
	blocksAhead = 3
)

type record struct {
	kind                  byte
	index, offset, length int64
	// payload has length bytes, for the kinds that have one.
	payload []byte
	// entry is the decoded payload of a name.
	entry *entry
}

type streamHeader struct {
	Trees []treeHeader `json:"trees"`
}

type treeHeader struct {
	Name          string `json:"name"`
	InstanceOwner *Owner `json:"instanceOwner,omitempty"`
}

func (r *record) hasPayload() bool {
	return r.kind == recordHeader || r.kind == recordData || r.kind == recordName
}

// appendHead appends all but the payload.
func (r *record) appendHead(b []byte) []byte {
	b = append(b, r.kind)
	for _, n := range []int64{r.index, r.offset, r.length} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// Check reads a whole stream, and checks all that [Extract] relies on. It returns an error of r unchanged.
// It reads r from another goroutine.
func Check(r io.Reader) (Contents, error) {
	return readStream(r, func(*checker, *record) error { return nil })
}

// readStream calls apply for each record that the checker has accepted. The end record comes only if r ends there.
func readStream(r io.Reader, apply func(*checker, *record) error) (Contents, error) {
	source := &source{Reader: r}
	plain, err := zstd.NewReader(source,
		zstd.WithDecoderConcurrency(blocksAhead), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderLowmem(false))
	if err != nil {
		return Contents{}, err
	}

	contents, err := readRecords(bufio.NewReader(plain), apply)
	plain.Close() // waits until nothing reads from r
	if source.err != nil {
		return Contents{}, source.err
	}
	return contents, err
}

// source keeps the errors of the medium apart from those of the content.
type source struct {
	io.Reader
	err error
}

// Read implements [io.Reader].
func (s *source) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is a broken connection
		s.err = err
	}
	return n, err
}

func readRecords(plain *bufio.Reader, apply func(*checker, *record) error) (Contents, error) {
	magic := make([]byte, len(streamMagic))
	if _, err := io.ReadFull(plain, magic); err != nil {
		return Contents{}, errUnreadable(err)
	}
	const versionAt = len(streamMagic) - 1
	if string(magic[:versionAt]) != streamMagic[:versionAt] {
		return Contents{}, errDamaged("its beginning is wrong")
	}
	if magic[versionAt] != streamMagic[versionAt] {
		return Contents{}, ErrLaterFormat
	}

	var c checker
	var r record
	for r.kind != recordEnd {
		if err := r.read(plain); err != nil {
			return Contents{}, err
		}
		if err := c.accept(&r); err != nil {
			return Contents{}, err
		}
		if err := apply(&c, &r); err != nil {
			return Contents{}, err
		}
	}
	return c.contents, nil
}

// read replaces a record with the next one.
func (r *record) read(plain *bufio.Reader) (err error) {
	*r = record{payload: r.payload[:0]}
	r.kind, err = plain.ReadByte()
	if err != nil {
		return errUnreadable(err)
	}

	for _, field := range []*int64{&r.index, &r.offset, &r.length} {
		n, err := binary.ReadUvarint(plain)
		if err != nil {
			return errUnreadable(err)
		}
		if n > maxFileSize {
			return errDamaged("a number is out of range")
		}
		*field = int64(n)
	}

	switch {
	case r.kind == recordEnd:
		return readEnd(plain)
	case !r.hasPayload():
		return nil
	case r.length > maxPayload:
		return errDamaged("a record has %d bytes", r.length)
	}

	r.payload = slices.Grow(r.payload, int(r.length))[:r.length]
	if _, err := io.ReadFull(plain, r.payload); err != nil {
		return errUnreadable(err)
	}
	return nil
}

// readEnd makes zstd compare its checksum.
func readEnd(plain *bufio.Reader) error {
	_, err := plain.ReadByte()
	switch {
	case err == nil:
		return errDamaged("it goes on after its end")
	case errors.Is(err, io.EOF):
		return nil
	}
	return errUnreadable(err)
}

func errUnreadable(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errDamaged("it is cut off")
	}
	return errDamaged("%v", err)
}
