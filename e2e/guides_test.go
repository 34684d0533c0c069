//go:build linux

package e2e_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestCoordinationGuides runs the commands of the guides to autoscaling, shard maps and sessions, in their order.
func TestCoordinationGuides(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")
	examples, err := filepath.Abs("../examples")
	must(t, err)

	for page, wants := range map[string][]string{
		"autoscaling":  {`requests/s.* needs \d+ instances at 10 each`, `office`, `slow`, `load test`},
		"durable-keys": {`\{"balance": 95\}`, `(?m)^"paid"$`, `charged 1999 cents`, `(?m)^anna `, `"shard":238,.*"state":"owned"`, `SHARD +OWNER +NODE +REQUESTS/S +SHARE`},
		"sessions":     {`"session":"anna".*"strategy":"sticky"`, `"bytes":13`, `\{"items":\[7\]\}`},

		"reference/storage-protocol": {`\{"bids": \[120, 130\], "closed": false\}`},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			script := within + devCluster + fmt.Sprintf("ln -s %q examples\n", examples)
			script += "curl() { command curl --silent --show-error --fail-with-body \"$@\" && echo; }\n"
			script += commandsOfGuide(repositoryFile(t, "docs/"+page+".md"))
			if page == "durable-keys" { // the reference has two more commands for its bank
				script += strings.Join(captures(`(?m)^\$ (.*\bbank\b.*\n)`, repositoryFile(t, "docs/reference/app-shards.md")), "")
			}
			out := alone(t, script)

			for _, want := range wants {
				if !regexp.MustCompile(want).MatchString(out) {
					t.Errorf("nothing matches %s in\n%s", want, out)
				}
			}
			if page != "sessions" {
				return
			}

			served := captures(`(?m)^\{"instance":"(\w+)"`, out)
			if len(served) != 2 || served[0] != served[1] {
				t.Errorf("the two requests with one cookie went to %q", served)
			}
		})
	}
}

// commandsOfGuide returns the sh blocks of a page, and the lines of its console blocks that follow a prompt.
func commandsOfGuide(page string) string {
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```(sh|console)\n(.*?)```").FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(block[2]) {
			command, hasPrompt := strings.CutPrefix(line, "$ ")
			if hasPrompt || block[1] == "sh" {
				script.WriteString(command)
			}
		}
	}
	return script.String()
}

// TestTheGuidesBankOutlivesAFrozenOwner deploys the bank as the guide does, and freezes the owner of its only busy key.
// The key must move while the owner's backlog has capacity, because a full one fails even the tcp check.
func TestTheGuidesBankOutlivesAFrozenOwner(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3", "ss")
	examples, err := filepath.Abs("../examples")
	must(t, err)
	deploy := regexp.MustCompile(`(?m)^paceline deploy bank .*`).FindString(repositoryFile(t, "docs/durable-keys.md"))

	t.Log(alone(t, within+devCluster+fmt.Sprintf("ln -s %q examples\n", examples)+deploy+`
pay() { curl -fsS --max-time 5 localhost:7780/accounts/anna/payments -H "Idempotency-Key: $1" --json '{"to": "ben", "amount": 5}'; }
until_ok pay first
kill -STOP $(paceline instance list -o json | sed -n 's/.*"pid": *\([0-9]*\).*/\1/p')
if pay second; then echo 'the frozen owner has responded'; exit 1; fi

SECONDS=5
for _ in $(seq 50); do
  pay second && break
  ss -ltnH | awk '$2 > 100 { print "the frozen owner still has the key:", $0; exit 1 }'
  sleep 1
done
echo "the key has a new owner after $SECONDS s"
curl -fsS localhost:7781/accounts/anna | grep '"balance": 90'`))
}
