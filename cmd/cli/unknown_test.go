package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// hintOfUnknown runs a command line that has no top-level command, and returns its hint.
func hintOfUnknown(t *testing.T, root *cobra.Command, args ...string) string {
	t.Helper()
	var out strings.Builder
	root.SetErr(&out)

	code := cli.Run(t.Context(), root, args)
	message, hint, _ := strings.Cut(out.String(), "\nhint: ")
	if code != exit.Usage || !strings.Contains(message, `unknown command "`+args[0]+`"`) {
		t.Errorf("%q: exit code %d, and %s", args, code, out.String())
	}
	return hint
}

func TestAnUnknownCommandNamesTheFullOne(t *testing.T) {
	for line, want := range map[string]string{
		"rollback web":        `^did you mean: paceline group rollback web\n$`,
		"rollback web --wait": `^did you mean: paceline group rollback web\n$`,
		"scale web 3":         `^did you mean: paceline group scale web 3\n$`,
		"scale web":           `^did you mean: paceline group scale NAME SIZE\n$`,
		"rollback $web":       `^did you mean: paceline group rollback NAME\n$`,
		"ps -a":               `\n  paceline instance list \[GROUP\] +List instances\n  paceline compose ps `,
		"stop web":            `\n  paceline group scale NAME SIZE .*\n  paceline instance stop web `,
		"delete web":          `^did you mean: paceline group delete web\n  other commands with this verb: artifact, backup schedule, `,
		"nodes":               `^did you mean: paceline node\n$`,
		"grup list":           `^did you mean: paceline group\b`,
		"xyzzy --wait":        `^see: paceline --help\n$`,
	} {
		hint := hintOfUnknown(t, cli.New(cli.Options{}), strings.Fields(line)...)
		if !regexp.MustCompile(want).MatchString(hint) {
			t.Errorf("%s: got %q, want %s", line, hint, want)
		}
	}
}

func TestTheHelpOfAVerbNamesItsCommand(t *testing.T) {
	for line, want := range map[string]string{
		"rollback --help":  `(?s)^"rollback" is no top-level command; did you mean: paceline group rollback NAME\n\n.*Usage:\n  paceline group rollback`,
		"help rollback":    `(?s)^"rollback" .*Usage:\n  paceline group rollback`,
		"ps -h":            `^"ps" is no top-level command; did you mean one of these\?\n  paceline instance list `,
		"xyzzy --help":     `^Paceline runs`,
		"help":             `^Paceline runs`,
		"--help group":     `^Paceline runs`,
		"group ps --help":  `^Manage groups`,
		"help group scale": `^Set a group's desired size`,
	} {
		var out strings.Builder
		code := cli.Run(t.Context(), cli.New(cli.Options{Out: &out}), strings.Fields(line))
		if code != exit.OK || !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("%s: exit code %d, and %.300q; want %s", line, code, out.String(), want)
		}
	}
}

func TestEveryVerbNamesItsCommand(t *testing.T) {
	root := cli.New(cli.Options{})

	for _, noun := range root.Commands() {
		for _, verb := range noun.Commands() {
			topLevel, _, _ := root.Find([]string{verb.Name()})
			if topLevel != root || verb.Hidden {
				continue
			}

			hint := cli.ErrUnknownCommand(root, []string{verb.Name()}).(*exit.UsageError).Hint
			if !regexp.MustCompile(verb.CommandPath() + `|[:,] ` + noun.Name() + `(,|$)`).MatchString(hint) {
				t.Errorf("%s is not in %q", verb.CommandPath(), hint)
			}
		}
	}

	for word, paths := range cli.DockerVerbs {
		for _, path := range paths {
			if hint := cli.ErrUnknownCommand(root, []string{word}).(*exit.UsageError).Hint; !strings.Contains(hint, "paceline "+path) {
				t.Errorf("%s: %s is not in %q", word, path, hint)
			}
		}
	}
}
