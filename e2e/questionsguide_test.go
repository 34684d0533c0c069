//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// loudCurl prints each response on a line of its own, and fails on an error status. status prints only a response's status.
const loudCurl = `curl() { command curl --silent --show-error --fail-with-body "$@" && echo; }
status() { command curl --silent --output /dev/null --write-out '%{http_code}' "$@" || true; }
responds() { [ "$(status "${@:2}")" = "$1" ] || { echo "$* has got another status"; false; }; }
`

// TestTheGuideToQuestions follows the guide, and gives its service the check from the guide to listeners.
func TestTheGuideToQuestions(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")
	const mostWords, python = 1200, "(?s)```python\n(.*?)```"

	page := repositoryFile(t, "docs/questions.md")
	if words := len(strings.Fields(page)); words > mostWords {
		t.Errorf("the guide has %d words, and may have %d", words, mostWords)
	}

	_, section, _ := strings.Cut(repositoryFile(t, "docs/listeners.md"), "## Decide who may listen")
	handler := strings.Join(captures(python, page), "\n") + captures(python, section)[0] + `
handle_others = handle
def handle(turn):
    if turn["kind"] == "open":
        return open_listener(turn | {"values": {"users": ["user-anna"]}})
    return {} if turn["kind"] == "close" else handle_others(turn)
`
	const start = "paceline dev ./todo &\n"
	edits := "sed -i 's/^handles: .batches/&, questions, listeners/' todo/paceline.yaml\ncat >todo/handler.py <<'END'\n" + handler + "END\n"
	commands := strings.Replace(commandsOfGuide(page), start, edits+start+"until_ok responds 401 localhost:7780/api/nobody\n", 1)

	out := alone(t, within+loudCurl+commands+`
listen="localhost:7780/api/room -H Accept:text/event-stream --max-time 3"
responds 200 $listen -b cookies
responds 401 $listen -b sid=user-anna.wrong
responds 401 localhost:7780/api/user-anna -d 'another password'
responds 404 localhost:7780/api/item-1 -b cookies -X DELETE
responds 401 localhost:7780/api/user-anna/all -b "ref=?sid=$(grep -o 'user-anna.*' cookies)"
responds 400 'localhost:7780/api/user-anna/all?after=garbage' -b cookies

curl localhost:7780/api/user-ben -c bens -d 'correct horse'
responds 403 $listen -b bens
responds 403 localhost:7780/api/item-1 -b bens -X PUT --json '{"title": "mine", "priority": 1, "done": false}'
curl localhost:7780/api/user-anna/all -b bens | grep -F '"titles": []'

curl localhost:7780/api/user-anna -b cookies -X DELETE
responds 401 localhost:7780/api/user-anna/all -b cookies
responds 401 $listen -b cookies`)
	wantLines(t, out, captures(`(?m)^(\{".*)$`, page))
}

// TestTheBookingExample runs the commands of its README.
func TestTheBookingExample(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")
	examples, err := filepath.Abs("../examples")
	must(t, err)

	const start = "paceline dev examples/booking &\n"
	const ready = "until_ok responds 401 localhost:7780/bookings/nobody\nuntil_ok responds 404 localhost:7780/accounts/nobody\n"
	page := repositoryFile(t, "examples/booking/README.md")
	prelude := within + loudCurl + fmt.Sprintf("export PYTHONDONTWRITEBYTECODE=1\nln -s %q examples\n", examples)

	const erase = "paceline durable erase" // it fails while the account's message is waiting
	commands := strings.NewReplacer(start, start+ready, erase, "until_ok "+erase).Replace(commandsOfGuide(page))

	out := alone(t, prelude+commands+`
responds 401 localhost:7780/bookings/user-$user -b cookies
has_no_seats() { ! paceline durable list bookings | grep seat-; }
until_ok has_no_seats`)
	wantLines(t, out, captures(`(?m)^(\{".*)$`, page))
}

// wantLines checks that a page shows some responses, and that its commands have printed each.
func wantLines(t *testing.T, out string, lines []string) {
	t.Helper()
	if len(lines) == 0 {
		t.Error("the page shows no response")
	}
	for _, line := range lines {
		if !strings.Contains(out, line+"\n") {
			t.Errorf("%s is not in\n%s", line, out)
		}
	}
}

func TestTheBookingExampleInAFlow(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, "python3")

	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("../examples/booking")))
	for _, file := range []string{starterFolder + "/flow.py", "e2e/testdata/test_booking.py"} {
		must(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte(repositoryFile(t, file)), 0o600))
	}

	out := runIn(t, dir, append(environment(), "PATH="+pathWithBinary(t)), "sh", "-c", "python3 -m unittest 2>&1")
	if !strings.HasSuffix(strings.TrimSpace(out), "\nOK") {
		t.Errorf("not all tests have run:\n%s", out)
	}
}
