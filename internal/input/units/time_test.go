package units_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/units"
)

func TestSpellingsOfATime(t *testing.T) {
	want := time.Date(2030, 1, 31, 11, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2030-01-31T11:00:00Z", "2030-01-31T11:00:00.000Z", "2030-01-31T12:00:00+01:00", "2030-01-31T12:00:00+0100",
		"2030-01-31 12:00:00+01", "2030-01-31T12:00+01:00", "2030-01-31 05:30:00 -0530", "2030-01-31T12:00:00 +0100",
		"2030-01-31 12:00:00.0000000 +01:00", "2030-01-31 11:00:00 UTC",
	} {
		if got, ok := units.ParseTime(text); !ok || !got.Equal(want) {
			t.Errorf("%q is read as %v, %t", text, got, ok)
		}
	}
}

func TestATimeNeedsAnUnambiguousZone(t *testing.T) {
	for _, text := range []string{"", "2030-01-31", "2030-01-31T12:00:00", "2030-01-31 12:00:00", "2030-01-31 12:00:00 CST", "1896087600"} {
		if got, ok := units.ParseTime(text); ok {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}
