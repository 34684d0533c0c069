package units

import (
	"strings"
	"time"
)

// timeLayouts are the forms of a time with a zone. Each with seconds also accepts their fractions.
var timeLayouts = []string{
	time.RFC3339,
	"2006-01-02T15:04:05Z0700",   // strftime's %z
	"2006-01-02T15:04:05Z07",     // PostgreSQL
	"2006-01-02T15:04Z07:00",     // Java
	"2006-01-02T15:04:05 Z0700",  // Ruby and Git
	"2006-01-02T15:04:05 Z07:00", // SQL Server
	"2006-01-02T15:04:05 UTC",    // Rails and BigQuery
}

// ParseTime reads a time with a zone: RFC 3339, or one of its usual variants, also with a space for the T.
// It refuses a time without a zone, and the name of any zone but UTC, because both are ambiguous.
func ParseTime(text string) (_ time.Time, ok bool) {
	if date, rest, _ := strings.Cut(text, " "); len(date) == len(time.DateOnly) {
		text = date + "T" + rest
	}

	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
