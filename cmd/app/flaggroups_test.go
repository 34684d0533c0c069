package app_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
)

// maxUngrouped is the most flags that a command's help may list without headings.
const maxUngrouped = 15

// In the help of a command with many flags, each flag appears once, under the heading of its group.
func TestManyFlagsAreGrouped(t *testing.T) {
	checked := 0
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}

		var flags []*pflag.Flag
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				flags = append(flags, f)
			}
		})
		if len(flags) <= maxUngrouped {
			return
		}

		checked++
		headings := headingsByFlag(c.UsageString())
		for _, f := range flags {
			group, got := f.Annotations[command.FlagGroupAnnotation], headings[f.Name]
			if len(group) == 0 {
				t.Errorf("%s: --%s is in no group; add it to the command's command.FlagGroup table", c.CommandPath(), f.Name)
			} else if len(got) != 1 || got[0] != group[0]+" Flags:" {
				t.Errorf("%s: --%s is listed under %q, want once under %q", c.CommandPath(), f.Name, got, group[0])
			}
		}
	}
	walk(app.NewRoot(cli.Options{}))

	if checked < 10 {
		t.Errorf("only %d commands with many flags were found", checked)
	}
}

var flagLine = regexp.MustCompile(`^  (?:-\w,|   ) --([a-z0-9-]+)`)

// headingsByFlag returns the headings under which a usage text lists each flag.
func headingsByFlag(usage string) map[string][]string {
	headings := map[string][]string{}
	for section := range strings.SplitSeq(usage, "\n\n") {
		heading, body, _ := strings.Cut(section, "\n")
		if heading == "Examples:" {
			continue
		}
		for line := range strings.Lines(body) {
			if m := flagLine.FindStringSubmatch(line); m != nil {
				headings[m[1]] = append(headings[m[1]], heading)
			}
		}
	}
	return headings
}
