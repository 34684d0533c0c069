package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding"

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
	file    *bufio.Reader
	source  *bufio.Reader // the file as UTF-8; nil before the first read

	decoded bytes.Buffer // text that the caller has not read yet
	err     error        // what follows the decoded text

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
	return &Reader{name: name, maxLine: maxLine, file: bufio.NewReaderSize(source, bufferSize)}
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
	if r.source == nil {
		r.source = bufio.NewReader(decode(r.file, r.KeepInvalid))
	}

	for r.err == nil && r.decoded.Len() < bufferSize {
		r.err = r.decodeNext()
		if r.source.Buffered() == 0 {
			break
		}
	}
	return r.decoded.Len() > 0
}

// skip drops bytes that were peeked at, which cannot fail.
func (r *Reader) skip(n int) { _, _ = r.source.Discard(n) }

// decodeNext passes on a run of plain text, or else one line end or NUL.
func (r *Reader) decodeNext() error {
	run := r.plainRun()
	if len(run) > 0 {
		r.skip(len(run))
		return r.emit(run)
	}

	c, err := r.source.ReadByte()
	switch {
	case errors.Is(err, encoding.ErrInvalidUTF8):
		return r.mistake("the text is not UTF-8", saveAsUTF8)
	case errors.Is(err, errInvalidUTF16):
		return r.mistake("the file begins as UTF-16, but this line is not valid UTF-16", saveAsUTF8)
	case err != nil:
		return err
	case c == '\r' && !r.KeepCRLF:
		return r.afterCR()
	case c == '\n':
		r.endLine()
		return nil
	case c == 0 && !r.KeepInvalid:
		return r.mistake(hasNUL, saveAsUTF8)
	}
	return r.emit([]byte{c})
}

// plainRun returns the buffered text up to the first LF, CR or NUL.
func (r *Reader) plainRun() []byte {
	run, _ := r.source.Peek(r.source.Buffered())
	for _, c := range []byte("\n\r\x00") {
		if end := bytes.IndexByte(run, c); end >= 0 {
			run = run[:end]
		}
	}
	return run
}

func (r *Reader) afterCR() error {
	next, _ := r.source.Peek(1) // an error comes again with the next read
	switch {
	case string(next) == "\n":
		r.skip(1)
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

const (
	hasNUL     = "the text has a NUL byte, so it is binary, UTF-32, or UTF-16 without a byte order mark"
	saveAsUTF8 = "save the file as UTF-8"
)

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
