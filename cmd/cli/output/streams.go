package output

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// stream is standard output or standard error as the commands see it. It escapes control characters, so no command
// can forget to. It cannot tell a field's line feed from the command's own: [Printf] and tables do that.
type stream struct {
	escaped termtext.Writer
	// isExact reports whether a program reads the stream, and needs its bytes as they are.
	isExact func() bool
}

// Write implements io.Writer.
func (s *stream) Write(p []byte) (int, error) {
	if s.isExact() {
		return s.escaped.To.Write(p)
	}
	return s.escaped.Write(p)
}

// paintedLength returns the length of the colored word with which a text begins, or 0. A stream lets these escape sequences
// pass, because paint has written them.
func (p *Printer) paintedLength(text string) int {
	const longest = 32
	head := text[:min(len(text), longest)]

	_, rest, _ := strings.Cut(head, "m")
	word, _, _ := strings.Cut(rest, "\x1b")
	painted := p.paint(word)
	if painted == word || !strings.HasPrefix(head, painted) {
		return 0
	}
	return len(painted)
}

// Unescaped returns the writer behind a printer's stream. It is for binary data, for the CLI's own control sequences,
// and for callers that escape their text themselves.
func Unescaped(w io.Writer) io.Writer {
	if s, isStream := w.(*stream); isStream {
		return s.escaped.To
	}
	return w
}

// DataOut returns standard output for values and exports. A file or a pipe gets their exact bytes; a terminal gets them escaped.
func (p *Printer) DataOut() io.Writer {
	if IsTerminal(p.Stdout) {
		return p.Stdout
	}
	return Unescaped(p.Stdout)
}

// Progress replaces the current line of standard error, if that is a terminal. An empty format clears the line.
func (p *Printer) Progress(format string, args ...any) {
	if IsTerminal(p.Stderr) {
		_, _ = io.WriteString(Unescaped(p.Stderr), EraseLine+EscapeField(fmt.Sprintf(format, args...)))
	}
}

// EscapeField escapes the control characters of one field, line feeds included.
func EscapeField(s string) string { return termtext.Field(s) }

// EscapeLines escapes the control characters of a text of several lines.
func EscapeLines(s string) string { return termtext.Lines(s) }

// Verbatim marks an argument of [Printf] whose line feeds must stay, because the CLI has laid it out itself.
type Verbatim string

// Printf is [fmt.Fprintf] for all text that the CLI prints. It escapes the control characters of the arguments, line feeds included,
// so that a name or a reason cannot look like a separate line of output.
func Printf(w io.Writer, format string, args ...any) (int, error) {
	return io.WriteString(w, sprintf(format, args...))
}

// sprintf is [fmt.Sprintf] with escaped arguments.
func sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // makes vet check the formats of callers
	}

	fields := make([]any, len(args))
	for k, arg := range args {
		switch arg.(type) {
		case Verbatim, int: // an int may be a width
			fields[k] = arg
		default:
			fields[k] = escapedField{arg}
		}
	}
	return fmt.Sprintf(format, fields...)
}

// escapedField escapes a value after it is formatted, so %q does not escape it twice.
type escapedField struct{ value any }

// Format implements fmt.Formatter.
func (f escapedField) Format(state fmt.State, verb rune) {
	_, _ = io.WriteString(state, EscapeField(fmt.Sprintf(fmt.FormatString(state, verb), f.value)))
}

// EraseLine moves a terminal's cursor to the start of its line, and clears the line.
const EraseLine = "\r\x1b[K"

// colors are the ANSI codes of the states that a table highlights.
var colors = map[string]string{
	"running": "32", "healthy": "32", "ready": "32", "alive": "32", "leader": "36",
	"failed": "31", "lost": "31", "unhealthy": "31", "down": "31", "down (drained)": "31", "dead": "31", "missing": "31", "node down": "31",
	"draining": "33", "stopping": "33", "starting": "33", "planned": "33", "suspect": "33",
}

// paint colors a cell that names a state, if standard output is a terminal with colors.
func (p *Printer) paint(s string) string {
	code, ok := colors[s]
	if !ok || p.IsPlain() || !IsTerminal(p.Stdout) {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// IsTerminal reports whether w writes to a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := Unescaped(w).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
