package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// helpAllFlag is the global flag that prints a command's full help.
const helpAllFlag = "help-all"

// Everyday is the part of a command's help that --help prints. --help-all prints the full help.
type Everyday struct {
	// Paragraphs is the number of paragraphs from the start of the description, and Examples the number of lines of examples.
	Paragraphs, Examples int
	// Commands are paths below the command, such as "cluster create", in the order of the help.
	Commands []string
	// Flags may include global ones.
	Flags []command.FlagGroup
}

// helpPrinter chooses between a command's everyday help and its full help.
type helpPrinter struct {
	everyday map[string]Everyday
	// printFull is cobra's help function.
	printFull func(*cobra.Command, []string)
	wantsAll  bool
}

// addHelp gives a root command its help function, the flag --help-all, and the flag --all of the command help.
func addHelp(root *cobra.Command, everyday map[string]Everyday) {
	h := &helpPrinter{everyday: everyday, printFull: root.HelpFunc()}
	root.SetHelpFunc(helpWithSuggestions(root, h.print))

	const usage = "show the help with all commands and flags"
	root.PersistentFlags().BoolFunc(helpAllFlag, usage, func(string) error {
		h.wantsAll = true
		return pflag.ErrHelp
	})

	root.InitDefaultHelpCmd()
	if help, _, _ := root.Find([]string{"help"}); help != root { // cobra makes none for a root without commands
		help.Flags().BoolVar(&h.wantsAll, "all", false, usage)
		root.RemoveCommand(help) // cobra adds it again when it runs
	}
}

func (h *helpPrinter) print(cmd *cobra.Command, line []string) {
	cmd.Flag(helpAllFlag).Hidden = true // only a help that omits something names it, in its last line

	everyday, isShortened := h.everyday[cmd.CommandPath()]
	if h.wantsAll || !isShortened {
		h.printFull(cmd, line)
		return
	}

	command.ShortenBoolFlags(cmd)
	_, _ = io.WriteString(cmd.OutOrStdout(), everyday.text(cmd))
}

// text returns the everyday help of a command. It skips the names that the command lacks.
func (e Everyday) text(cmd *cobra.Command) string {
	var b strings.Builder
	section := func(title, body string) {
		if body != "" {
			_, _ = output.Printf(&b, "\n%s:\n%s\n", title, output.Verbatim(strings.TrimRight(body, "\n")))
		}
	}

	b.WriteString(firstParts(cmp.Or(cmd.Long, cmd.Short), "\n\n", e.Paragraphs) + "\n")
	if cmd.HasSubCommands() {
		section("Usage", "  "+cmd.CommandPath()+" COMMAND [--help]")
	} else {
		section("Usage", "  "+cmd.UseLine())
	}
	section("Examples", firstParts(cmd.Example, "\n", e.Examples))
	section("Everyday Commands", listCommands(cmd, e.Commands))
	for _, group := range e.Flags {
		section(group.Title+" Flags", listFlags(cmd, group.Flags))
	}

	showAll := cmd.CommandPath() + " --" + helpAllFlag
	if !cmd.HasParent() {
		showAll = cmd.Name() + " help --all"
	}
	_, _ = output.Printf(&b, "\nFor the full help, with %s: %s\n", e.omitted(cmd), showAll)
	return b.String()
}

// omitted counts what only the full help lists, as in "12 more commands and 6 more flags".
func (e Everyday) omitted(cmd *cobra.Command) string {
	commands := 0
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && !slices.Contains(e.Commands, sub.Name()) {
			commands++
		}
	}

	flags := 0
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		isListed := slices.ContainsFunc(e.Flags, func(g command.FlagGroup) bool { return slices.Contains(g.Flags, f.Name) })
		if !isListed && !f.Hidden && f.Name != "help" {
			flags++
		}
	})

	if commands == 0 {
		return format.Count(flags, "more flag")
	}
	return format.Count(commands, "more command") + " and " + format.Count(flags, "more flag")
}

// firstParts returns a text up to its nth separator.
func firstParts(text, separator string, n int) string {
	parts := strings.Split(text, separator)
	return strings.Join(parts[:min(n, len(parts))], separator)
}

func listCommands(parent *cobra.Command, paths []string) string {
	width := 0
	for _, path := range paths {
		width = max(width, len(path))
	}

	var lines strings.Builder
	for _, path := range paths {
		if cmd, rest, _ := parent.Find(strings.Fields(path)); len(rest) == 0 {
			_, _ = output.Printf(&lines, "  %-*s  %s\n", width, path, cmd.Short)
		}
	}
	return lines.String()
}

func listFlags(cmd *cobra.Command, names []string) string {
	flags := &pflag.FlagSet{} // unsorted
	for _, name := range names {
		if f := cmd.Flag(name); f != nil {
			flags.AddFlag(f)
		}
	}
	return flags.FlagUsages()
}
