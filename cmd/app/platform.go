package app

import (
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// buildVersion returns the version that the linker has set. Without one, as after `go install`,
// it returns the version of the module.
func buildVersion(linked string) string {
	info, known := debug.ReadBuildInfo()
	if linked != "dev" || !known || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return linked
	}

	return info.Main.Version
}

// refuseOnWindows makes commands that run nodes, and their subcommands, fail with a remedy.
// Their help stays.
func refuseOnWindows(commands ...*cobra.Command) {
	for _, c := range commands {
		c.RunE = func(cmd *cobra.Command, _ []string) error {
			return fsm.Errorf(fsm.Invalid, "command", cmd.CommandPath(), "does not run on Windows").
				WithHint("run nodes on Linux, for example in WSL or with Docker Compose; this program can manage them")
		}

		refuseOnWindows(c.Commands()...)
	}
}
