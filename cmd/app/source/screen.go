package source

import (
	"bytes"
	"io"
	"sync"
)

// screen is the output that all programs share. No line has the text of two writers.
type screen struct {
	mu  sync.Mutex
	out io.Writer
	// midLine is the writer that has not ended its line; nil at the start of a line.
	midLine *lineWriter
}

// lineWriter writes to the screen, with a prefix before each line.
type lineWriter struct {
	screen *screen
	prefix string
}

// Write implements [io.Writer].
func (w *lineWriter) Write(p []byte) (int, error) {
	s := w.screen
	s.mu.Lock()
	defer s.mu.Unlock()

	var text []byte
	for line := range bytes.Lines(p) {
		if s.midLine != nil && s.midLine != w {
			text = append(text, '\n')
		}
		if s.midLine != w {
			text = append(text, w.prefix...)
		}
		text = append(text, line...)

		s.midLine = w
		if bytes.HasSuffix(line, []byte("\n")) {
			s.midLine = nil
		}
	}

	_, err := s.out.Write(text)
	return len(p), err
}
