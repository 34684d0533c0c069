//go:build linux && !race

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

func TestMount(t *testing.T) {
	tier.Require(t, tier.Nightly)
	t.Log(os.Getenv("HOME"))
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}
