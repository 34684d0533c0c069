package command

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainBool is a boolean flag's value without the method IsBoolFlag.
type plainBool struct{ pflag.Value }

// ShortenBoolFlags makes a command's help list a boolean flag as --force. pflag would print --force[=true|false],
// and move all descriptions to the right. Call it from a usage function, because cobra adds --help only when a command runs.
func ShortenBoolFlags(cmd *cobra.Command) {
	shorten := func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainBool{f.Value}
		}
	}
	cmd.LocalFlags().VisitAll(shorten)
	cmd.InheritedFlags().VisitAll(shorten)
}
