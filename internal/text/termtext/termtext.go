// Package termtext keeps users' text from controlling a terminal.
//
// An escape sequence can rewrite what was shown, set the title or fill the clipboard, a line feed
// lets a field pose as a line of its own, and a bidirectional override reorders what is read.
// All of them are shown as escapes, which in valid UTF-8 are those of JSON: \n, \u001b, \u202e.
package termtext

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Field escapes all control characters, so the result is one line.
func Field(text string) string { return escape(text, "", nil) }

// Lines escapes all control characters but line feeds.
func Lines(text string) string { return escape(text, "\n", nil) }

func isControl(c rune) bool {
	isSeparatorOrOverride := c >= '\u2028' && c <= '\u202e'
	isIsolate := c >= '\u2066' && c <= '\u2069'
	return unicode.IsControl(c) || isSeparatorOrOverride || isIsolate
}

func escape(text, kept string, own func(string) int) string {
	var out strings.Builder
	out.Grow(len(text))

	for text != "" {
		c, size := utf8.DecodeRuneInString(text)
		switch {
		case c == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[0])
		case !isControl(c), strings.ContainsRune(kept, c):
			out.WriteString(text[:size])
		case own != nil && own(text) > 0:
			size = own(text)
			out.WriteString(text[:size])
		case c == '\n':
			out.WriteString(`\n`)
		case c == '\r':
			out.WriteString(`\r`)
		case c == '\t':
			out.WriteString(`\t`)
		default:
			fmt.Fprintf(&out, `\u%04x`, c)
		}
		text = text[size:]
	}
	return out.String()
}

// Writer escapes all control characters but line feeds and tabs. It is safe for concurrent use.
type Writer struct {
	To io.Writer
	// Own, if set, returns the length of the program's own sequence at the start of a text, or 0. It passes unescaped.
	Own func(text string) int

	mu   sync.Mutex
	held string // the beginning of a character that the last write has split
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	text := w.held + string(p)
	end := len(text)
	for k := max(0, len(text)-utf8.UTFMax+1); k < end; k++ {
		if !utf8.FullRuneInString(text[k:]) {
			end = k
		}
	}
	w.held = text[end:]

	if _, err := io.WriteString(w.To, escape(text[:end], "\n\t", w.Own)); err != nil {
		return 0, err
	}
	return len(p), nil
}
