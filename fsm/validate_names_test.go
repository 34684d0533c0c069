package fsm_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestValidNameIsItsPattern tries every byte at the start, in the middle and at the end, and
// every length.
func TestValidNameIsItsPattern(t *testing.T) {
	names := []string{"é", "aéa"}
	for b := range 256 {
		c := string([]byte{byte(b)})
		names = append(names, c, c+"a", "a"+c, "a"+c+"a", strings.Repeat("a", b))
	}
	pattern := regexp.MustCompile(fsm.NamePattern)
	for _, name := range names {
		if got := fsm.ValidName(name); got != pattern.MatchString(name) {
			t.Errorf("ValidName(%q) is %t, the pattern disagrees", name, got)
		}
	}
}
