package spell_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/text/spell"
)

func TestNearest(t *testing.T) {
	known := []string{"min", "max", "template", "memory", "minSize"}
	for name, want := range map[string]string{
		"Template":  "template",
		"tmplate":   "template",
		"memoryMiB": "memory",
		"mem":       "memory",
		"minimum":   "min",
		"colour":    "",
		"":          "",
	} {
		if got := spell.Nearest(name, known); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", name, got, want)
		}
	}
}
