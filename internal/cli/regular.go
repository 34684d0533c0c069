package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// regularize gives a command, and those below it, the conventions that follow from its usage line.
func (a *app) regularize(cmd *cobra.Command) {
	for _, verb := range cmd.Commands() {
		a.regularize(verb)
	}
	if cmd.HasSubCommands() {
		addSynonym(cmd, "get", "show")
		addSynonym(cmd, "show", "get")
		return
	}

	if cmd.ValidArgsFunction == nil {
		a.live(cmd)
	}
	if cmd.Use == "list [GROUP]" {
		acceptGroupFlag(cmd)
	}
	acceptBothNameForms(cmd)
	a.completeFlags(cmd)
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

// placeholders returns the arguments of a usage line up to its first flag, without their brackets.
func placeholders(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		name := strings.Trim(word, "[].")
		if strings.HasPrefix(name, "-") {
			break
		}
		names = append(names, name)
	}
	return names
}

// acceptGroupFlag lets a listing take its group as --group too.
func acceptGroupFlag(cmd *cobra.Command) {
	group := cmd.Flags().String("group", "", "only show those of this group; the same as the argument")
	run := cmd.RunE

	cmd.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case slices.Contains(args, ""): // an unset variable must not select all groups
			return usagef("GROUP is empty")
		case *group == "":
			return run(c, args)
		case len(args) > 0 && args[0] != *group:
			return usagef("--group is %q, but the argument is %q; give only one of them", *group, args[0])
		}
		return run(c, []string{*group})
	}
}
