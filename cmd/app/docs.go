package app

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/handbook"
	"github.com/pacelinehq/paceline/docs"
	"github.com/pacelinehq/paceline/fsm"
)

// manual is the manual of this release, for `paceline docs` and the web UI.
var manual = handbook.New(docs.Pages)

// maxTextWidth is the length of the longest line that is easy to read.
const maxTextWidth = 100

func docsCommand() *cobra.Command {
	var onlySearch bool
	cmd := &cobra.Command{
		Use:   "docs [TOPIC | WORD...]",
		Short: "Read or search the manual",
		Long: `Print a page of this release's manual, or search it. It needs no cluster and no network.

Without an argument, it prints the table of contents. A topic is a page, or a page with one of its
headings after a #. Links show their topics in square brackets. Anything that is no topic is searched for.

The web UI shows the same pages.`,
		Example: `  paceline docs
  paceline docs sessions | less
  paceline docs 'autoscaling#scale-on-cpu'
  paceline docs restore a backup
  paceline docs --search sessions
  paceline docs -- --scale-on`,
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return manual.Names(), cobra.ShellCompDirectiveNoFileComp
		},
		PreRunE: cli.CheckFormat,
		RunE: func(cmd *cobra.Command, args []string) error {
			words := strings.Join(args, " ")
			text, isTopic := manual.Read(cmp.Or(words, handbook.Index))
			if onlySearch || !isTopic {
				return printSearch(cmd, words)
			}
			if strings.Contains(words, "#") && !strings.Contains(text.Topic, "#") {
				fmt.Fprintln(cmd.ErrOrStderr(), "note: the page has no such heading, so this is the whole page")
			}

			if isWritten, err := cli.Encode(cmd, text); isWritten || err != nil {
				return err
			}
			_, err := io.WriteString(cmd.OutOrStdout(), text.Format(textWidth()))
			return err
		},
	}
	cmd.Flags().BoolVarP(&onlySearch, "search", "s", false, "search for the words, even if a page has that name")
	return cmd
}

func printSearch(cmd *cobra.Command, words string) error {
	if words == "" {
		return exit.Usagef("--search needs words to search for")
	}
	if len(words) > handbook.MaxQuery {
		return exit.Usagef("a search may have at most %d bytes", handbook.MaxQuery)
	}

	hits := manual.Search(words)
	if len(hits) == 0 {
		return fsm.Errorf(fsm.NotFound, "", "", "the manual has nothing about %q", words).WithHint("see its table of contents: paceline docs")
	}
	if isWritten, err := cli.Encode(cmd, map[string]any{"items": hits}); isWritten || err != nil {
		return err
	}

	var entries []string
	for _, hit := range hits {
		entries = append(entries, fmt.Sprintf("%s\n  %s\n  paceline docs '%s'\n", hit.Title, hit.Excerpt, hit.Topic))
	}
	_, err := io.WriteString(cmd.OutOrStdout(), strings.Join(entries, "\n"))
	return err
}

// textWidth asks standard error for the terminal's size, because standard output may be a pipe to a pager.
func textWidth() int {
	columns, _, err := term.GetSize(os.Stderr.Fd())
	if err != nil || columns == 0 {
		return maxTextWidth
	}
	return min(columns, maxTextWidth)
}
