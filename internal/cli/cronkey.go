package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// acceptCronKey lets a command that begins with GROUP NAME also accept GROUP/NAME, as listings and problems print it.
func acceptCronKey(cmd *cobra.Command) *cobra.Command {
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(c *cobra.Command, args []string) error { return check(c, splitCronKey(c, args)) }
	cmd.RunE = func(c *cobra.Command, args []string) error { return run(c, splitCronKey(c, args)) }
	return cmd
}

// splitCronKey makes two arguments of a first one that is GROUP/NAME. A path after -- stays whole.
func splitCronKey(cmd *cobra.Command, args []string) []string {
	if len(args) == 0 || cmd.ArgsLenAtDash() == 0 {
		return args
	}

	group, name, _ := strings.Cut(args[0], "/")
	if group == "" || name == "" {
		return args
	}
	return slices.Concat([]string{group, name}, args[1:])
}
