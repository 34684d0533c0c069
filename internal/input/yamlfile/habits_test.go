package yamlfile_test

import (
	"strings"
	"testing"
)

func TestHabitsAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		"resources: {cpu: 0,5}":     "resources.5 is the rest of cpu: 0,5, because a comma",
		"resources: {cpu: 1, 5: 2}": "resources.5 is not a known field",
		"env: {A: b}":               "env is not a known field; use environment",
		"stop: {env: a}":            "stop.env is not a known field; remove it",
		"environment: [A=b]":        `environment must be key: value pairs, not a list; write "NAME: value"`,
	} {
		if got, err := read(text, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %s, %v; want an error with %q", text, got, err, want)
		}
	}
}
