package app_test

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const repository = "../.."

// storedHint is a part of the state at feature level 1, so it cannot change.
const storedHint = "create the template first: paceline template put %s …"

// Each command that the documentation, the help or a hint prints exists, with
// its flags and arguments.
func TestPrintedCommandsExist(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	trees := commandTrees{used: map[*cobra.Command]bool{}}
	n := 0
	check := func(t *testing.T, where, line string, whole bool) {
		t.Helper()
		for _, args := range calls(t, where, line) {
			n++
			if err := trees.parse(args, whole); err != nil {
				t.Errorf("%s: paceline %s\n\t%v", where, strings.Join(args, " "), err)
			}
		}
	}
	t.Run("help", func(t *testing.T) {
		var walk func(*cobra.Command)
		walk = func(c *cobra.Command) {
			check(t, c.CommandPath()+" --help", c.Example, true)
			for _, span := range spans(c.Long) {
				check(t, c.CommandPath()+" --help", span, false)
			}
			for _, sub := range c.Commands() {
				walk(sub)
			}
		}
		walk(app.NewRoot(cli.Options{}))
	})
	t.Run("documents", func(t *testing.T) {
		for _, file := range files(t, ".md") {
			raw, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			eachShown(string(raw), func(text string, whole bool) { check(t, file, text, whole) })
		}
	})
	t.Run("hints", func(t *testing.T) {
		for _, file := range files(t, ".go") {
			for _, text := range stringsOf(t, file) {
				if text == storedHint {
					continue
				}
				for _, span := range spans(text) {
					check(t, file, span, false)
				}
				if _, command, ok := strings.Cut(text, ": paceline "); ok {
					check(t, file, "paceline "+command, !strings.Contains(command, "…"))
				}
			}
		}
	})
	if n < 150 {
		t.Errorf("only %d commands were found", n)
	}
}

// A wrong command is found in a block, in a transcript and in a sentence.
func TestPlantedCommands(t *testing.T) {
	trees := commandTrees{used: map[*cobra.Command]bool{}}
	for document, want := range map[string]int{
		"```sh\npaceline group list\n```\nSee `paceline group scale`.": 0,
		"```sh\npaceline group list --planted\n```":                    1,
		"```sh\nbin/paceline group scale\n```":                         1,
		"```\n$ paceline group planted\npaceline is output here\n```":  1,
		"See `paceline planted` and `paceline agent --planted`.":       2,
	} {
		found := 0
		eachShown(document, func(text string, whole bool) {
			for _, args := range calls(t, "planted", text) {
				if trees.parse(args, whole) != nil {
					found++
				}
			}
		})
		if found != want {
			t.Errorf("%d wrong commands found, %d planted, in\n%s", found, want, document)
		}
	}
}

// eachShown visits the blocks of commands in a document, which are whole, and the commands in its sentences.
func eachShown(document string, visit func(text string, whole bool)) {
	for i, text := range strings.Split(document, "```") {
		if i%2 == 1 {
			if atPrompt.MatchString(text) { // and not a drawing, or Go
				visit(transcript(text), true)
			}
			continue
		}
		for _, span := range spans(text) {
			visit(span, false)
		}
	}
}

// commandTrees hands out commands whose flags have not been parsed yet. Building a tree is
// slow, so each serves one line for every command that it has.
type commandTrees struct {
	roots []*cobra.Command
	used  map[*cobra.Command]bool
}

func (trees *commandTrees) find(args []string) (*cobra.Command, []string, error) {
	for i := 0; ; i++ {
		if i == len(trees.roots) {
			root := app.NewRoot(cli.Options{Out: io.Discard, Err: io.Discard})
			root.InitDefaultHelpCmd()
			root.InitDefaultCompletionCmd()
			trees.roots = append(trees.roots, root)
		}

		c, rest, err := trees.roots[i].Find(args)
		if err != nil || !trees.used[c] {
			trees.used[c] = true
			return c, rest, err
		}
	}
}

// parse reads a command line as the binary does, and stops before it would run.
// A mention in a sentence may leave out arguments, and the last flag's value.
func (trees *commandTrees) parse(args []string, whole bool) error {
	if slices.Contains(args, "--cluster") { // all commands of a tree share this flag, which accepts only one value
		trees = &commandTrees{used: map[*cobra.Command]bool{}}
	}

	c, rest, err := trees.find(args)
	if err != nil {
		return err
	}
	c.InitDefaultHelpFlag()
	err = c.ParseFlags(rest)
	if _, noValue := errors.AsType[*pflag.ValueRequiredError](err); noValue && !whole {
		return nil
	}
	if errors.Is(err, pflag.ErrHelp) { // --help-all
		return nil
	}
	if err != nil {
		return err
	}
	given := c.Flags().Args()
	if help, _ := c.Flags().GetBool("help"); help || !whole && (len(given) == 0 || !c.HasSubCommands()) {
		return nil
	}
	if c.HasSubCommands() && len(given) > 0 {
		return c.RunE(c, given) // a noun without its verb: says which verbs there are
	}
	return c.ValidateArgs(given)
}

// calls returns the arguments of each call of paceline in a piece of shell.
func calls(t *testing.T, where, text string) [][]string {
	t.Helper()
	text = strings.NewReplacer("…", "", "%d", "1").Replace(text)
	file, err := syntax.NewParser().Parse(strings.NewReader(text), where)
	if err != nil {
		t.Errorf("%s: %q is no shell: %v", where, text, err)
		return nil
	}
	cfg := &expand.Config{
		Env:      expand.ListEnviron("IFS= ", "i=1", "PACELINE_INSTANCE=x", "PACELINE_API=x"),
		CmdSubst: func(w io.Writer, _ *syntax.CmdSubst) error { _, err := io.WriteString(w, "x"); return err },
	}
	var list [][]string
	syntax.Walk(file, func(n syntax.Node) bool {
		call, ok := n.(*syntax.CallExpr)
		if !ok || len(call.Args) == 0 {
			return true
		}
		words, err := expand.Fields(cfg, call.Args...)
		if err != nil {
			t.Errorf("%s: %q: %v", where, text, err)
		} else if path.Base(words[0]) == "paceline" {
			list = append(list, words[1:])
		}
		return true
	})
	return list
}

var (
	span     = regexp.MustCompile("`((?:\\S*/)?paceline( [^`<]+)?)`")
	atPrompt = regexp.MustCompile(`(?m)^\s*(\$ )?(\S*/)?paceline [a-z]`)
)

// spans returns the commands that a text mentions between backticks.
func spans(text string) []string {
	var list []string
	for _, m := range span.FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

// transcript keeps the commands of a block: where some lines begin with a
// prompt, the others are output.
func transcript(block string) string {
	_, block, _ = strings.Cut(block, "\n") // the language
	if !strings.Contains(block, "$ ") {
		return block
	}
	var out strings.Builder
	more := false
	for line := range strings.Lines(block) {
		command, prompted := strings.CutPrefix(strings.TrimSpace(line), "$ ")
		if prompted || more {
			out.WriteString(command + "\n")
			more = strings.HasSuffix(command, `\`)
		}
	}
	return out.String()
}

// files lists the files of the repository that users get to see something of.
func files(t *testing.T, suffix string) []string {
	t.Helper()
	var list []string
	err := filepath.WalkDir(repository, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == "testdata" || d.Name() == "adr" || strings.HasPrefix(d.Name(), ".") && path != repository) {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, suffix) && !strings.HasSuffix(path, "_test.go") {
			list = append(list, path)
		}
		return err
	})
	if err != nil || len(list) == 0 {
		t.Fatal(suffix, err)
	}
	return list
}

// stringsOf returns the string literals of a Go file.
func stringsOf(t *testing.T, file string) []string {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	ast.Inspect(f, func(n ast.Node) bool {
		if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
			if text := textOf(sum); endsInArgument.MatchString(text) {
				list = append(list, text)
				return false
			}
		}
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			list = append(list, textOf(lit))
		}
		return true
	})
	return list
}

// endsInArgument matches a hint whose command gets an argument by concatenation.
var endsInArgument = regexp.MustCompile(`: paceline [a-z -]+ %s[^\n]*$`)

// textOf is the text of a concatenation, with %s for each part that is not a literal.
func textOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		return textOf(e.X) + textOf(e.Y)
	}
	return "%s"
}
