package termtext

import (
	"bytes"
	"io"
	"strings"
)

// maxSequence is the longest sequence of colors that passes.
const maxSequence = 32

// logWriter holds back the beginning of an escape sequence until it is known to set colors.
type logWriter struct {
	to   Writer
	held []byte
}

// NewLogWriter returns a writer for the output of programs. It passes what logs and progress bars need:
// colors, tabs, line feeds and carriage returns. Other control characters of ASCII are shown as ^X,
// and the rest as [Writer] shows them.
func NewLogWriter(to io.Writer) io.Writer {
	return &logWriter{to: Writer{To: to, Own: passedLength}}
}

// passedLength is 1 for the control characters that a logWriter has let through.
func passedLength(text string) int {
	if strings.HasPrefix(text, "\x1b") || strings.HasPrefix(text, "\r") {
		return 1
	}
	return 0
}

// Write implements [io.Writer].
func (w *logWriter) Write(p []byte) (int, error) {
	var out bytes.Buffer
	for _, c := range p {
		w.next(&out, c)
	}
	_, err := w.to.Write(out.Bytes())
	return len(p), err
}

// next takes one byte.
func (w *logWriter) next(out *bytes.Buffer, c byte) {
	isParameter := (c >= '0' && c <= '9') || c == ';'
	switch n := len(w.held); {
	case n == 1 && c == '[', n > 1 && n < maxSequence && isParameter:
		w.held = append(w.held, c)
		return
	case n > 1 && c == 'm':
		out.Write(append(w.held, c))
		w.held = w.held[:0]
		return
	case n > 0:
		out.WriteString("^[")
		out.Write(w.held[1:])
		w.held = w.held[:0]
	}

	switch {
	case c == '\x1b':
		w.held = append(w.held, c)
	case c == 0x7f:
		out.WriteString("^?")
	case c < ' ' && c != '\n' && c != '\t' && c != '\r':
		out.Write([]byte{'^', c + '@'})
	default:
		out.WriteByte(c)
	}
}
