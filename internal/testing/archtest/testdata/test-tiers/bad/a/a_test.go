//go:build slow

package a_test

import (
	"flag"
	"os"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var record = flag.Bool("record", false, "")

func TestFigures(t *testing.T) { tier.Require(t, tier.Bench) }

func TestRecord(t *testing.T) {
	if !*record {
		t.Skip()
	}
}

func TestNever(t *testing.T) { t.Skip("flaky") }

func isLong() bool { return os.Getenv("LONG") != "" }

func onRequest(t *testing.T) {
	if !isLong() {
		t.Skip()
	}
	if _, isSet := os.LookupEnv("FULL"); !isSet {
		t.SkipNow()
	}

	size := os.Getenv("SIZE")
	if size == "" {
		t.Skipf("needs %s", "SIZE")
	}
}
