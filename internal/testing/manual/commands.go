package manual

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/node/config"
)

// commands renders the global flags, an index, and a section for each command that is not hidden.
func commands(root *cobra.Command) string {
	var page strings.Builder
	fmt.Fprintf(&page, "## Global flags\n\n%s\n", flagTable(root.PersistentFlags()))

	index := newTable("command", "description")
	for _, c := range visible(root) {
		index.row(fmt.Sprintf("[%s](#paceline-%[1]s)", c.Name()), prose(c.Short))
	}
	fmt.Fprintf(&page, "## Commands\n\n%s\n", index)

	for _, c := range visible(root) {
		writeCommand(&page, c, "##")
	}
	return page.String()
}

// visible returns the subcommands that the help lists, without those that cobra adds when it runs.
func visible(c *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool {
		return !sub.IsAvailableCommand() || (!c.HasParent() && sub.Name() == "completion")
	})
}

func writeCommand(page *strings.Builder, c *cobra.Command, heading string) {
	fmt.Fprintf(page, "%s %s\n\n", heading, c.CommandPath())
	if !strings.HasPrefix(c.Long, c.Short) {
		fmt.Fprintf(page, "%s.\n\n", prose(c.Short))
	}
	if !c.HasAvailableSubCommands() {
		fmt.Fprintf(page, "```text\nUsage: %s %s\n```\n\n", c.Parent().CommandPath(), c.Use)
	}
	writeHelpText(page, c.Long)
	if len(c.Aliases) > 0 {
		fmt.Fprintf(page, "Aliases: `%s`.\n\n", strings.Join(c.Aliases, "`, `"))
	}

	switch {
	case c.CommandPath() == "paceline agent":
		page.WriteString("[Configuration](configuration.md) lists its flags.\n\n")
	case c.LocalFlags().HasAvailableFlags():
		writeFlags(page, c.LocalFlags())
	}
	if c.Example != "" && !c.HasAvailableSubCommands() {
		example := strings.ReplaceAll("\n"+c.Example, "\n  ", "\n")
		fmt.Fprintf(page, "```sh%s\n```\n\n", strings.TrimRight(example, "\n"))
	}

	for _, sub := range visible(c) {
		writeCommand(page, sub, heading+"#")
	}
}

// writeHelpText writes paragraphs as prose, and those with indented lines verbatim.
func writeHelpText(page *strings.Builder, text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		switch {
		case paragraph == "":
		case strings.Contains("\n"+paragraph, "\n "):
			fmt.Fprintf(page, "```text\n%s\n```\n\n", paragraph)
		default:
			fmt.Fprintf(page, "%s\n\n", prose(paragraph))
		}
	}
}

// writeFlags writes one table of flags, or one for each heading of the command's help.
func writeFlags(page *strings.Builder, flags *pflag.FlagSet) {
	groups := map[string]*pflag.FlagSet{}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		title := cmp.Or(f.Annotations[command.FlagGroupAnnotation]...)
		if groups[title] == nil {
			groups[title] = &pflag.FlagSet{}
		}
		groups[title].AddFlag(f)
	})

	for _, title := range slices.Sorted(maps.Keys(groups)) {
		if title != "" {
			fmt.Fprintf(page, "**%s flags**\n\n", title)
		}
		fmt.Fprintf(page, "%s\n", flagTable(groups[title]))
	}
}

func flagTable(flags *pflag.FlagSet) *table {
	rows := newTable("flag", "default", "description")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		name, usage := describeFlag(f)
		rows.row(name, defaultOf(f), usage)
	})
	return rows
}

// describeFlag returns a flag with its type, and its description.
func describeFlag(f *pflag.Flag) (name, usage string) {
	value, usage := pflag.UnquoteUsage(f)
	name = "--" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}

	switch {
	case value == "":
	case f.NoOptDefVal != "":
		name += "[=" + value + "]"
	default:
		name += " " + value
	}
	return code(name), prose(usage)
}

// defaultOf returns a flag's default, or nothing if that is the zero value.
func defaultOf(f *pflag.Flag) string {
	if slices.Contains([]string{"0", "0s", "false", "[]"}, f.DefValue) {
		return ""
	}
	return code(f.DefValue)
}

// settings renders the flags of `paceline agent`, each with its variable and its key in the file.
func settings(root *cobra.Command) (string, error) {
	agent, _, err := root.Find([]string{"agent"})
	if err != nil {
		return "", err
	}

	rows := newTable("flag", "variable", "file key", "default", "description")
	agent.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}

		key := f.Name
		if key == "config" { // a file cannot name another file
			key = ""
		}
		value := defaultOf(f)
		name, usage := describeFlag(f)
		if text, computed, ok := strings.Cut(usage, " (default: "); ok && strings.HasSuffix(computed, ")") {
			usage, value = text, strings.TrimSuffix(computed, ")")
		}
		rows.row(name, code(config.EnvName(f.Name)), code(key), value, usage)
	})
	return rows.String(), nil
}
