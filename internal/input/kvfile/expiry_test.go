package kvfile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/kvfile"
)

func TestAnExpiryMayBeNullOrHaveAnOffset(t *testing.T) {
	for expiry, want := range map[string]time.Time{
		`null`:                        {},
		`"2030-01-31 12:00:00 +0100"`: time.Date(2030, 1, 31, 11, 0, 0, 0, time.UTC),
	} {
		e, err := kvfile.NewReader(strings.NewReader(`{"key":"k","value":"v","expiresAt":`+expiry+`}`), "keys.jsonl").Next()
		if err != nil || !e.ExpiresAt.Equal(want) {
			t.Errorf("%s is read as %v: %v", expiry, e.ExpiresAt, err)
		}
	}
}
