package diagnosis

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// oneLine keeps a reason from starting a line of its own, or from controlling a terminal.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// splitMessage divides a message where its first clause ends. Rules put that clause first, and only names and
// numbers into it. The "node NAME: " of a node's own report belongs to it.
func splitMessage(message, name string) (summary, detail string) {
	rest := strings.TrimPrefix(message, "node "+name+": ")
	clause, _, _ := strings.Cut(rest, ": ")
	clause, _, _ = strings.Cut(clause, "; ")
	if clause == rest {
		return message, ""
	}

	end := len(message) - len(rest) + len(clause)
	return message[:end], message[end+len(": "):]
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// listNames joins the first few names.
func listNames(names []string) string {
	if len(names) <= maxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// earliest ignores a zero time, which stands for unknown.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
