package format_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

func TestNumbers(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{format.Count(0, "node"), "0 nodes"},
		{format.Count(1, "node"), "1 node"},
		{format.Count(1000, "node"), "1000 nodes"},

		{format.Thousands(999, 0), "999"},
		{format.Thousands(999.96, 1), "1,000.0"},
		{format.Thousands(1234567, 0), "1,234,567"},
		{format.Thousands(-123456, 0), "-123,456"},

		{format.Bytes(0), "0.0 KiB"},
		{format.Bytes(1536), "1.5 KiB"},
		{format.Bytes(1 << 20), "1.0 MiB"},
		{format.Bytes(3 << 29), "1.5 GiB"},

		{format.ExactBytes(0), "0 bytes"},
		{format.ExactBytes(1025), "1025 bytes"},
		{format.ExactBytes(1536 << 10), "1536 KiB"},
		{format.ExactBytes(1 << 40), "1024 GiB"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestDurations(t *testing.T) {
	for text, want := range map[string][3]string{
		"0s":     {"0s", "0s", "0s"},
		"1500ms": {"1.5s", "1s", "1.5s"},
		"60s":    {"1m", "1m", "60s"},
		"70s":    {"1m10s", "1m", "70s"},
		"10m":    {"10m", "10m", "10m"},
		"1h":     {"1h", "1h", "60m"},
		"1h5s":   {"1h0m5s", "1h", "60.1m"},
		"2h30m":  {"2h30m", "2h", "2.5h"},
		"47h":    {"47h", "47h", "47h"},
		"60h":    {"60h", "2d", "2.5 days"},
	} {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}

		if got := [3]string{format.Duration(d), format.Age(d), format.Span(d)}; got != want {
			t.Errorf("Duration, Age and Span of %s are %q, want %q", text, got, want)
		}
	}
}
