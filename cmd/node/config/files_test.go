package config_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// A new flag that names a file fails here until it is in files.go.
func TestEveryFileFlagIsProtected(t *testing.T) {
	var c config.Config
	flags := pflag.NewFlagSet("agent", pflag.ContinueOnError)
	c.Flags(flags)

	namesFile := regexp.MustCompile(`-(file|key|cert|command)$`)
	isPublic := regexp.MustCompile(`-(ca-file|cert|command)$`)
	flags.VisitAll(func(f *pflag.Flag) {
		if !namesFile.MatchString(f.Name) {
			return
		}
		file := filepath.Join(t.TempDir(), f.Name)
		if os.WriteFile(file, nil, 0o600) != nil || f.Value.Set(file) != nil {
			t.Fatalf("cannot set --%s", f.Name)
		}

		protected := c.HiddenPaths()
		if isPublic.MatchString(f.Name) {
			protected = c.ReadOnlyPaths()
		}
		if !slices.Contains(protected, file) {
			t.Errorf("--%s is not protected from instances", f.Name)
		}
	})

	c.File = os.DevNull
	if slices.Contains(c.HiddenPaths(), os.DevNull) {
		t.Error("--config /dev/null hides the device")
	}
}

func TestNamedLoginsAreHidden(t *testing.T) {
	for _, variable := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(variable, t.TempDir())
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		t.Fatal(err)
	}

	logins := filepath.Join(dir, "paceline", "logins")
	if err := os.MkdirAll(logins, 0o700); err != nil {
		t.Fatal(err)
	}
	if paths := new(config.Config).HiddenPaths(); !slices.Contains(paths, logins) {
		t.Errorf("instances may read %s; only %v are hidden", logins, paths)
	}
}
