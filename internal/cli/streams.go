package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// stream is standard output or standard error as the commands see it. It escapes control characters, so no command
// can forget to. It cannot tell a field's line feed from the command's own: [printf] and tables do that.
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

// guardStreams puts a [stream] in front of both outputs.
func (a *app) guardStreams() {
	out := a.Out
	a.Out = &stream{termtext.Writer{To: out, Own: a.paintedLength}, func() bool { return !a.human() && !terminal(out) }}
	a.Err = &stream{termtext.Writer{To: a.Err, Own: a.paintedLength}, func() bool { return false }}
}

// paintedLength returns the length of the word at the start of a text if [app.paint] has colored it.
func (a *app) paintedLength(text string) int {
	const longest = 32
	head := text[:min(len(text), longest)]

	_, rest, _ := strings.Cut(head, "m")
	word, _, _ := strings.Cut(rest, "\x1b")
	painted := a.paint(word)
	if painted == word || !strings.HasPrefix(head, painted) {
		return 0
	}
	return len(painted)
}

// unguarded returns the writer behind a stream, for the CLI's own control sequences and for those who guard it themselves.
func unguarded(w io.Writer) io.Writer {
	if s, isStream := w.(*stream); isStream {
		return s.escaped.To
	}
	return w
}

// dataOut is standard output for values and exports: a file or a pipe gets their exact bytes.
func (a *app) dataOut() io.Writer {
	if terminal(a.Out) {
		return a.Out
	}
	return unguarded(a.Out)
}

// showProgress replaces the terminal's current line.
func showProgress(w io.Writer, format string, args ...any) {
	_, _ = io.WriteString(unguarded(w), eraseLine+cleanField(fmt.Sprintf(format, args...)))
}

// cleanField escapes the control characters of one field, line feeds included.
func cleanField(s string) string { return termtext.Field(s) }

// clean escapes the control characters of a text of several lines.
func clean(s string) string { return termtext.Lines(s) }

// verbatim is an argument of [printf] that the CLI has laid out itself, or that a program reads.
type verbatim string

// printf is [fmt.Fprintf] for all that the CLI prints. Only the format can begin a line: the control characters of
// the arguments are escaped, line feeds included.
func printf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // has vet check the formats of callers
	}

	fields := make([]any, len(args))
	for k, arg := range args {
		switch arg.(type) {
		case verbatim, int: // an int may be a width
			fields[k] = arg
		default:
			fields[k] = escapedField{arg}
		}
	}
	return io.WriteString(w, fmt.Sprintf(format, fields...))
}

// escapedField escapes a value after it is formatted, so %q does not escape it twice.
type escapedField struct{ value any }

// Format implements fmt.Formatter.
func (f escapedField) Format(state fmt.State, verb rune) {
	_, _ = io.WriteString(state, cleanField(fmt.Sprintf(fmt.FormatString(state, verb), f.value)))
}
