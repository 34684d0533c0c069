//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// starterFolder has the Python starter.
const starterFolder = "cmd/app/starter/files/python"

// starterServer returns the starter's main.py as one file, for a handler that needs no packages.
func starterServer(t testing.TB) string {
	return strings.Replace(repositoryFile(t, starterFolder+"/main.py"), "import dependencies", "", 1)
}

// startHandler starts a node whose group "app" runs a handler behind the web server of the Python starter.
func startHandler(t *testing.T, server, handler string, size int) *installation {
	return startHandlerWith(t, "", server, handler, size)
}

// startHandlerWith is startHandler with further settings of the template, each with a comma after it.
func startHandlerWith(t *testing.T, settings, server, handler string, size int) *installation {
	tier.RequireProgram(t, python)
	s := install(t, 1)
	s.reachesNewestLevel()

	s.write("programs/handler.py", handler)
	program := s.write("programs/main.py", "#!"+python+"\n"+server)
	s.deploy("app", settings+"turns: true, command: "+program+", "+patientCheck, size, durableRoute)
	return s
}

// askApp sends a request with JSON to the group "app", and returns the status and the body of the response.
func askApp(s *installation, method, path, body string) (status int, text string, err error) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.nodes[0].traffic()+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true

	resp, err := (&http.Client{Timeout: 4 * settleDeadline}).Do(req)
	if err != nil {
		return 0, "", err
	}
	raw, err := readAll(resp.Body, nil)
	return resp.StatusCode, string(raw), err
}

// exchangesHandler counts a key's requests, except those that it asks to be sent again.
const exchangesHandler = `
seen_busy = set()

def handle(turn):
    page, count = turn["path"].split("/")[3], turn["values"].get("count", 0) + 1
    if page == "private" and "authorization" not in turn["headers"]:
        return {"status": 401, "headers": {"WWW-Authenticate": 'Basic realm="shop"'}}
    if page.startswith("moved-"):
        return {"status": int(page[-3:]), "headers": {"Location": "new"}}
    if page == "busy" and turn["key"] not in seen_busy:
        seen_busy.add(turn["key"])
        return {"status": 429, "headers": {"Retry-After": "1"}}
    return {"values": {"count": count}, "body": count}
`

// curlExchanges does with curl what testdata/exchanges.mjs does with fetch.
const curlExchanges = `
post() {
	page=$1; shift
	curl -s -w ' %{http_code} %header{idempotent-replayed}\n' -H "Idempotency-Key: $page" "$@" "$0/$page"
}
post private -d x --anyauth -u ann:tea
post moved-307 -d x -L
post moved-308 -d x -L
post busy -d x --retry 1
post form -F item=tea
post form -F item=tea
echo '{}' | gzip | post gzip --data-binary @- -H 'Content-Type: application/json' -H 'Content-Encoding: gzip'
`

// TestStandardClientsWithAnIdempotencyKey lets clients follow a 401, two redirects and a 429, repeat a form, and compress JSON.
func TestStandardClientsWithAnIdempotencyKey(t *testing.T) {
	t.Parallel()
	full(t)
	s := startHandler(t, starterServer(t), exchangesHandler, 1)
	want := regexp.MustCompile(`(?s)^1 200 \n2 200 \n3 200 \n4 200 \n5 200 \n5 200 true\n.*compressed JSON.* 415 \n$`)

	for program, args := range map[string][]string{"curl": {"sh", "-ec", curlExchanges}, "node": {"node", "testdata/exchanges.mjs"}} {
		t.Run(program, func(t *testing.T) {
			tier.RequireProgram(t, program)
			url := "http://" + s.nodes[0].traffic() + "/shops/" + program
			if got := outputOf(t, args[0], append(args[1:], url)...); !want.MatchString(got) {
				t.Errorf("the responses are\n%s", got)
			}
		})
	}
}

// chargeFunction is what the guide's payment needs. It names the provider's URL.
const chargeFunction = `
from typing import Any
from urllib.request import urlopen

def charge(card, cents, idempotency_key):
    return "paid" if urlopen(f"%s/{card}?{idempotency_key}", b"").read() == b"accepted" else "declined"

def is_valid(order):
    return order["total"] > 0
`

// paymentProvider fails after the first call for each charge, and declines the card "ben".
type paymentProvider struct {
	mu sync.Mutex
	// charges has the idempotency keys for each card.
	charges map[string][]string
}

func (p *paymentProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	card, id := r.URL.Path[1:], r.URL.RawQuery
	switch {
	case !slices.Contains(p.charges[card], id):
		p.charges[card] = append(p.charges[card], id)
		w.WriteHeader(http.StatusBadGateway)
	case card != "ben":
		_, _ = fmt.Fprint(w, "accepted")
	}
}

func (p *paymentProvider) chargesOf(card string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.charges[card])
}

// TestTheGuidesPaymentChargesOnce runs the guide's code against a provider that fails, and in a full store.
func TestTheGuidesPaymentChargesOnce(t *testing.T) {
	t.Parallel()
	full(t)
	p := &paymentProvider{charges: map[string][]string{}}
	server := httptest.NewServer(p)
	defer server.Close()

	code := captures("(?s)## Call the outside.*?```python\n(.*?)```", repositoryFile(t, "docs/durable-keys.md"))[0]
	s := startHandlerWith(t, "handles: [tasks], ", starterServer(t), fmt.Sprintf(chargeFunction, server.URL)+code, 1)
	s.settled("app-data", 1)

	const order = `{"total": 500}`
	for card, want := range map[string]string{"anna": `"paid"`, "ben": `"declined"`} {
		for _, method := range []string{"POST", "POST", "GET"} {
			body := map[string]string{"POST": order}[method]
			if status, got, err := askApp(s, method, "/cards/"+card, body); status != http.StatusOK || got != want {
				t.Fatalf("%s for %s got %d %s (%v), want %s", method, card, status, got, err, want)
			}
		}
	}

	large := `"` + strings.Repeat("x", 700_000) + `"`
	for _, key := range []string{"large1", "large2"} {
		s.run("durable", "import", "app", "-f", s.write("large.jsonl", `{"key": "`+key+`", "values": {"a": `+large+"}}\n"))
	}
	s.run("keyspace", "update", "app-data", "--quota", "1")

	var refused string
	tries := 0
	eventually(t, 3*settleDeadline, "a full store", func() error {
		tries++
		refused = fmt.Sprint("card", tries)
		if status, got, err := askApp(s, "POST", "/cards/"+refused, order); status != http.StatusInsufficientStorage {
			return fmt.Errorf("got %d %s (%v)", status, got, err)
		}
		return nil
	})

	for card, want := range map[string]int{"anna": 1, "ben": 1, refused: 0} {
		if got := p.chargesOf(card); got != want {
			t.Errorf("%s was charged %d times", card, got)
		}
	}
}

// TestKillsOfAStarterWithoutLengthsFailNoRequest kills instances of the Python starter of 0.7.0, whose replies end with
// their connections. PACELINE_SEEDS sets the number of kills.
func TestKillsOfAStarterWithoutLengthsFailNoRequest(t *testing.T) {
	full(t)
	r, err := release.Find("0.7.0")
	must(t, err)
	source, err := r.Source(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	must(t, err)

	const size = 2
	folder := filepath.Join(source, "internal/app/starter/files/python") // its path in that release
	read := func(name string) string { return outputOf(t, "cat", filepath.Join(folder, name)) }
	s := startHandler(t, read("main.py"), read("handler.py"), size)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var responses atomic.Int64
	defer clients.Wait()
	defer stop()
	for client := range 8 {
		clients.Go(func() { fillCarts(ctx, s, client, &responses) })
	}

	awaitLoad := func() {
		before := responses.Load()
		eventually(t, 2*settleDeadline, "responses", func() error {
			if got := responses.Load() - before; got < 100 {
				return fmt.Errorf("%d have come", got)
			}
			return nil
		})
	}

	kills := tier.Seeds(100, 100, 100)
	for range kills {
		awaitLoad()
		killOldest(s, size)
	}
	awaitLoad()
	t.Logf("%d kills beside %d requests", kills, responses.Load())
}

// killOldest kills the instance of the group "app" that has most keys, and waits for its replacement. It ends the back-off,
// which would grow with each kill.
func killOldest(s *installation, size int) {
	api := s.nodes[0].cli()
	active := func() []fsm.Instance {
		status, err := api.GroupStatus(s.t.Context(), "app")
		must(s.t, err)
		return slices.DeleteFunc(status.Instances, func(i fsm.Instance) bool { return !i.State.Active() })
	}

	oldest := slices.MinFunc(active(), func(a, b fsm.Instance) int { return strings.Compare(a.ID, b.ID) })
	must(s.t, syscall.Kill(oldest.PID, syscall.SIGKILL))
	eventually(s.t, settleDeadline, "the end of "+oldest.ID, func() error {
		if slices.ContainsFunc(active(), func(i fsm.Instance) bool { return i.ID == oldest.ID }) {
			return errors.New("it is active")
		}
		return nil
	})

	_, err := api.RetryGroup(s.t.Context(), "app")
	must(s.t, err)
	eventually(s.t, 4*settleDeadline, "a replacement", func() error {
		serving := slices.DeleteFunc(active(), func(i fsm.Instance) bool { return !i.Serves() })
		if len(serving) < size {
			return fmt.Errorf("%d instances serve", len(serving))
		}
		return nil
	})
}

// fillCarts adds items to one cart after another until ctx ends. Each request must succeed, and add one item.
func fillCarts(ctx context.Context, s *installation, client int, responses *atomic.Int64) {
	const cartSize = 20
	for n := 0; ctx.Err() == nil; n++ {
		status, text, err := askApp(s, "POST", fmt.Sprintf("/carts/%d-%d/items", client, n/cartSize), `{"name": "tea"}`)
		var cart struct{ Items []string }
		if status != http.StatusOK || json.Unmarshal([]byte(text), &cart) != nil || len(cart.Items) != n%cartSize+1 {
			s.t.Errorf("request %d of client %d: got %d %s (%v)", n, client, status, text, err)
			return
		}
		responses.Add(1)
	}
}
