package spec

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// ConfirmFlag adds --confirm to a command that changes a group.
func ConfirmFlag(cmd *cobra.Command) {
	fields := deploy.GuardedFields(fsm.KindGroup)
	cmd.Flags().StringSlice("confirm", nil, "confirm a dangerous change of this `field`, which the refusal names (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("confirm", cobra.FixedCompletions(fields, cobra.ShellCompDirectiveNoFileComp)) // the flag is new
}

// Confirmed returns the option for --confirm. A command need not have the flag.
func Confirmed(cmd *cobra.Command) client.Option {
	fields, _ := cmd.Flags().GetStringSlice("confirm")
	return client.WithConfirm(fields...)
}
