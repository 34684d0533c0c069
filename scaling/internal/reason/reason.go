// Package reason formats the sentences in which the planner explains itself, so that the replicated state accepts them.
package reason

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// MaxNames is the most nodes or groups that a sentence names.
	MaxNames = 3
	// maxBytes is the longest sentence that the replicated state accepts.
	maxBytes = 256
	ellipsis = "…"
)

// Shorten cuts a sentence that is too long to store. It cuts between runes.
func Shorten(s string) string {
	if len(s) <= maxBytes {
		return s
	}
	cut := maxBytes - len(ellipsis)
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + ellipsis
}

// Storable shortens a text that may quote a program, and replaces its invalid UTF-8.
func Storable(text string) string { return Shorten(strings.ToValidUTF8(text, "?")) }

// Join joins two clauses. If they are too long to store, it shortens the first one, to no less than half of the limit.
func Join(first, second string) string {
	const separator = "; "
	allowed := max(maxBytes/2, maxBytes-len(second)-len(separator))
	if len(first) > allowed {
		first = strings.ToValidUTF8(first[:allowed-len(ellipsis)], "") + ellipsis
	}
	return first + separator + second
}

// List joins the first few names, as in "a, b, c and 2 more".
func List(names []string) string {
	if len(names) <= MaxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:MaxNames], ", "), len(names)-MaxNames)
}

// OrUnknown returns the reason of a failure, or a placeholder if none was reported.
func OrUnknown(text string) string { return cmp.Or(text, "reason unknown") }
