package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// twoPartNames are the pairs of arguments in usage lines that name one thing: its owner, and its own name.
var twoPartNames = []string{"GROUP NAME", "GROUP ID", "GROUP POLICY", "GROUP SESSION", "KEYSPACE SHARD", "NAME KEY", "POOL MACHINE"}

// acceptBothNameForms lets a command whose usage line begins with OWNER NAME also accept OWNER/NAME, and the reverse.
func acceptBothNameForms(cmd *cobra.Command) {
	names := placeholders(cmd)
	switch {
	case len(names) > 1 && slices.Contains(twoPartNames, names[0]+" "+names[1]):
		rewriteArgs(cmd, splitName)
		completeAfterSlash(cmd)
	case len(names) > 0 && strings.Contains(names[0], "/"):
		rewriteArgs(cmd, joinNameIfComplete(cmd.Args))
		completeAfterSpace(cmd)
	}
}

// rewriteArgs has a command check and use its arguments in another form than the user's.
func rewriteArgs(cmd *cobra.Command, rewrite func(*cobra.Command, []string) []string) {
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(c *cobra.Command, args []string) error { return check(c, rewrite(c, args)) }
	cmd.RunE = func(c *cobra.Command, args []string) error { return run(c, rewrite(c, args)) }
}

// splitName makes two arguments of a first one that is OWNER/NAME. The path of a command after -- stays whole.
func splitName(cmd *cobra.Command, args []string) []string {
	if len(args) == 0 || cmd.ArgsLenAtDash() == 0 {
		return args
	}

	owner, name, _ := strings.Cut(args[0], "/")
	if owner == "" || name == "" {
		return args
	}
	return slices.Concat([]string{owner, name}, args[1:])
}

// joinName makes one argument of OWNER NAME.
func joinName(cmd *cobra.Command, args []string) []string {
	// In "kv put orders alice", alice may be a value whose key was forgotten.
	mayBeValue := len(args) == 2 && slices.Contains(placeholders(cmd), "VALUE") && !cmd.Flags().Changed("file")
	if len(args) < 2 || strings.Contains(args[0], "/") || mayBeValue {
		return args
	}
	return slices.Concat([]string{args[0] + "/" + args[1]}, args[2:])
}

// joinNameIfComplete is joinName unless an argument would then be missing: "volume adopt db n1" lacks the volume's name.
func joinNameIfComplete(check cobra.PositionalArgs) func(*cobra.Command, []string) []string {
	return func(cmd *cobra.Command, args []string) []string {
		if joined := joinName(cmd, args); check(cmd, joined) == nil {
			return joined
		}
		return args
	}
}

// completeAfterSlash extends the completion of OWNER NAME to OWNER/NAME.
func completeAfterSlash(cmd *cobra.Command) {
	complete := cmd.ValidArgsFunction
	cmd.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		owner, rest, hasSlash := strings.Cut(typed, "/")
		if len(args) > 0 || !hasSlash {
			return complete(c, splitName(c, args), typed)
		}

		names, directive := complete(c, []string{owner}, rest)
		for k, name := range names {
			names[k] = owner + "/" + name
		}
		return names, directive
	}
}

// completeAfterSpace extends the completion of OWNER/NAME to OWNER NAME.
func completeAfterSpace(cmd *cobra.Command) {
	complete := cmd.ValidArgsFunction
	cmd.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) != 1 || strings.Contains(args[0], "/") {
			return complete(c, joinName(c, args), typed)
		}

		whole, directive := complete(c, nil, args[0]+"/"+typed)
		var names []string
		for _, title := range whole {
			if name, isOfOwner := strings.CutPrefix(title, args[0]+"/"); isOfOwner {
				names = append(names, name)
			}
		}
		return names, directive
	}
}
