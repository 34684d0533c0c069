package cli

import (
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// regularize gives a command, and those below it, the conventions that follow from its usage line.
func regularize(env *command.Env, cmd *cobra.Command) {
	for _, verb := range cmd.Commands() {
		regularize(env, verb)
	}
	if cmd.HasSubCommands() {
		addSynonym(cmd, "get", "show")
		addSynonym(cmd, "show", "get")
		return
	}

	if cmd.ValidArgsFunction == nil {
		env.Complete(cmd)
	}
	if cmd.Use == "list [GROUP]" {
		acceptGroupFlag(cmd)
	}
	declareIntent(env, cmd)
	acceptBothNameForms(cmd)
	completeFlags(env, cmd)
}

// readingVerbs change nothing in a cluster.
var readingVerbs = strings.Fields(`
	activities advise authority backtest config cost decisions diff events export get health invitations list logs lookup
	messages plan ps replay save save-turn show stats status suspensions tasks top turns verify versions watch why`)

// quietCommands leave standard error to the program that they run, or that runs them.
var quietCommands = []string{
	"paceline run", "paceline exec", "paceline compose run", "paceline compose exec", "paceline instance heartbeat", "paceline metrics push",
}

// declareIntent makes a command declare its intent before it asks or sends anything.
func declareIntent(env *command.Env, cmd *cobra.Command) {
	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error {
		env.Cluster.Intend(intentOf(c, args))
		return run(c, args)
	}
}

// intentOf returns what a command line does to its cluster. The default is a change, so that no new command can forget to say so.
func intentOf(cmd *cobra.Command, args []string) command.Intent {
	isDryRun, _ := cmd.Flags().GetBool("dry-run") // false without such a flag
	isRawRead := cmd.CommandPath() == "paceline api" && slices.Contains([]string{http.MethodGet, http.MethodHead}, strings.ToUpper(args[0]))
	isBuiltInJob := cmd.CommandPath() == "paceline job run" && !cmd.Flags().Changed("group") // a group's program may write

	switch {
	case slices.Contains(readingVerbs, cmd.Name()):
		return command.Reads
	case slices.Contains(quietCommands, cmd.CommandPath()):
		return command.ChangesQuietly
	case isDryRun || isRawRead || isBuiltInJob:
		return command.Inspects
	}
	return command.Changes
}

// addSynonym lets a noun's verb be called by another name, unless that is a verb of its own.
func addSynonym(noun *cobra.Command, verb, synonym string) {
	find := func(name string) int {
		return slices.IndexFunc(noun.Commands(), func(c *cobra.Command) bool { return c.Name() == name })
	}

	if at := find(verb); at >= 0 && find(synonym) < 0 {
		cmd := noun.Commands()[at]
		cmd.Aliases = append(cmd.Aliases, synonym)
	}
}

// acceptGroupFlag lets a listing take its group as --group too.
func acceptGroupFlag(cmd *cobra.Command) {
	group := cmd.Flags().String("group", "", "only show those of this group; the same as the argument")
	run := cmd.RunE

	cmd.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case slices.Contains(args, ""): // an unset variable must not select all groups
			return exit.Usagef("GROUP is empty")
		case *group == "":
			return run(c, args)
		case len(args) > 0 && args[0] != *group:
			return exit.Usagef("--group is %q, but the argument is %q; give only one of them", *group, args[0])
		}
		return run(c, []string{*group})
	}
}

// twoPartNames are the pairs of arguments in usage lines that name one thing: its owner, and its own name.
var twoPartNames = []string{"GROUP NAME", "GROUP ID", "GROUP KEY", "GROUP POLICY", "GROUP SESSION", "KEYSPACE SHARD", "NAME KEY", "POOL MACHINE"}

// acceptBothNameForms lets a command whose usage line begins with OWNER NAME also accept OWNER/NAME, and the reverse.
func acceptBothNameForms(cmd *cobra.Command) {
	names := command.Placeholders(cmd)
	switch {
	case len(names) > 1 && slices.Contains(twoPartNames, names[0]+" "+names[1]):
		rewriteArgs(cmd, splitName)
		completeAfterSlash(cmd)
	case len(names) > 0 && strings.Contains(names[0], "/"):
		rewriteArgs(cmd, joinNameIfComplete(cmd.Args))
		completeAfterSpace(cmd)
	}
}

// rewriteArgs makes a command rewrite its arguments before it checks them and before it runs.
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
	mayBeValue := len(args) == 2 && slices.Contains(command.Placeholders(cmd), "VALUE") && !cmd.Flags().Changed("file")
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

// completeFlags completes the flags that take the name of a resource, unless they have a completion of their own.
func completeFlags(env *command.Env, cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		list := namerOfFlag(f.Name)
		if list == nil || f.Value.Type() != "string" {
			return
		}

		_ = cmd.RegisterFlagCompletionFunc(f.Name, func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			return env.Names(c.Context(), list, args), cobra.ShellCompDirectiveNoFileComp
		})
	})
}

// namerOfFlag returns the completion for a flag that names a resource, such as --group; nil for other flags.
func namerOfFlag(flag string) command.Namer {
	switch flag {
	case "group", "owners":
		return command.GroupNames
	case "node", "via":
		return command.NodeNames
	case "instance", "owner":
		return command.InstanceIDs
	case "template":
		return command.TemplateNames
	}
	if strings.HasSuffix(flag, "-secret") {
		return command.SecretNames
	}
	return nil
}

// adaptFlags applies [units.Adapt] to a command and to those below it.
func adaptFlags(c *cobra.Command) {
	units.Adapt(c.PersistentFlags())
	units.Adapt(c.Flags())
	for _, below := range c.Commands() {
		adaptFlags(below)
	}
}
