package errtext_test

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// Each line of the catalog rewords a text that a release stores, and keeps its arguments.
func TestCatalog(t *testing.T) {
	released := read(t, "../../../fsm/testdata/releases/ff4a442.texts")
	verbs := regexp.MustCompile(`%(?:\.\d+)?[dqsv]`)

	for line := range strings.SplitSeq(read(t, "catalog.txt"), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}

		stored, shown, _ := strings.Cut(line, " => ")
		if !strings.Contains(released, "\n"+strconv.Quote(stored)+"\n") {
			t.Errorf("fsm has no text %q", stored)
		}

		var args []any
		for i, verb := range verbs.FindAllString(stored, -1) {
			if verb == "%d" {
				args = append(args, 100+i)
			} else {
				args = append(args, fmt.Sprintf(`a "$1" %%d %d`, i))
			}
		}
		got, want := errtext.Reword(fsm.Error{Message: fmt.Sprintf(stored, args...)}).Message, fmt.Sprintf(shown, args...)
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestReword(t *testing.T) {
	stored := fsm.Error{
		Message: "cannot be promoted: its rollout is being taken back",
		Hint:    "name a larger maximum with --max",
		Fields:  []fsm.FieldError{{Field: "a", Message: "is named twice"}, {Field: "b", Message: "is named twice or more"}},
	}

	shown := errtext.Reword(stored)
	want := "cannot be promoted: its rollout is being rolled back: a is listed twice; b is named twice or more"
	if shown.Error() != want || shown.Hint != "set a larger maximum with --max" {
		t.Errorf("got %q with the hint %q", shown.Error(), shown.Hint)
	}
	if stored.Fields[0].Message != "is named twice" {
		t.Error("the stored error was changed")
	}
}

func TestOutcome(t *testing.T) {
	for stored, want := range map[string]string{
		"taken back by anna: taken back by mistake": "rolled back by anna: taken back by mistake",
		"3 launches failed":                         "3 launches failed",
	} {
		if got := errtext.Outcome(stored); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSecretOutOfReachHasAHint(t *testing.T) {
	token := &fsm.Token{Name: "ci", Groups: []string{"web"}}

	shown := errtext.Reword(*fsm.ErrNotCovered(token, "secret", "db-password"))
	if !strings.Contains(shown.Hint, "--groups include db-password") {
		t.Errorf("the hint is %q", shown.Hint)
	}
	if again := errtext.Reword(shown); again.Hint != shown.Hint {
		t.Errorf("the hint has become %q", again.Hint)
	}
	if group := errtext.Reword(*fsm.ErrNotCovered(token, "group", "db")); group.Hint != "" {
		t.Errorf("a group has the hint %q", group.Hint)
	}
}

func TestCommandOutsideTheArtifactHasAHint(t *testing.T) {
	const message = "is not an executable in artifact sha256:aaaa"
	want := "it has: web; for a program of the node, use an absolute path such as /bin/sh, if the node allows it"

	shown := errtext.Reword(fsm.Error{Noun: "command", Key: "sh", Message: message, Hint: "it has: web"})
	if again := errtext.Reword(shown); shown.Hint != want || again.Hint != want {
		t.Errorf("the hint is %q, and then %q", shown.Hint, again.Hint)
	}
	if path := errtext.Reword(fsm.Error{Noun: "command", Key: "bin/wbe", Message: message, Hint: "it has: web"}); path.Hint != "it has: web" {
		t.Errorf("a path has the hint %q", path.Hint)
	}
}

func TestCommandWithSpacesPointsToArgs(t *testing.T) {
	for _, command := range []string{"python3 -m http.server", "bin/web --port 80"} {
		stored := fsm.Error{Noun: "command", Key: command, Message: "is not an executable in artifact sha256:aaaa", Hint: "it has none; chmod +x the program, and upload it again"}

		hint := errtext.Reword(errtext.Reword(stored)).Hint
		if !strings.Contains(hint, "in args") || strings.Count(hint, "absolute path") != 1 || strings.Contains(hint, "chmod") {
			t.Errorf("%s has the hint %q", command, hint)
		}
	}
}
