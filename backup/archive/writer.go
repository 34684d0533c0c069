package archive

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"
)

// Writer writes a backup. After an error of its destination, every call returns that error.
type Writer struct {
	plain io.WriteCloser
	file  *meter
	page  []byte
	err   error
}

// NewWriter begins a backup that is encrypted to the public half of a recovery key.
func NewWriter(w io.Writer, recoveryKey []byte) (*Writer, error) {
	file := newMeter()
	plain, err := age.Encrypt(io.MultiWriter(w, file), recipient(recoveryKey))
	if err != nil {
		return nil, err
	}

	_, err = plain.Write(binary.BigEndian.AppendUint16([]byte(magic), Version))
	return &Writer{plain: plain, file: file}, err
}

func (w *Writer) record(kind byte, payload []byte) error {
	if w.err == nil && len(payload) > maxRecord {
		w.err = fmt.Errorf("a record of the backup has %d bytes; at most %d are allowed", len(payload), maxRecord)
	}
	if w.err == nil {
		_, w.err = w.plain.Write(binary.AppendUvarint([]byte{kind}, uint64(len(payload))))
	}
	if w.err == nil {
		_, w.err = w.plain.Write(payload)
	}
	return w.err
}

// Section writes a section, whose data fill writes to w. If that fails, the section is marked as aborted, and the
// backup may go on unless [Writer.Err] is set.
func (w *Writer) Section(name string, fill func() error) error {
	if err := w.record(recordBegin, []byte(name)); err != nil {
		return err
	}

	if err := fill(); err != nil {
		_ = w.record(recordAbort, nil) // Err reports it
		return err
	}
	return w.record(recordEnd, nil)
}

// Err returns the first error of the destination.
func (w *Writer) Err() error { return w.err }

// Write adds bytes to the present section.
func (w *Writer) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, chunk) {
		if err := w.record(recordData, part); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// WritePage adds a page to the section of a keyspace.
func (w *Writer) WritePage(p *Page) error {
	w.page = p.appendTo(w.page[:0])
	return w.record(recordData, w.page)
}

// Finish writes the trailer and ends the file. It then sets the file's size and hash in t.
func (w *Writer) Finish(t *Trailer) error {
	if err := w.Section(trailer, func() error { return json.NewEncoder(w).Encode(t) }); err != nil {
		return err
	}
	if err := w.plain.Close(); err != nil {
		return err
	}

	t.Summary.Bytes = w.file.bytes
	t.Summary.SHA256 = w.file.sha256()
	return nil
}
