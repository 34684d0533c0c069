package cli

import (
	"bytes"
	"io"
	"time"
)

// logRecord is one line of a log in the formats for programs.
type logRecord struct {
	Instance string `json:"instance"`
	// Node is given in the logs of a group.
	Node string `json:"node,omitempty"`
	// Time is given with --timestamps, if it is known.
	Time time.Time `json:"time,omitzero"`
	Line string    `json:"line"`
}

// logRecords returns a writer that turns a log into records, which source names the instance of.
// isStamped says that its lines begin with timestamps.
func (a *app) logRecords(to io.Writer, source func() logRecord, isStamped bool) *lineWriter {
	return &lineWriter{to: to, render: func(out io.Writer, line []byte) {
		record := source()
		if stamp, text, found := bytes.Cut(line, []byte(" ")); found && isStamped {
			// The rest of a line that was cut in two has no timestamp.
			if record.Time.UnmarshalText(stamp) == nil || string(stamp) == "-" {
				line = text
			}
		}

		record.Line = string(line)
		_ = a.encodeStreamed(out, record) // out is a buffer
	}}
}
