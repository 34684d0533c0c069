package app_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

func TestEverydayNamesExist(t *testing.T) {
	if unknown := unknownNames(app.Everyday()); len(unknown) > 0 {
		t.Errorf("everyday.go names what does not exist: %q", unknown)
	}

	planted := map[string]cli.Everyday{
		"paceline planted": {},
		"paceline group":   {Commands: []string{"list", "list planted"}, Flags: []command.FlagGroup{{Flags: []string{"cluster", "planted"}}}},
	}
	want := []string{"paceline group --planted", "paceline group list planted", "paceline planted"}
	if unknown := unknownNames(planted); !slices.Equal(unknown, want) {
		t.Errorf("found %q, planted %q", unknown, want)
	}
}

func unknownNames(table map[string]cli.Everyday) (unknown []string) {
	commands := commandsByPath(app.CommandTree())
	for path, everyday := range table {
		cmd := commands[path]
		if cmd == nil {
			unknown = append(unknown, path)
			continue
		}

		for _, name := range everyday.Commands {
			if commands[path+" "+name] == nil {
				unknown = append(unknown, path+" "+name)
			}
		}
		for _, group := range everyday.Flags {
			for _, name := range group.Flags {
				if f := cmd.Flag(name); f == nil || f.Hidden {
					unknown = append(unknown, path+" --"+name)
				}
			}
		}
	}
	slices.Sort(unknown)
	return unknown
}

func TestLongListsAreShortened(t *testing.T) {
	table := app.Everyday()
	if long := longLists(table); len(long) > 0 {
		t.Errorf("add these commands to everyday.go: %q", long)
	}

	delete(table, "paceline deploy")
	delete(table, "paceline durable")
	if long := longLists(table); !slices.Equal(long, []string{"paceline deploy", "paceline durable"}) {
		t.Errorf("without the rows of deploy and durable, found %q", long)
	}
}

// longLists returns the commands whose --help lists many flags or verbs.
func longLists(table map[string]cli.Everyday) (long []string) {
	for path, cmd := range commandsByPath(app.CommandTree()) {
		flags := 0
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				flags++
			}
		})
		verbs := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return c.Hidden })

		if _, isShortened := table[path]; !isShortened && max(flags, len(verbs)) > maxUngrouped {
			long = append(long, path)
		}
	}
	slices.Sort(long)
	return long
}

// commandsByPath returns a command and all those below it.
func commandsByPath(root *cobra.Command) map[string]*cobra.Command {
	byPath := map[string]*cobra.Command{}
	for rest := []*cobra.Command{root}; len(rest) > 0; rest = rest[1:] {
		byPath[rest[0].CommandPath()] = rest[0]
		rest = append(rest, rest[0].Commands()...)
	}
	return byPath
}

var lastLine = regexp.MustCompile(`\nFor the full help, with (?:(\d+) more commands and )?(\d+) more flags: paceline (.+)\n$`)

// A shortened help is short, and ends with the number of further flags, and with a command that prints them.
func TestEverydayHelpLeadsToTheRest(t *testing.T) {
	const maxLines = 45

	for path := range app.Everyday() {
		short := printedBy(t, strings.TrimPrefix(path, "paceline")+" --help")
		last := lastLine.FindStringSubmatch(short)
		if last == nil || strings.Count(short, "\n") > maxLines || strings.Contains(short, "true|false") {
			t.Errorf("%s: want at most %d lines that end with the switch, and plain boolean flags:\n%s", path, maxLines, short)
			continue
		}

		full := headingsByFlag(printedBy(t, last[3]))
		delete(full, "help")
		if more := len(full) - len(headingsByFlag(short)); last[2] != strconv.Itoa(more) {
			t.Errorf("%s: the help promises %s more flags, but %q has %d more", path, last[2], last[3], more)
		}
	}
}

func TestEverydayHelpCountsTheOtherCommands(t *testing.T) {
	count := func(help string) int { return len(regexp.MustCompile(`(?m)^  [a-z-]+ +[A-Z]`).FindAllString(help, -1)) }
	short, full := printedBy(t, "group --help"), printedBy(t, "group --help-all")

	if want := fmt.Sprintf(" %d more commands ", count(full)-count(short)); !strings.Contains(short, want) {
		t.Errorf("%q is not in\n%s", want, short)
	}
}

func TestWhichHelpIsPrinted(t *testing.T) {
	const (
		shortRoot   = `^Paceline runs .*\n\nUsage:\n.*\n\nEveryday Commands:\n  new .*\n  dev .*\n  cluster create .*\n  deploy .*\n(  .*\n){1,11}\n.*help --all\n$`
		fullRoot    = `(?s)Exit codes.*\n  set-aside .*--token`
		shortDeploy = `(?s)\nFolder Flags:\n +--host .*\nGROUP Flags:.*deploy --help-all\n$`
		fullDeploy  = `(?s)Exit codes.*--shrink-window`
	)

	for line, want := range map[string]string{
		"--help":                    shortRoot,
		"help":                      shortRoot,
		"help --all":                fullRoot,
		"--help-all":                fullRoot,
		"deploy -h":                 shortDeploy,
		"help deploy":               shortDeploy,
		"deploy --help-all":         fullDeploy,
		"deploy --help --help-all":  fullDeploy,
		"deploy web . --help-all":   fullDeploy,
		"help deploy --all":         fullDeploy,
		"durable":                   `durable --help-all\n$`,
		"advise --help":             `(?s)^"advise" is no top-level command.*group advise --help-all\n$`,
		"advise --help-all":         `(?s)^"advise" is no top-level command.*--warmup`,
		"node list --help":          `(?s)^List .*\nGlobal Flags:`,
		"node list --help-all":      `(?s)^List .*\nGlobal Flags:`,
		"compose run --help-all":    `^Run a one-off command`,
		"__complete deploy --shrin": `--shrink-window`,
		"__complete deploy --help":  `--help-all`,
		"__complete set-":           `set-aside`,
	} {
		if got := printedBy(t, line); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: want %s in\n%s", line, want, got)
		}
	}
}

// printedBy returns the output of a command line that must succeed.
func printedBy(t *testing.T, line string, added ...*cobra.Command) string {
	t.Helper()
	var out strings.Builder
	args := strings.Fields(line)
	root := app.NewRoot(cli.Options{Out: &out, Err: &out, Args: args, OmitVerbs: args[0] == "agent"})
	root.AddCommand(added...)

	if code := cli.Run(t.Context(), root, args); code != exit.OK {
		t.Fatalf("%s: exit code %d:\n%s", line, code, out.String())
	}
	return out.String()
}
