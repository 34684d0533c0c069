//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// bankPrelude defines pay KEY AMOUNT, which prints the status of a payment from anna to ben, and balance NAME.
const bankPrelude = `ask() { curl -sS --noproxy '*' --max-time 60 "${@:2}" "http://${NODES[RANDOM % 3]}/accounts/$1"; }
pay() { ask anna/payments -H "Idempotency-Key: $1" --json "{\"to\": \"ben\", \"amount\": $2}" -o /dev/null -w '%{http_code} '; }
balance() { ask "$1" | tr -dc 0-9; echo -n ' '; }
`

// TestBankInEachLanguage deploys the programs of examples/bank one over the other, as its README says, and pays with each.
func TestBankInEachLanguage(t *testing.T) {
	skipUnlessSelected(t, "bank")
	tier.Require(t, tier.Nightly) // four rollouts take minutes
	c := startCluster(interruptible(t), t)
	must(t, harness.Build(filepath.Join(c.dir, "bin/bank"), "examples/bank/go"))

	readme, err := os.ReadFile("../../examples/bank/README.md")
	must(t, err)
	deploys := regexp.MustCompile(`(?m)^paceline deploy .*`).FindAllString(string(readme), -1)
	if len(deploys) != 4 {
		t.Fatalf("the README has the deploys %q", deploys)
	}

	prelude := "NODES=(" + strings.Join(c.addresses((*node).traffic), " ") + ")\n" + bankPrelude
	expect := func(script, want string) error {
		out, err := c.shell(prelude + script)
		if err == nil && strings.TrimSpace(out) != want {
			return fmt.Errorf("%s printed %q, want %q", script, out, want)
		}
		return err
	}

	for k, deploy := range deploys {
		_, err := c.shell(deploy)
		must(t, err)

		// Eight payments of 1, each sent twice at the same time, and three that the bank refuses.
		concurrently := fmt.Sprintf(`for n in {1..8} {1..8}; do pay %d-$n 1 & done; wait`, k)
		must(t, expect(concurrently, strings.TrimSpace(strings.Repeat("200 ", 16))))
		must(t, expect(fmt.Sprintf(`for amount in 101 -1 '"1"'; do pay %d-$amount $amount; done`, k), "409 409 409"))

		paid := 8 * (k + 1)
		c.eventually("the credits after "+deploy, func() error {
			return expect("balance anna; balance ben; balance new", fmt.Sprint(100-paid, 100+paid, 100))
		})
	}
}
