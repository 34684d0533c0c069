package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

func TestHelpNamesTheLevelOfTheLatestRelease(t *testing.T) {
	flags := pflag.NewFlagSet("node", pflag.ContinueOnError)
	new(config.Config).Flags(flags)

	want := fmt.Sprintf("%d for release %s", release.Latest().Level, release.Latest().Version)
	if help := flags.Lookup("hold-feature-level").Usage; !strings.Contains(help, want) {
		t.Errorf("the help lacks %q: %s", want, help)
	}
}

func TestHoldIsBetweenThePreviousReleaseAndThisVersion(t *testing.T) {
	for level, isRefused := range map[int]bool{0: false, fsm.OldestLevel - 1: true, fsm.OldestLevel: false, fsm.NewestLevel: false, fsm.NewestLevel + 1: true} {
		_, err := normalised(config.Config{HoldFeatureLevel: level})
		if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "(release "+fsm.OldestRelease+")")) {
			t.Errorf("a hold of %d: %v", level, err)
		}
	}
}
