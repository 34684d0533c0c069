package command

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// FlagGroupAnnotation is the annotation of a flag that holds the title of its group.
const FlagGroupAnnotation = "group"

// FlagGroup is a heading in a command's help, with the flags listed under it.
type FlagGroup struct {
	Title string
	Flags []string
}

// GroupFlags makes the help of a command without subcommands list its flags under headings.
// Call it once all flags are defined. Commands share groups, so names that this one lacks are
// skipped. Flags in no group are listed last.
func GroupFlags(cmd *cobra.Command, groups []FlagGroup) {
	for _, g := range groups {
		for _, name := range g.Flags {
			_ = cmd.Flags().SetAnnotation(name, FlagGroupAnnotation, []string{g.Title})
		}
	}

	// A usage template would be shorter, but it keeps the linker from dropping unused methods.
	cmd.SetUsageFunc(func(c *cobra.Command) error {
		ShortenBoolFlags(c)
		_, err := io.WriteString(c.OutOrStderr(), groupedUsage(c, groups))
		return err
	})
}

// groupedUsage is cobra's usage text with one section for each group of flags.
func groupedUsage(c *cobra.Command, groups []FlagGroup) string {
	var b strings.Builder
	_, _ = output.Printf(&b, "Usage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), output.Verbatim(c.Example))
	section := func(title string, flags *pflag.FlagSet) {
		if flags.HasAvailableFlags() {
			_, _ = output.Printf(&b, "\n%s:\n%s", title, output.Verbatim(flags.FlagUsages()))
		}
	}

	local := c.LocalFlags()
	for _, g := range groups {
		members := &pflag.FlagSet{} // unsorted
		for _, name := range g.Flags {
			if f := local.Lookup(name); f != nil {
				members.AddFlag(f)
			}
		}
		section(g.Title+" Flags", members)
	}

	rest := &pflag.FlagSet{}
	local.VisitAll(func(f *pflag.Flag) {
		if f.Annotations[FlagGroupAnnotation] == nil {
			rest.AddFlag(f)
		}
	})
	section("Other Flags", rest)
	section("Global Flags", c.InheritedFlags())
	return b.String()
}
