// Package tier decides which tests run, and at what size. One setting does that, the variable
// PACELINE_TIER, and each tier includes those before it. So a test cannot hide behind a switch
// that no command sets; internal/testing/archtest rejects other switches.
package tier

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
)

// Tier is how much time and equipment a run of tests has.
type Tier int

// The tiers, in the order in which they include each other.
const (
	// Quick is "make test" and a plain "go test". It needs no root, Docker or installed program.
	Quick Tier = iota
	// CI is ".ci/run". It adds the longer tests, real processes under faults, and installed programs.
	CI
	// Nightly is "make nightly". It adds the long forms.
	Nightly
	// Bench adds the tests that measure figures. A target of the Makefile names each of them.
	Bench
)

// String returns the tier's value of PACELINE_TIER.
func (t Tier) String() string { return names()[t] }

func names() []string { return []string{"quick", "ci", "nightly", "bench"} }

// current panics on a misspelled tier, which would otherwise pass by running fewer tests.
func current() Tier {
	name := os.Getenv("PACELINE_TIER")
	if name == "" {
		return Quick
	}

	i := slices.Index(names(), name)
	if i < 0 {
		panic(fmt.Sprintf("PACELINE_TIER is %q; it must be one of %v", name, names()))
	}
	return Tier(i)
}

// Includes reports whether this run includes a tier.
func Includes(t Tier) bool { return current() >= t }

// Require skips the test unless this run includes a tier.
func Require(tb testing.TB, t Tier) {
	tb.Helper()
	if !Includes(t) {
		tb.Skipf("runs with PACELINE_TIER=%s", t)
	}
}

// Pick returns the size that a test has in this run.
func Pick[T any](quick, ci, nightly T) T {
	switch current() {
	case Quick:
		return quick
	case CI:
		return ci
	default:
		return nightly
	}
}

// Seeds is [Pick] for the number of a test's random runs, which PACELINE_SEEDS overrides.
func Seeds(quick, ci, nightly int) int {
	text := os.Getenv("PACELINE_SEEDS")
	if text == "" {
		return Pick(quick, ci, nightly)
	}

	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		panic(fmt.Sprintf("PACELINE_SEEDS is %q; it must be a positive number", text))
	}
	return n
}
