package top

import (
	"fmt"
)

// Headline returns the worst finding as one line, or "" if there is none.
func (t *Table) Headline() string {
	if len(t.Findings) == 0 {
		return ""
	}

	worst := t.Findings[0]
	if len(t.Findings) == 1 {
		return worst.Severity + ": " + worst.Message
	}
	return fmt.Sprintf("%s (1 of %d in paceline status): %s", worst.Severity, len(t.Findings), worst.Message)
}
