package source

import (
	"fmt"
	"io"
	"regexp"
	"sync"

	"github.com/pacelinehq/paceline/internal/text/termtext"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// keptOutput is the least that is kept of the program's output, for `paceline logs`.
	keptOutput = 256 << 10
	// quotedOutput and quotedLines bound the output that an error response quotes.
	quotedOutput = 8 << 10
	quotedLines  = 60
)

// phpBanner is the line that each worker of `php -S` prints at each start, with a port that requests must not use.
var phpBanner = regexp.MustCompile(`(?m)^\[.*\] PHP \S+ Development Server \(\S+\) started\n`)

// terminal shows the program's output between the lines of dev, and keeps its end.
type terminal struct {
	// lines shows the lines of dev, and output the program's, which reach it through escaped.
	lines   *lineWriter
	output  *lineWriter
	escaped io.Writer

	mu sync.Mutex
	// tail is the end of the output, and dropped the number of bytes before it.
	tail    []byte
	dropped int64
}

func newTerminal(s *screen) *terminal {
	t := &terminal{lines: &lineWriter{screen: s}, output: &lineWriter{screen: s}}
	t.escaped = termtext.NewLogWriter(t.output)
	return t
}

// setPrefix puts a text before each line. It must be called before the first one.
func (t *terminal) setPrefix(prefix string) {
	t.lines.prefix = prefix
	t.output.prefix = prefix
}

// Write takes output of the program or its build. It never fails, so a closed terminal does not stop the program.
func (t *terminal) Write(p []byte) (int, error) {
	text := phpBanner.ReplaceAll(p, nil)

	t.mu.Lock()
	defer t.mu.Unlock()
	_, _ = t.escaped.Write(text)

	t.tail = append(t.tail, text...)
	if extra := len(t.tail) - keptOutput; extra > keptOutput {
		t.tail = append(t.tail[:0], t.tail[extra:]...)
		t.dropped += int64(extra)
	}
	return len(p), nil
}

// say prints a message of dev.
func (t *terminal) say(format string, args ...any) {
	t.printLine("dev: " + termtext.Lines(fmt.Sprintf(format, args...)))
}

// printLine prints text that is escaped already, on a line of its own.
func (t *terminal) printLine(line string) { _, _ = fmt.Fprintln(t.lines, line) }

// read responds to a query for the program's output.
func (t *terminal) read(q driver.LogQuery) driver.LogChunk {
	t.mu.Lock()
	defer t.mu.Unlock()
	return driver.CutTail(t.tail, t.dropped, q)
}

// offset returns where the program's next output begins.
func (t *terminal) offset() int64 { return t.read(driver.LogQuery{Offset: -1, Limit: 1}).Next }

// since returns the end of the output from an offset on.
func (t *terminal) since(offset int64) string {
	end := t.read(driver.LogQuery{Offset: -1, Limit: quotedOutput, TailLines: quotedLines})
	return string(end.Data[max(0, offset-end.Offset):])
}
