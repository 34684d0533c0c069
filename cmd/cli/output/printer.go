// Package output prints what commands show: tables, JSON and YAML, sentences and notes. It escapes control
// characters, so that no text from a cluster can drive a terminal.
package output

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// Printer is the standard output and standard error of a command, with the format that the user has chosen.
// Results go to Stdout. Notes, warnings and progress go to Stderr.
type Printer struct {
	Stdout, Stderr io.Writer
	// Format and NoColor are the values of --output and --no-color.
	Format  string
	NoColor bool
	// Now is the clock that ages are measured against.
	Now    func() time.Time
	getenv func(string) string
}

// New returns a printer whose two streams escape control characters. Only a program that reads standard output
// through a file or a pipe gets the bytes as they are.
func New(stdout, stderr io.Writer, getenv func(string) string, now func() time.Time) *Printer {
	p := &Printer{Now: now, getenv: getenv}
	p.Stdout = &stream{
		escaped: termtext.Writer{To: stdout, Own: p.paintedLength},
		isExact: func() bool { return !p.ForPeople() && !IsTerminal(stdout) },
	}
	p.Stderr = &stream{
		escaped: termtext.Writer{To: stderr, Own: p.paintedLength},
		isExact: func() bool { return false },
	}
	return p
}

// Notef prints a line on standard error, with its arguments escaped as by [Printf].
func (p *Printer) Notef(format string, args ...any) {
	_, _ = fmt.Fprintln(p.Stderr, sprintf(format, args...))
}

// Relative returns a time as "in 5m" or "5m ago"; a dash for the zero time.
func (p *Printer) Relative(t time.Time) string {
	switch {
	case t.IsZero():
		return "-"
	case t.After(p.Now()):
		return "in " + format.Age(t.Sub(p.Now()))
	}
	return p.Age(t) + " ago"
}

// Moment returns a time and its distance from now, such as "12:00:00 (5m ago)"; "" for the zero time.
func (p *Printer) Moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return p.Stamp(t) + " (" + p.Relative(t) + ")"
}

// NextStart returns when a schedule starts next, with its time zone and the time until then.
func (p *Printer) NextStart(at time.Time, zone string) string {
	if at.IsZero() {
		return "-"
	}

	clock := at.Format("2006-01-02 15:04") + " " + cmp.Or(zone, "UTC")
	left := at.Sub(p.Now())
	if left <= 0 {
		return clock + " (due)"
	}
	return fmt.Sprintf("%s (in %s)", clock, format.Age(left))
}

// NoteLines is [Printer.Notef] for a note whose arguments may have several lines.
func (p *Printer) NoteLines(format string, args ...any) {
	_, _ = fmt.Fprintln(p.Stderr, EscapeLines(fmt.Sprintf(format, args...)))
}

// ForPrograms reports whether the format is JSON, JSON lines or YAML. With -o name, neither it nor ForPeople is true.
func (p *Printer) ForPrograms() bool {
	return p.Format == "json" || p.Format == "yaml" || p.Format == "jsonl"
}

// Formats are the values of --output.
var Formats = []string{"table", "wide", "json", "yaml", "jsonl", "name"}

// OnStderr returns a printer that prints tables and sentences on standard error. It is for the steps of a
// command whose standard output must hold only its result.
func (p *Printer) OnStderr() *Printer {
	other := *p
	other.Stdout = p.Stderr
	other.Format = "table"
	return &other
}

// ForPeople reports whether the format is a table, which people read.
func (p *Printer) ForPeople() bool { return p.Format == "table" || p.Format == "wide" }

// IsPlain reports whether the user has turned colors off.
func (p *Printer) IsPlain() bool { return p.NoColor || p.getenv("NO_COLOR") != "" }

// Age returns how long ago a time was, such as "5m"; a dash for the zero time.
func (p *Printer) Age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return format.Age(max(p.Now().Sub(t), 0))
}

// Stamp returns a local time of day, with its date unless that is today.
func (p *Printer) Stamp(t time.Time) string {
	local, now := t.Local(), p.Now().Local()
	if local.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return local.Format(time.TimeOnly)
	}
	return local.Format(time.DateTime)
}

// Warn prints each text as a warning on standard error.
func (p *Printer) Warn(warnings []string) {
	for _, text := range warnings {
		p.Notef("warning: %s", text)
	}
}

// WarnUnchecked prints the error of a check that follows a write, if there is one. The write is done, so the command has not failed.
func (p *Printer) WarnUnchecked(err error) {
	if err != nil {
		p.Notef("warning: the change was saved, but checking for follow-up steps failed: %s", err.Error())
	}
}

// Say prints the sentence with which a command reports its success. Formats for programs get it as the field
// "message", and -o name gets nothing.
func (p *Printer) Say(format string, args ...any) error {
	switch {
	case p.ForPrograms():
		return p.Encode(client.Done{Message: fmt.Sprintf(format, args...)})
	case p.Format == "name":
		return nil
	}
	_, err := Printf(p.Stdout, format+"\n", args...)
	return err
}
