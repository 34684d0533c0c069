package cli_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

type auditKey struct{}

// hostile sets the variables with text that tries to control a terminal, and puts it into the audit trail.
func hostile(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Setenv("BAD", "a\x1b[2J\r\nforged\x7f\u009b\u202e")
	ts.Setenv("ODD", "a\u009b\u202e")

	bad := ts.Getenv("BAD")
	trail := ts.Value(auditKey{}).(*httpapitest.Audit)
	trail.Note(fsm.AuditRecord{Actor: bad, Route: bad, Name: bad, Request: bad, Program: bad})
}

var untamed = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f-\x{9f}\x{202e}]|\nforged`)

// runTame runs paceline, and fails if hostile text reaches its output.
func runTame(ts *testscript.TestScript, args []string) (status int, output string) {
	workDir.Lock()
	defer workDir.Unlock()
	back, err := os.Getwd()
	ts.Check(err)
	ts.Check(os.Chdir(ts.MkAbs(".")))
	defer func() { ts.Check(os.Chdir(back)) }()

	var stdout, stderr bytes.Buffer
	root := cli.New(cli.Options{In: strings.NewReader(""), Out: &stdout, Err: &stderr, Env: ts.Getenv, Args: args})
	status = cli.Run(context.Background(), root, args)

	output = stdout.String() + stderr.String()
	if untamed.MatchString(output) {
		ts.Fatalf("paceline %q printed %q", args, output)
	}
	return status, output
}

// tame N COMMAND ARGS… is code for a command that gets or shows hostile text.
func tame(ts *testscript.TestScript, _ bool, args []string) {
	status, output := runTame(ts, args[1:])
	if strconv.Itoa(status) != args[0] {
		ts.Fatalf("paceline %q: exit code %d: %s", args[1:], status, output)
	}
	_, err := ts.Stdout().Write([]byte(output))
	ts.Check(err)
}

// sweep runs every command that only shows something, also those added later, with each name of the script.
func sweep(ts *testscript.TestScript, _ bool, _ []string) {
	verbs := []string{"list", "get", "status", "why", "activities", "decisions", "versions", "suspensions", "stats", "runs", "events", "top", "verify"}
	names := [][]string{nil, {"web"}, {"odd"}, {"n1"}, {"orders"}, {ts.Getenv("ONE")}, {"web", "nightly"}, {"web", "1"}}
	showing := 0

	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, child := range c.Commands() {
			visit(child)
		}
		if !slices.Contains(verbs, c.Name()) {
			return
		}
		flags := []string{"-o", "wide"}
		if c.Name() == "top" {
			flags = append(flags, "--every", "200ms")
		}

		for _, name := range names {
			if c.ValidateArgs(name) != nil {
				continue
			}
			_, output := runTame(ts, slices.Concat(strings.Fields(c.CommandPath())[1:], name, flags))
			if strings.Contains(output, `\u202e`) {
				showing++
			}
		}
	}
	visit(cli.New(cli.Options{}))

	if showing < 10 {
		ts.Fatalf("only %d commands showed the planted text", showing)
	}
}

func TestOnlyAFormatBeginsALine(t *testing.T) {
	type reason string
	const text = "a\nb"

	var out strings.Builder
	_, _ = output.Printf(&out, "%s %v %v %q|%*s|%.1f\n", reason(text), errors.New(text), []string{text}, text, 3, "x", 0.25)
	if want := `a\nb a\nb [a\nb] "a\nb"|  x|0.2` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
