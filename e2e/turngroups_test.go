//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// relayHandler passes a request's body to the key anna of the group billing, which keeps it with its sender.
const relayHandler = `
def handle(turn):
    if turn["kind"] == "message":
        return {"values": {"invoices": turn["values"].get("invoices", []) + ["%s of %s in %s" % (turn["body"], turn["from"], turn["fromGroup"])]}}
    return {"send": [{"group": "billing", "to": "anna", "body": turn["body"]}]}
`

func TestAGroupSendsToAnotherOnceItIsListed(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	s := install(t, 1)
	s.reachesNewestLevel()

	s.write("programs/handler.py", relayHandler)
	template := "turns: true, handles: [groups], command: " + s.write("programs/main.py", "#!"+python+"\n"+starterServer(t)) + ", " + patientCheck
	const route = "routeByShard: {key: 'path:2', durable: true}"
	s.deploy("app", template, 1, route)
	s.deploy("billing", template, 1, "hosts: [billing.test], "+route)
	s.settled("app-data", 1)

	await := func(want string, args ...string) {
		t.Helper()
		eventually(t, 4*settleDeadline, want, func() error {
			if got, _ := paceline(t.Context(), append([]string{"--endpoint", s.nodes[0].api()}, args...)...); !strings.Contains(got, want) {
				return fmt.Errorf("%v prints %s", args, got)
			}
			return nil
		})
	}
	if status, text, err := askApp(s, "POST", "/keys/order-1", `"book"`); status != http.StatusOK {
		t.Fatalf("status %d: %s, %v", status, text, err)
	}
	await("anna in group billing", "durable", "messages", "app", "order-1")
	await("group billing does not accept its messages", "status")

	s.run("group", "update", "billing", "--senders", "app")
	s.run("durable", "retry", "app", "order-1")
	await("book of order-1 in app", "durable", "get", "billing", "anna")

	s.run("group", "update", "billing", "--senders", "none")
	if status, text, err := askApp(s, "POST", "/keys/order-2", `"pen"`); status != http.StatusOK {
		t.Fatalf("status %d: %s, %v", status, text, err)
	}
	await("does not accept messages from group app", "durable", "messages", "app", "order-2")
	await("discarded 1 message", "durable", "discard", "app", "order-2", "--to", "anna", "--to-group", "billing")

	s.run("group", "delete", "billing")
	await("exchanges messages with app-data", "keyspace", "delete", "billing-data", "--yes")
	s.run("keyspace", "delete", "billing-data", "--yes", "--force")
}
