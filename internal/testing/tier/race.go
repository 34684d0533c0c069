package tier

import (
	"runtime/debug"
	"slices"
	"testing"
)

// SkipWithRaceDetector skips a test of the quick tier that computes much, and mostly does one thing at a time.
// The detector would make it ten times slower, and "make test" runs it without. The nightly tier does not skip it.
func SkipWithRaceDetector(tb testing.TB) {
	tb.Helper()
	if Includes(Nightly) {
		return
	}

	build, _ := debug.ReadBuildInfo()
	if build != nil && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		tb.Skip("it does one thing at a time, and `make test` runs it without the race detector")
	}
}
