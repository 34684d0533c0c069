package app_test

import (
	"io"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// A binary without xDS names the one that has it. "off" is no mistake: the next
// flag is.
func TestWithoutXDS(t *testing.T) {
	for addr, want := range map[string]string{"on": "build paceline-xds", "off": "--bootstrap-expect"} {
		root := app.NewRoot(cli.Options{Out: io.Discard, Err: io.Discard})
		root.SetArgs([]string{"agent", "--xds-addr", addr, "--bootstrap-expect", "none"})
		if err := root.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--xds-addr %s: got the error %v, want one with %q", addr, err, want)
		}
	}
}

// The commands that run nodes end as all others do when their command line is wrong.
func TestUsageErrors(t *testing.T) {
	for _, line := range []string{
		"agent x", "dev x", "demo x", "demo locks x", "recover x", "recover", "dev --nodes 0", "agent --nodes 3",
		"network setup n1.test", "network setup --subnet x", "network setup --address x", "network remove", "network undo x",
	} {
		root := app.NewRoot(cli.Options{Out: io.Discard, Err: io.Discard})
		if code := cli.Run(t.Context(), root, strings.Fields(line)); code != exit.Usage {
			t.Errorf("paceline %s: exit code %d, want %d", line, code, exit.Usage)
		}
	}
}
