package cli

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// dockerVerbs has the commands that do the job of Docker's usual ones. Verbs of the same name are found without it.
var dockerVerbs = map[string][]string{
	"attach":    {"exec", "logs"},
	"build":     {"deploy"},
	"container": {"instance"},
	"image":     {"artifact"},
	"images":    {"artifact list"},
	"info":      {"status"},
	"inspect":   {"group get", "instance get", "template get"},
	"kill":      {"instance stop", "group scale"},
	"ls":        {"group list", "instance list"},
	"port":      {"service list"},
	"ps":        {"instance list"},
	"push":      {"deploy", "artifact upload"},
	"rm":        {"group delete", "instance stop"},
	"rmi":       {"artifact delete"},
	"stack":     {"compose"},
	"start":     {"group scale"},
	"stats":     {"top"},
	"stop":      {"group scale"},
	"swarm":     {"cluster"},
	"system":    {"status"},
	"unpause":   {"group resume"},
}

// maxListedCommands is the most suggestions that get a line each.
const maxListedCommands = 5

// plainWord matches an argument that needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w.:/=-]+$`)

// errUnknownCommand returns the error for arguments whose first is no top-level command. Its hint names the commands
// that have this verb, or else those with a similar name.
func errUnknownCommand(root *cobra.Command, args []string) error {
	meant := meantCommands(root, args[0])
	if len(meant) == 0 {
		return command.RunNoun(root, args)
	}
	return exit.Usagef("unknown command %q for %q", args[0], root.Name()).WithHint(suggest(meant, args))
}

// helpWithSuggestions returns the help function of all commands. Asked about a verb without its noun, it names the commands
// that have this verb, and shows the help of a single one.
func helpWithSuggestions(root *cobra.Command, showHelp func(*cobra.Command, []string)) func(*cobra.Command, []string) {
	return func(cmd *cobra.Command, line []string) {
		word := helpSubject(root)
		meant := meantCommands(root, word)
		isTopLevel := slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return c.Name() == word })
		if cmd != root || isTopLevel || len(meant) == 0 {
			showHelp(cmd, line)
			return
		}

		out := root.OutOrStdout()
		_, _ = output.Printf(out, "%q is no top-level command; ", word)
		_, _ = io.WriteString(out, suggest(meant, []string{word})+"\n")
		if len(meant) == 1 {
			_, _ = io.WriteString(out, "\n")
			showHelp(meant[0], line)
		}
	}
}

// helpSubject returns the word of `paceline WORD --help` or of `paceline help WORD`, or "".
func helpSubject(root *cobra.Command) string {
	help, _, _ := root.Find([]string{"help"})
	return cmp.Or(root.Flags().Arg(0), help.Flags().Arg(0))
}

// suggest returns the hint that names some commands.
func suggest(meant []*cobra.Command, args []string) string {
	switch {
	case len(meant) == 1:
		return "did you mean: " + commandLine(meant[0], args)
	case len(meant) <= maxListedCommands:
		return "did you mean one of these?" + describeCommands(meant, args)
	}
	return fmt.Sprintf("did you mean: %s\n  other commands with this verb: %s", commandLine(meant[0], args), parentsOf(meant[1:]))
}

// meantCommands returns the commands that a word may stand for, the likeliest first.
func meantCommands(root *cobra.Command, word string) (meant []*cobra.Command) {
	singular := strings.TrimSuffix(word, "s")
	for _, path := range slices.Concat(dockerVerbs[word], []string{singular}) {
		cmd, rest, _ := root.Find(strings.Fields(path))
		if cmd != root && len(rest) == 0 && !slices.Contains(meant, cmd) {
			meant = append(meant, cmd)
		}
	}

	verbs := verbsNamed(root, word)
	rank := func(c *cobra.Command) int { return slices.Index([]string{"instance", "group"}, c.Parent().Name()) }
	slices.SortStableFunc(verbs, func(a, b *cobra.Command) int { return cmp.Compare(rank(b), rank(a)) })
	return append(meant, verbs...)
}

// verbsNamed returns the commands with a name at any depth below a noun.
func verbsNamed(noun *cobra.Command, name string) (verbs []*cobra.Command) {
	for _, cmd := range noun.Commands() {
		if cmd.Hidden {
			continue
		}

		if cmd.Name() == name || cmd.HasAlias(name) {
			verbs = append(verbs, cmd)
		}
		verbs = append(verbs, verbsNamed(cmd, name)...)
	}
	return verbs
}

// commandLine returns a command with the user's arguments if they were meant for its verb, and otherwise with its placeholders.
func commandLine(cmd *cobra.Command, args []string) string {
	word, given := args[0], args[1:]
	needsQuotes := slices.ContainsFunc(given, func(arg string) bool { return !plainWord.MatchString(arg) })
	if cmd.Name() == word && !needsQuotes && cmd.ValidateArgs(given) == nil {
		return strings.Join(append([]string{cmd.CommandPath()}, given...), " ")
	}
	return cmd.Parent().CommandPath() + " " + cmd.Use
}

func describeCommands(commands []*cobra.Command, args []string) string {
	width := 0
	for _, cmd := range commands {
		width = max(width, len(commandLine(cmd, args)))
	}

	var lines strings.Builder
	for _, cmd := range commands {
		summary, _, _ := strings.Cut(cmd.Short, ";")
		_, _ = output.Printf(&lines, "\n  %-*s   %s", width, commandLine(cmd, args), summary)
	}
	return lines.String()
}

func parentsOf(verbs []*cobra.Command) string {
	var names []string
	for _, verb := range verbs {
		_, name, _ := strings.Cut(verb.Parent().CommandPath(), " ")
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
