//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// shopHandler has a customer's request send an order to a key of its own. The order with the quantity 0 fails.
const shopHandler = `
def handle(turn):
    if turn["kind"] == "message":
        return {"values": {"unitPrice": 100 // turn["body"]["quantity"]}}
    if turn["path"].endswith("/broken"):
        return {"status": 500, "body": turn["headers"]}
    return {"values": {"last": turn["body"]["order"], "same": 1}, "send": [{"to": turn["body"]["order"], "body": turn["body"]}]}
`

const credential = "hush-4711"

// order posts to a key of the shop, with credentials in several headers.
func order(s *installation, path, body string, wantStatus int) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+s.nodes[0].traffic()+"/customers/"+path, strings.NewReader(body))
	must(s.t, err)
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	for _, name := range []string{"Authorization", "Cookie", "X-Shop-Session"} {
		req.Header.Set(name, credential)
	}

	resp, err := http.DefaultTransport.RoundTrip(req)
	must(s.t, err)
	if got, err := readAll(resp.Body, nil); err != nil || resp.StatusCode != wantStatus {
		s.t.Fatalf("%s: status %d: %s (%v)", path, resp.StatusCode, got, err)
	}
}

// TestFromACustomersKeyToAFailingTest follows docs/durable-debugging.md on three nodes, and then fixes the bug and erases the customer.
func TestFromACustomersKeyToAFailingTest(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, python)
	s := install(t, 3)
	s.reachesNewestLevel()

	deploy := func(version, handler string) {
		s.write("programs/"+version+"/handler.py", handler)
		program := s.write("programs/"+version+"/main.py", "#!"+python+"\n"+starterServer(t))
		s.deploy("shop", "turns: true, command: "+program+", "+patientCheck, 2, "routeByShard: {key: 'path:2', durable: true}")
	}
	await := func(pattern string, args ...string) (out string) {
		t.Helper()
		eventually(t, 4*settleDeadline, pattern, func() error {
			out = s.run(args...)
			if !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("%v prints\n%s", args, out)
			}
			return nil
		})
		t.Logf("paceline %s\n%s", strings.Join(args, " "), out)
		return out
	}

	deploy("v1", shopHandler)
	s.settled("shop-data", 3)
	for n := range 100 {
		customer := []string{"anna", "ben", "cleo", "dan", "eva"}[n%5]
		order(s, customer, fmt.Sprintf(`{"order": "order-%d", "quantity": %d}`, n, (n+60)%100), http.StatusOK)
	}

	s.expectCommand(4, "durable turns shpo anna", "did you mean shop")

	// The three commands of the guide.
	dir := t.TempDir()
	env := []string{"PATH=" + pathWithBinary(t), "PACELINE_ENDPOINTS=" + s.nodes[1].api()}
	must(t, os.WriteFile(filepath.Join(dir, "handler.py"), []byte(shopHandler), 0o600))
	for _, name := range []string{"test_saved_turns.py", "dependencies.py"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(repositoryFile(t, starterFolder+"/"+name)), 0o600))
	}

	listing := await(`set last; sent to order-95(?s:.*)order-40 .* message from anna +1 .* failed [2-9] times`, "durable", "turns", "shop", "anna")
	t.Log(runIn(t, dir, env, "sh", "-ec", regexp.MustCompile(`paceline durable save-turn .*`).FindString(listing)))
	test := exec.CommandContext(t.Context(), python, "-m", "unittest")
	test.Dir = dir
	if out, err := test.CombinedOutput(); err == nil || !strings.Contains(string(out), "ZeroDivisionError") {
		t.Fatalf("the unit test does not show the bug: %v\n%s", err, out)
	}

	order(s, "anna/broken", "{}", http.StatusInternalServerError)
	runIn(t, dir, env, "sh", "-ec", `paceline durable save-turn shop anna --to request.json; [ $(stat -c %a request.json) = 600 ]; grep -q '"cookie":."REDACTED"' request.json`)
	kept := runIn(t, dir, env, "sh", "-ec", "cat *.json; paceline durable turns shop anna -o json; paceline audit list -o json; paceline logs shop --access -o json")
	for _, n := range s.nodes {
		kept += s.read(n.log())
	}
	if strings.Contains(kept, credential) || !strings.Contains(kept, "save-durable-turn") {
		t.Errorf("a credential is kept, or the saving is not audited:\n%s", kept)
	}

	// Neither a deploy nor a reshard loses a turn.
	deploy("v2", strings.Replace(shopHandler, `// turn["body"]["quantity"]`, `// (turn["body"]["quantity"] or 1)`, 1))
	id := strings.Fields(s.run("durable", "turns", "shop", "order-40", "-o", "name"))[0]
	chain := `anna .* POST /customers/anna +1 (?s:.*) failed (?s:.*) message from anna +2 .* set unitPrice`
	await(chain, "durable", "turns", "shop", "order-40", "--id", id)
	s.run("keyspace", "reshard", "shop-data", "--shards", "5", "--yes", "--wait=2m")
	order(s, "anna", `{"order": "order-100", "quantity": 1}`, http.StatusOK)
	await(`sent to order-0(?s:.*)sent to order-100`, "durable", "turns", "shop", "anna")
	await(`message from anna`, "durable", "turns", "shop", "order-100")

	s.run("durable", "erase", "shop", "anna", "--discard-messages")
	for _, key := range [][]string{nil, {"anna"}, {"order-40"}, {"order-100"}} {
		if out := s.run(append([]string{"durable", "turns", "shop", "-o", "json"}, key...)...); strings.Contains(out, "anna") {
			t.Errorf("after the erasure, the history of %v has\n%s", key, out)
		}
	}
	await(`message from an erased key`, "durable", "turns", "shop", "order-100")
	await(`POST /customers/ben .* sent to order-96`, "durable", "turns", "shop", "ben")
	s.expectCommand(4, "api POST /v1/keyspaces/shop-data/durable-saved-turn?key=order-40&id="+id)

	s.run("durable", "erase", "shop")
	await(`"turns": \[\],`, "durable", "turns", "shop", "ben", "-o", "json")
}

// TestDevReplaysASavedTurn runs a turn that fails, and the same after a fix. A committed one would also deliver its message.
func TestDevReplaysASavedTurn(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
cat > cart/handler.py <<'END'
def handle(turn):
    open("../called", "a").write(turn["kind"] + " " + turn["id"] + "\n")
    return {"values": {"price": turn["values"]["total"] // turn["body"]}, "send": [{"to": "mail"}]}
END
echo '{"id": "6f1c", "key": "order-42", "kind": "message", "from": "anna", "body": 0, "values": {"total": 10}}' > turn.json
replay() { paceline dev ./cart --replay "$@" </dev/null >log 2>&1 && echo 0 || echo $?; }

has "$(replay turn.json) $(cat log)" '2 *calls to the outside do happen*add --yes*'
has "$(replay turn.json --yes --data-dir data)" 2
for bad in '' '[]' 'null' '{"key": "a"}' '{"key": "a", "kind": "message"'; do
  echo "$bad" > bad.json
  has "$(replay bad.json --yes) $(cat log)" '2 *bad.json is not a saved turn*'
done
[ ! -e called ]

has "$(replay turn.json --yes) $(cat log)" '1 *do happen*ZeroDivisionError*the saved turn has failed*'
sed -i 's/turn\["body"\]/2/' cart/handler.py
has "$(replay turn.json --yes) $(cat log)" '0 *turn order-42: message from anna → 200; set price = 5; sent to mail*nothing was committed*'
has "$(xargs < called)" 'message 6f1c message 6f1c'

sed -i 's/"message"/"request", "method": "GET"/' turn.json
has "$(replay turn.json --yes) $(cat log)" '1 *reply is not valid*a GET or HEAD cannot change anything*'`)
}
