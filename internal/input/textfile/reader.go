package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/text/format"
)

const bufferSize = 32 << 10

// Reader streams the text of a file. It returns all text before a mistake, and then the mistake.
type Reader struct {
	// KeepInvalid lets NUL and invalid UTF-8 pass unchanged. Set it before the first read.
	KeepInvalid bool
	// SplitAtCR makes a lone CR a line end, as on classic Mac OS. Set it before the first read.
	SplitAtCR bool
	// KeepCRLF leaves line ends as they are, for text that is served again. Set it before the first read.
	KeepCRLF bool

	name    string
	maxLine int
	source  *bufio.Reader

	isStarted bool
	order     binary.ByteOrder // of UTF-16; nil for UTF-8
	decoded   bytes.Buffer     // text that the caller has not read yet
	err       error            // what follows the decoded text

	decodedLines int // the line ends that were decoded
	lineLength   int // the bytes that were decoded since the last of them

	line     int  // the line of the last byte that the caller has read
	isInLine bool // that byte was no line end
	current  []byte
}

// NewReader reads at most limit bytes of r, in lines of at most maxLine bytes of UTF-8 without
// their ends. A limit of 0 is none. Errors call the file by its name.
func NewReader(r io.Reader, name string, limit int64, maxLine int) *Reader {
	source := &limitedSource{from: r, name: name, limit: limit}
	return &Reader{name: name, maxLine: maxLine, source: bufio.NewReaderSize(source, bufferSize)}
}

// Line returns the number of the line that was read last, from 1.
func (r *Reader) Line() int { return r.line }

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	if !r.fill() {
		return 0, r.err
	}
	return copy(p, r.take(len(p))), nil
}

// ReadAll returns the rest of the text.
func (r *Reader) ReadAll() ([]byte, error) {
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	return text, nil
}

// ReadLine returns the next line without its end, or io.EOF. The next call overwrites the line.
func (r *Reader) ReadLine() ([]byte, error) {
	r.current = r.current[:0]
	for r.fill() {
		end := bytes.IndexByte(r.decoded.Bytes(), '\n')
		if end >= 0 {
			r.current = append(r.current, r.take(end + 1)[:end]...)
			return r.current, nil
		}
		r.current = append(r.current, r.take(r.decoded.Len())...)
	}

	if errors.Is(r.err, io.EOF) && len(r.current) > 0 {
		return r.current, nil
	}
	return nil, r.err
}

// take hands up to n decoded bytes to the caller, and counts their lines.
func (r *Reader) take(n int) []byte {
	text := r.decoded.Next(n)
	if len(text) == 0 {
		return text
	}

	if !r.isInLine {
		r.line++
	}
	last := len(text) - 1
	r.line += bytes.Count(text[:last], []byte{'\n'})
	r.isInLine = text[last] != '\n'
	return text
}

// fill decodes what the source has ready, and reports whether there is text to read.
func (r *Reader) fill() bool {
	if r.decoded.Len() > 0 {
		return true
	}
	if !r.isStarted {
		r.isStarted = true
		r.err = r.detectEncoding()
	}

	for r.err == nil && r.decoded.Len() < bufferSize {
		r.err = r.decodeNext()
		if r.source.Buffered() == 0 {
			break
		}
	}
	return r.decoded.Len() > 0
}

func (r *Reader) detectEncoding() error {
	head, _ := r.source.Peek(4) // an error comes again with the next read
	isASCII := func(b byte) bool { return b > 0 && b < utf8.RuneSelf }

	switch {
	case string(head) == "\xff\xfe\x00\x00", string(head) == "\x00\x00\xfe\xff":
		return r.mistake("the text is UTF-32", saveAsUTF8)
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		r.skip(3)
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		r.order = binary.LittleEndian
		r.skip(2)
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		r.order = binary.BigEndian
		r.skip(2)
	case len(head) < 4:
	case isASCII(head[0]) && head[1] == 0 && isASCII(head[2]) && head[3] == 0:
		r.order = binary.LittleEndian
	case head[0] == 0 && isASCII(head[1]) && head[2] == 0 && isASCII(head[3]):
		r.order = binary.BigEndian
	}
	return nil
}

// skip drops bytes that were peeked at, which cannot fail.
func (r *Reader) skip(n int) { _, _ = r.source.Discard(n) }

// decodeNext decodes a run of plain ASCII, or else one character.
func (r *Reader) decodeNext() error {
	run := r.plainRun()
	if len(run) > 0 {
		r.skip(len(run))
		return r.emit(run)
	}

	c, size, err := r.peek()
	if err != nil {
		return err
	}

	switch {
	case c == '\r' && !r.KeepCRLF:
		r.skip(size)
		return r.afterCR()
	case c == '\n':
		r.skip(size)
		r.endLine()
		return nil
	case c == invalid && r.KeepInvalid:
		b, _ := r.source.ReadByte()
		return r.emit([]byte{b})
	case c == invalid:
		return r.mistake("the text is not UTF-8", saveAsUTF8)
	case c == 0 && !r.KeepInvalid:
		return r.mistake("the text has a NUL byte, so it is binary or not UTF-8", saveAsUTF8)
	}

	r.skip(size)
	var encoded [utf8.UTFMax]byte
	return r.emit(utf8.AppendRune(encoded[:0], c))
}

// plainRun returns the buffered bytes up to the first that needs a closer look.
func (r *Reader) plainRun() []byte {
	if r.order != nil {
		return nil
	}

	ready, _ := r.source.Peek(r.source.Buffered())
	for k, b := range ready {
		if b <= '\r' || b >= utf8.RuneSelf {
			return ready[:k]
		}
	}
	return ready
}

func (r *Reader) afterCR() error {
	next, size, err := r.peek()
	switch {
	case err == nil && next == '\n':
		r.skip(size)
	case !r.SplitAtCR:
		return r.emit([]byte{'\r'})
	}

	r.endLine()
	return nil
}

func (r *Reader) emit(text []byte) error {
	r.lineLength += len(text)
	if r.maxLine > 0 && r.lineLength > r.maxLine {
		err := r.mistake("the line is longer than the limit of "+format.ExactBytes(int64(r.maxLine)), "check that it is the right file, and that it has line ends")
		err.Err = ErrTooLarge
		return err
	}

	r.decoded.Write(text)
	return nil
}

func (r *Reader) endLine() {
	r.decoded.WriteByte('\n')
	r.decodedLines++
	r.lineLength = 0
}

// invalid stands for a byte that is not UTF-8. U+FFFD cannot, because a file may contain it.
const invalid rune = -1

// peek returns the next character, and its size in the source.
func (r *Reader) peek() (rune, int, error) {
	if r.order != nil {
		return r.peekUTF16()
	}

	head, err := r.source.Peek(1)
	for err == nil && !utf8.FullRune(head) {
		head, err = r.source.Peek(len(head) + 1)
	}
	if err != nil && (len(head) == 0 || !errors.Is(err, io.EOF)) {
		return 0, 0, err
	}

	c, size := utf8.DecodeRune(head)
	if c == utf8.RuneError && size == 1 {
		return invalid, 1, nil
	}
	return c, size, nil
}

func (r *Reader) peekUTF16() (rune, int, error) {
	head, err := r.source.Peek(2)
	if err == nil {
		c := rune(r.order.Uint16(head))
		if !utf16.IsSurrogate(c) {
			return c, 2, nil
		}
		head, err = r.source.Peek(4)
	}

	switch {
	case err == nil:
		c := utf16.DecodeRune(rune(r.order.Uint16(head)), rune(r.order.Uint16(head[2:])))
		if c != utf8.RuneError {
			return c, 4, nil
		}
	case len(head) == 0, !errors.Is(err, io.EOF):
		return 0, 0, err
	}
	return 0, 0, r.mistake("the file begins as UTF-16, but this line is not valid UTF-16", saveAsUTF8)
}

const saveAsUTF8 = "save the file as UTF-8"

func (r *Reader) mistake(cause, remedy string) *Error {
	return &Error{Name: r.name, Line: r.decodedLines + 1, Cause: cause, Remedy: remedy}
}

// limitedSource fails past its limit, and repeats its first error: a terminal would wait for
// more input after its end, and bufio reports each error only once.
type limitedSource struct {
	from  io.Reader
	name  string
	limit int64
	count int64
	err   error
}

func (s *limitedSource) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if s.limit > 0 && int64(len(p)) > s.limit-s.count {
		p = p[:s.limit-s.count+1]
	}

	n, err := s.from.Read(p)
	s.count += int64(n)

	switch {
	case s.limit > 0 && s.count > s.limit:
		n--
		s.err = tooLarge(s.name, s.limit)
	case errors.Is(err, io.EOF):
		s.err = io.EOF
	case err != nil:
		s.err = systemError(s.name, err)
	}
	return n, s.err
}
