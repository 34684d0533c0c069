package top

import (
	"cmp"
	"fmt"

	"github.com/pacelinehq/paceline/client"
)

// Headline returns the worst finding as one line, or "" if there is none.
func (t *Table) Headline() string {
	if len(t.Findings) == 0 {
		return ""
	}

	worst := t.Findings[0]
	severity := cmp.Or(worst.Severity, client.SeverityProblem) // nodes of earlier releases send none
	if len(t.Findings) == 1 {
		return severity + ": " + worst.Message
	}
	return fmt.Sprintf("%s (1 of %d in paceline status): %s", severity, len(t.Findings), worst.Message)
}
