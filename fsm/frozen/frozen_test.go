package frozen_test

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// The expected values of this file are those of fmt.Sprintf in Go 1.26.

func TestEveryCharacterIsQuotedAsByGo126(t *testing.T) {
	all := make([]rune, unicode.MaxRune+1)
	for r := range all {
		all[r] = rune(r)
	}

	got := fmt.Sprintf("%.8x", sha256.Sum256([]byte(frozen.Sprintf("%q", string(all)))))
	if want := "816110a5962bd630"; got != want {
		t.Errorf("the quoted characters have the hash %s, want %s", got, want)
	}
}

func TestOnlyQuotedArgumentsChange(t *testing.T) {
	const newer = "\U0001fae9" // from Unicode 16

	for _, c := range []struct{ got, want string }{
		{frozen.Sprintf("%s %q %03d", newer, "é"+newer, 7), newer + ` "é\U0001fae9" 007`},
		{frozen.Sprintf("%.*q %v", 1, "\u1c89x", nil), `"\u1c89" <nil>`},
		{frozen.Sprintf("%q", []any{[]byte(newer + "\xff"), map[string]string{"k": newer}}), `["\U0001fae9\xff" map["k":"\U0001fae9"]]`},
	} {
		if c.got != c.want {
			t.Errorf("got %s, want %s", c.got, c.want)
		}
	}
}
