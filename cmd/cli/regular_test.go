package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// exceptions are the commands that lack what all others have: a verb, a name form, the completion of an
// argument, or JSON output. TestEveryCommandIsRegular fails for a lack that is not here, and for a row that is not needed.
var exceptions = []struct{ commands, lacks, reason string }{
	{"audit autoscaler backup cluster cluster.snapshot compose decision demo history job metrics set-aside", "all verbs", "it groups actions, and names no resource"},
	{"artifact", "verb update", "an artifact is named by its content"},
	{"certificate", "verb create, verb update, verb delete", "certificates follow the hosts of HTTPS services"},
	{"durable", "verb create, verb update", "set does both"},
	{"instance", "verb create, verb update, verb delete", "a group owns its instances: launch resizes it, and stop gets a replacement"},
	{"kv session.data", "verb create, verb update", "put with --create-only or --if-revision does both"},
	{"network", "all verbs", "a machine has one, which setup and undo change"},
	{"node", "verb create, verb update", "a node joins by itself, and has its settings from its own flags"},
	{"rollout", "verb create, verb update, verb delete", "rollouts are the history of a group's changes"},
	{"runs", "verb create, verb update, verb delete", "paceline run starts one, and it then is history"},
	{"service", "verb create, verb update, verb delete", "a service is a field of its group"},
	{"session", "verb create, verb update", "the first request or session route assigns one"},
	{"session session.data", "verb list", "a session's ID is its client's credential, and is not stored"},
	{"shard", "verb create, verb update, verb delete", "keyspace reshard changes them all at once"},
	{"token", "verb update", "a token's rights never change; create another one"},
	{"volume", "verb create, verb update", "a volume is declared by its group's template"},

	{"api backup.extract cluster.create deploy durable.index durable.restore group.scale metrics.push template.diff", "name form", "the first two arguments are two things"},
	{"durable.erase durable.send", "name form", "it accepts GROUP/KEY, but takes any number of keys, so the check cannot see that"},
	{"durable.list", "form of the group", "the keys of each group need a right of their own, so nothing lists those of all"},
	{"cluster.create cluster.rename cron.create new secret.create token.create", "completion of NAME", "the name is new"},
	{"session.get session.route session.delete session.data.get session.data.put session.data.delete", "completion of SESSION", "sessions cannot be listed"},
	{"api", "completion of PATH", "any path of the API"},
	{"backup.extract", "completion of volume/GROUP", "only the encrypted file knows its volumes"},
	{"cluster.add cluster.create", "completion of TARGET", "any machine"},
	{"durable.restore", "completion of KEY", "only the encrypted file knows its keys"},
	{"durable.save-turn", "completion of ID", "the ID is optional, and durable turns prints the whole command"},
	{"durable.set", "completion of JSON", "any values"},
	{"group.scale", "completion of SIZE", "any number"},
	{"keyspace.lookup", "completion of KEY", "any key has a shard, also one that does not exist"},
	{"kv.put", "completion of VALUE", "any text"},
	{"login", "completion of URL", "no cluster is known yet"},
	{"network.remove", "completion of ADDRESS", "any address"},
	{"network.setup", "completion of MACHINE", "any address"},
	{"metrics.push", "completion of METRIC=VALUE", "any metric"},

	{"agent dev sample ui", "JSON", "a server, which has no result"},
	{"flow", "JSON", "it speaks only JSON, in lines with a test"},
	{"demo demo.compose demo.fleet demo.locks demo.shards", "JSON", "a presentation for people"},
	{"recover upgrade", "JSON", "it has JSON as keygen does, but cannot run here without the data directory of a node"},
	{"network.remove network.setup network.undo", "JSON", "it has JSON as keygen does, but needs root and a machine of its own"},
	{"cluster.add cluster.create cluster.remove cluster.upgrade", "JSON", "it has JSON as keygen does, but needs machines with sshd"},
	{"durable.restore", "JSON", "it prints as durable import does, but needs the backup of a real store"},
	{"exec compose.exec session.data.get", "JSON", "the output is the user's own, byte for byte"},
}

// verbs are those of every noun.
var verbs = []string{"list", "get", "show", "create", "update", "delete"}

// TestEveryCommandIsRegular runs each command with -o json, and then walks the command tree.
func TestEveryCommandIsRegular(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	dir, err := filepath.Abs("testdata/regular") // the working directory changes
	if err != nil {
		t.Fatal(err)
	}

	commands := scriptCommands()
	commands["json"] = printsJSON
	commands["given"] = given
	commands["remember"] = remember
	commands["regular"] = regular

	testscript.Run(t, testscript.Params{Dir: dir, Cmds: commands, Setup: func(e *testscript.Env) error {
		e.Values[printsJSONKey{}] = map[string]bool{}
		return setup(e, withAllParts)
	}})
}

// wholeTree returns the commands of the program, in a script's environment. If args name one of package cli, it has only that one.
func wholeTree(env func(string) string, in io.Reader, out, errOut io.Writer, args ...string) *cobra.Command {
	root := cli.New(cli.Options{In: in, Out: out, Err: errOut, Env: env, Version: "test", Args: args})
	if len(root.Commands()) == 1 {
		return root
	}

	for _, c := range app.CommandTree().Commands() {
		if found, _, _ := root.Find([]string{c.Name()}); found == root {
			c.GroupID = ""
			root.AddCommand(c)
		}
	}
	return root
}

// keyOf names a command as exceptions does.
func keyOf(c *cobra.Command) string { return strings.Join(strings.Fields(c.CommandPath())[1:], ".") }

// lacks lists, as "command: what", what the commands below c lack. printsJSON has those that were seen to.
func lacks(c *cobra.Command, printsJSON map[string]bool) (found []string) {
	for _, sub := range c.Commands() {
		if sub.Hidden {
			continue
		}

		var own []string
		if sub.HasSubCommands() {
			own = missingVerbs(sub)
			found = append(found, lacks(sub, printsJSON)...)
		} else {
			own = slices.Concat(missingNameForms(sub), missingCompletions(sub))
		}
		if isAction := !sub.HasSubCommands() || sub.Name() == "demo"; isAction && !printsJSON[keyOf(sub)] {
			own = append(own, "JSON")
		}

		for _, what := range own {
			found = append(found, keyOf(sub)+": "+what)
		}
	}
	return found
}

func missingVerbs(noun *cobra.Command) (missing []string) {
	for _, verb := range verbs {
		if found, _, _ := noun.Find([]string{verb}); found == noun {
			missing = append(missing, "verb "+verb)
		}
	}

	if slices.Contains(missing, "verb get") && slices.Contains(missing, "verb show") {
		return []string{"all verbs"}
	}
	return missing
}

var placeholder = regexp.MustCompile(`^\[?([A-Za-z][\w/=|]*)`)

// argumentsOf returns the placeholders of a usage line, up to its first flag or --.
func argumentsOf(c *cobra.Command) (names []string) {
	for _, word := range strings.Fields(c.Use)[1:] {
		match := placeholder.FindStringSubmatch(word)
		if match == nil {
			break
		}
		names = append(names, match[1])
	}
	return names
}

// missingNameForms expects a name of two parts to be accepted as "a b" and as "a/b", and a listing by group to
// accept no group, an argument and a flag.
func missingNameForms(c *cobra.Command) (missing []string) {
	names := argumentsOf(c)
	if c.Name() == "list" && (slices.Contains(names, "GROUP") || c.Flags().Lookup("group") != nil) {
		if c.ValidateArgs(nil) != nil || c.ValidateArgs([]string{"web"}) != nil || c.Flags().Lookup("group") == nil {
			missing = append(missing, "form of the group")
		}
	}

	words := strings.FieldsFunc(strings.Join(names, " "), func(r rune) bool { return r == ' ' || r == '/' })
	if len(words) < 2 {
		return missing
	}

	// With all arguments given, one more is too many only if the slash has separated two.
	joined := slices.Concat([]string{"a/b"}, words[2:])
	acceptsBoth := c.ValidateArgs(words) == nil && c.ValidateArgs(joined) == nil
	isSplit := c.ValidateArgs(append(joined, "more")) != nil
	if strings.Contains(c.Use, "-- COMMAND") { // the command is needed only when it runs
		isSplit = c.ValidateArgs([]string{"a"}) != nil
	}
	if !acceptsBoth || !isSplit {
		missing = append(missing, "name form")
	}
	return missing
}

// missingCompletions completes each argument after all completions of those before it, and each flag that names a resource.
func missingCompletions(c *cobra.Command) (missing []string) {
	lines := [][]string{nil}
	for _, name := range argumentsOf(c) {
		var longer [][]string
		offersFiles := c.ValidArgsFunction == nil

		for _, line := range lines {
			if c.ValidArgsFunction == nil {
				break
			}
			words, directive := c.ValidArgsFunction(c, line, "")
			offersFiles = directive == cobra.ShellCompDirectiveDefault
			for _, word := range words {
				longer = append(longer, append(slices.Clone(line), word))
			}
		}

		isFile := slices.Contains([]string{"FILE", "PATH", "DIRECTORY"}, name)
		if len(longer) == 0 && (!isFile || !offersFiles) {
			missing = append(missing, "completion of "+name)
		}
		if len(longer) == 0 {
			longer = [][]string{append(lines[0], "typed")}
		}
		lines = longer
	}

	for _, flag := range []string{"group", "node", "instance", "template", "registry-secret", "url-secret"} {
		if c.Flags().Lookup(flag) == nil {
			continue
		}

		var words []string
		if complete, exists := c.GetFlagCompletionFunc(flag); exists {
			words, _ = complete(c, nil, "")
		}
		if len(words) == 0 {
			missing = append(missing, "completion of --"+flag)
		}
	}
	return missing
}

type printsJSONKey struct{}

// printsJSON is the command "json ARGS…". It runs paceline with -o json, and expects success and nothing but JSON
// objects or arrays. Standard input has a line.
func printsJSON(ts *testscript.TestScript, _ bool, args []string) {
	workDir.Lock()
	defer workDir.Unlock()
	back, err := os.Getwd()
	ts.Check(err)
	ts.Check(os.Chdir(ts.MkAbs(".")))
	defer func() { ts.Check(os.Chdir(back)) }()

	ctx, interrupt := context.WithTimeout(context.Background(), patience)
	defer interrupt()

	out := &watchedOutput{}
	root := wholeTree(ts.Getenv, strings.NewReader("admin-token-000001\n"), io.MultiWriter(out, ts.Stdout()), ts.Stderr(), args...)
	c, _, err := root.Find(args)
	ts.Check(err)
	if c.Name() == "watch" {
		out.interrupt = interrupt
	}

	status := cli.Run(ctx, root, append([]string{"--output=json"}, args...))
	isPlanWithChanges := status == exitDiffers
	if status != 0 && !isPlanWithChanges {
		ts.Fatalf("exit code %d", status)
	}
	ts.Check(checkJSON(out.bytes))
	ts.Value(printsJSONKey{}).(map[string]bool)[keyOf(c)] = true
}

// watchedOutput keeps what a command prints, and may interrupt it then.
type watchedOutput struct {
	bytes     []byte
	interrupt func()
}

func (w *watchedOutput) Write(p []byte) (int, error) {
	w.bytes = append(w.bytes, p...)
	if w.interrupt != nil {
		w.interrupt()
	}
	return len(p), nil
}

func checkJSON(out []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(out))
	for n := 0; ; n++ {
		var value json.RawMessage
		err := decoder.Decode(&value)
		switch {
		case errors.Is(err, io.EOF) && n > 0:
			return nil
		case err != nil:
			return errors.Join(errors.New("the output is not JSON"), err)
		case value[0] != '{' && value[0] != '[':
			return errors.New("the output has a bare value")
		}
	}
}

// remember NAME sets a variable to the output of the command before.
func remember(ts *testscript.TestScript, _ bool, args []string) {
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}

// regular compares what the commands lack with the exceptions. The cluster must have one of everything.
func regular(ts *testscript.TestScript, _ bool, _ []string) {
	unused := map[string]bool{}
	for _, row := range exceptions {
		for command := range strings.FieldsSeq(row.commands) {
			for what := range strings.SplitSeq(row.lacks, ", ") {
				unused[command+": "+what] = true
			}
		}
	}

	var faults []string
	root := wholeTree(ts.Getenv, nil, io.Discard, io.Discard)
	for _, lack := range lacks(root, ts.Value(printsJSONKey{}).(map[string]bool)) {
		if !unused[lack] {
			faults = append(faults, "missing: "+lack)
		}
		delete(unused, lack)
	}
	for _, exception := range slices.Sorted(maps.Keys(unused)) {
		faults = append(faults, "needless exception: "+exception)
	}

	if faults != nil {
		ts.Fatalf("\n%s\nA command has JSON once this script runs it with json.", strings.Join(faults, "\n"))
	}
}

func TestPlantedIrregularCommands(t *testing.T) {
	root, noun := &cobra.Command{Use: "paceline"}, &cobra.Command{Use: "planted"}
	root.AddCommand(noun)
	noun.AddCommand(
		&cobra.Command{Use: "get GROUP NAME", Args: cobra.ExactArgs(2)},
		&cobra.Command{Use: "list GROUP", Args: cobra.ExactArgs(1)},
		&cobra.Command{Use: "delete GROUP/NAME", Args: cobra.ExactArgs(1)},
	)

	found := lacks(root, map[string]bool{"planted.list": true})
	for _, want := range []string{
		"planted: verb show", "planted: verb create", "planted.get: name form", "planted.delete: name form",
		"planted.list: form of the group", "planted.get: completion of NAME", "planted.get: JSON",
	} {
		if !slices.Contains(found, want) {
			t.Errorf("%q is not among %q", want, found)
		}
	}

	for _, out := range []string{"", "one\ntwo\n", "42\n", "uploaded web\n{}\n", "{}\ndone\n"} {
		if checkJSON([]byte(out)) == nil {
			t.Errorf("%q passes for JSON", out)
		}
	}
}
