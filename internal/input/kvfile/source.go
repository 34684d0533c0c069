package kvfile

import (
	"bufio"
	"bytes"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// source hands text to the JSON decoder, counts its lines, and fails past MaxObject.
type source struct {
	name string
	in   *bufio.Reader

	line int // of the next byte
	size int // the bytes since the end of the last object
}

// nextObject skips the text between two objects, and returns the character that follows it
// without consuming it.
func (s *source) nextObject() (rune, error) {
	for s.size = 0; s.size < MaxObject; s.size++ {
		c, _, err := s.in.ReadRune()
		if err != nil {
			return 0, err
		}

		switch c {
		case '\n':
			s.line++
		case ' ', '\t', '\r', '\ufeff': // joined files have a byte order mark in the middle
		default:
			return c, s.in.UnreadRune()
		}
	}
	return 0, s.tooLarge()
}

// Read stops after each closing brace, so the decoder never holds text beyond its object.
func (s *source) Read(p []byte) (int, error) {
	if s.size >= MaxObject {
		return 0, s.tooLarge()
	}
	if _, err := s.in.Peek(1); err != nil {
		return 0, err
	}

	text, _ := s.in.Peek(min(len(p), s.in.Buffered(), MaxObject-s.size))
	if end := bytes.IndexByte(text, '}'); end >= 0 {
		text = text[:end+1]
	}

	s.line += bytes.Count(text, []byte{'\n'})
	s.size += len(text)
	return s.in.Read(p[:len(text)])
}

func (s *source) tooLarge() error {
	cause := "the line is longer than the limit of " + format.ExactBytes(MaxObject)
	return &textfile.Error{Name: s.name, Line: s.line, Cause: cause, Remedy: "a value may have " + format.ExactBytes(MaxValue), Err: textfile.ErrTooLarge}
}
