// Package textfiletest saves a sample in the forms in which people save files, and measures
// what a reader spends on it.
package textfiletest

import (
	"encoding/binary"
	"io"
	"runtime"
	"strings"
	"unicode/utf16"
)

// Form is one way to save a text.
type Form struct {
	Name string
	Data []byte
}

// Forms saves a text with LF line ends in every encoding that package textfile reads, with LF and
// with CRLF. The first form is the text itself.
func Forms(text string) []Form {
	var forms []Form
	for _, end := range []struct{ name, text string }{{"LF", text}, {"CRLF", strings.ReplaceAll(text, "\n", "\r\n")}} {
		add := func(encoding string, data []byte) { forms = append(forms, Form{encoding + ", " + end.name, data}) }

		add("UTF-8", []byte(end.text))
		add("UTF-8 with BOM", []byte("\ufeff"+end.text))
		add("UTF-16LE with BOM", UTF16("\ufeff"+end.text, binary.LittleEndian))
		add("UTF-16BE with BOM", UTF16("\ufeff"+end.text, binary.BigEndian))
	}
	return forms
}

// UTF16 encodes a text, and adds no byte order mark.
func UTF16(text string, order binary.AppendByteOrder) []byte {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return data
}

// Latin1 saves a text as old Windows programs do, with a question mark for what Latin-1 lacks.
// It returns the first line that is no longer UTF-8, or 0.
func Latin1(text string) (data []byte, badLine int) {
	line := 1
	for _, c := range text {
		switch {
		case c == '\n':
			line++
		case c > 0xff:
			c = '?'
		case c >= 0x80 && badLine == 0:
			badLine = line
		}
		data = append(data, byte(c))
	}
	return data, badLine
}

// Endless is a file that repeats Body after Head. It fails after 1 GiB, so that a reader without
// a limit fails its test and not the machine.
type Endless struct {
	Head, Body string
	// Count is the number of bytes that were read.
	Count int
}

// Read implements io.Reader.
func (e *Endless) Read(p []byte) (int, error) {
	if e.Count > 1<<30 {
		return 0, io.ErrNoProgress
	}

	for n := 0; n < len(p); {
		var copied int
		if e.Count < len(e.Head) {
			copied = copy(p[n:], e.Head[e.Count:])
		} else {
			copied = copy(p[n:], e.Body[(e.Count-len(e.Head))%len(e.Body):])
		}
		n += copied
		e.Count += copied
	}
	return len(p), nil
}

// Allocated returns the bytes that the process allocates while f runs. It is of no use in
// parallel tests.
func Allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}
