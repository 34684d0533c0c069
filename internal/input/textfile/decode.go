package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The byte order marks.
const (
	markUTF8    = "\xef\xbb\xbf"
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
)

var errInvalidUTF16 = errors.New("invalid UTF-16")

// decode returns the text of a file as UTF-8, without its byte order mark. Reading fails with
// errInvalidUTF16, or, unless keepInvalid is set, with [encoding.ErrInvalidUTF8].
func decode(file *bufio.Reader, keepInvalid bool) io.Reader {
	decoder := encoding.UTF8Validator
	if keepInvalid {
		decoder = transform.Nop
	}

	switch {
	case skipMark(file, markUTF8):
	case skipMark(file, markUTF16LE):
		decoder = strictUTF16{unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()}
	case skipMark(file, markUTF16BE):
		decoder = strictUTF16{unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()}
	}
	return transform.NewReader(file, decoder)
}

// skipMark drops a mark if the file begins with it, and reports whether it did.
func skipMark(file *bufio.Reader, mark string) bool {
	head, _ := file.Peek(len(mark)) // an error comes again with the next read
	if string(head) != mark {
		return false
	}

	_, _ = file.Discard(len(mark))
	return true
}

// strictUTF16 fails where its decoder writes a U+FFFD that the file does not contain.
type strictUTF16 struct{ transform.Transformer }

func (d strictUTF16) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	if !bytes.Contains(dst[:nDst], []byte("\ufffd")) {
		return nDst, nSrc, err
	}

	offset := 0 // of c in src
	for k, c := range string(dst[:nDst]) {
		// Neither byte order of U+FFFD is a surrogate in the other, so the order does not matter.
		unit := string(src[offset:min(offset+2, len(src))])
		if c == utf8.RuneError && unit != "\xff\xfd" && unit != "\xfd\xff" {
			return k, offset, errInvalidUTF16
		}
		offset += 2 * utf16.RuneLen(c)
	}
	return nDst, nSrc, err
}
