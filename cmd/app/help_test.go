package app_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// noTopic is cobra's heading for commands without a group.
const noTopic = "Additional Commands:"

func TestHelpLeadsWithEverydayCommands(t *testing.T) {
	afterExamples := regexp.MustCompile(`Examples:\n(.+\n)+\nEveryday:\n(  (new|dev|deploy|status|logs|apply) .+\n){6}\n`)
	if help := rootHelp(t); !afterExamples.MatchString(help) {
		t.Errorf("the everyday commands do not come first:\n%s", help)
	}
}

func TestEveryCommandHasATopic(t *testing.T) {
	if _, rest, found := strings.Cut(rootHelp(t), noTopic); found {
		t.Errorf("add these commands to the topics in help.go:%s", rest)
	}

	planted := &cobra.Command{Use: "planted", Run: func(*cobra.Command, []string) {}}
	if !strings.Contains(rootHelp(t, planted), noTopic) {
		t.Error("a planted command without a topic went unnoticed")
	}
}

func rootHelp(t *testing.T, added ...*cobra.Command) string {
	t.Helper()
	var out strings.Builder
	root := app.NewRoot(cli.Options{Out: &out, Err: &out})
	root.AddCommand(added...)

	if code := cli.Run(t.Context(), root, []string{"--help"}); code != exit.OK {
		t.Fatalf("exit code %d:\n%s", code, out.String())
	}
	return out.String()
}
