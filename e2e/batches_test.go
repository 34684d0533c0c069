//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// batchServer returns the Python starter's server, which also gives each turn of a batch the field "batch" with that batch's size.
func batchServer(t *testing.T) string {
	const withSizes = `[line[:-1] + b',"batch":%d}' % body.count(b"\n") for line in body.splitlines()]`
	return strings.Replace(starterServer(t), "body.splitlines()", withSizes, 1)
}

// batchedBank wraps the handler of bankProgram. An account also counts the debits that were committed from batches.
const batchedBank = `
pay = handle

def handle(turn):
    batched = turn["values"].get("batched", 0)
    if turn["key"].startswith("visitor-"):
        return {"values": {"last": turn["id"]}}
    if turn["method"] == "GET" and turn["query"] == "batched":
        return {"body": batched}
    reply = pay(turn)
    if "batch" in turn and "values" in reply:
        reply["values"]["batched"] = batched + 1
    return reply
`

// TestBankInBatches has payments in batches before each fault. Only requests that enter through a lost machine may fail.
func TestBankInBatches(t *testing.T) {
	full(t)
	f := startWiredKeys(t, "bank")
	handler, _, _ := strings.Cut(repositoryFile(t, "e2e/"+bankProgram), "class Turns")
	program := filepath.Join(t.TempDir(), "bank.py")
	must(t, os.WriteFile(program, []byte(handler+batchedBank+strings.Replace(batchServer(t), "from handler import handle", "", 1)), 0o755))

	b := deployBank(t, f, program, "--handles", "batches")
	stopVisitors := b.beginVisits()
	b.change("scaling out", func() { b.cli("group", "scale", "bank", "3", "--wait") })

	b.awaitBatches()
	b.change("the kill of an owner", b.ownerOf(accountName(0)).endInstances)
	b.awaitRecovery("an owner was killed")

	killed, cut := b.nodes[0], b.nodes[1]
	b.faultAlone("killed", killed, func() {
		b.awaitBatches()
		b.killMachine(killed)
	}, killed.start)
	b.faultAlone("cut off", cut, func() {
		b.awaitBatches()
		b.cutOff(cut)
	}, func() { b.network.join(b.nodes...) })

	b.awaitBatches()
	b.change("the deploy", func() { b.cli("deploy", "bank", "--env", "VERSION=2") })
	b.awaitBatches()

	stopVisitors()
	b.ledger.audit()
}

// beginVisits keeps the owners busy with other keys, because the ledger's accounts are too few to form rounds.
func (b *bankFleet) beginVisits() (stop func()) {
	const visitors = 48
	ctx, cancel := context.WithCancel(b.t.Context())
	client := keepAliveClient(visitors, 2*time.Second)

	var wg sync.WaitGroup
	for k := range visitors {
		wg.Go(func() {
			for async.Sleep(ctx, 10*time.Millisecond) {
				_, _, _ = postEmpty(client, b.nodes[k%len(b.nodes)], fmt.Sprint("visitor-", k)) // only payments are judged
			}
		})
	}

	stop = func() {
		cancel()
		wg.Wait()
		client.CloseIdleConnections()
	}
	b.t.Cleanup(stop)
	return stop
}

// awaitBatches waits until further debits have been committed from batches.
func (b *bankFleet) awaitBatches() {
	b.t.Helper()
	want := 0
	eventually(b.t, 2*settleDeadline, "payments in batches", func() error {
		sum := 0
		for k := range accounts {
			var count int
			if err := b.ledger.ask(b.t.Context(), b.nodes[2], accountName(k)+"?batched", nil, &count); err != nil {
				return err
			}
			sum += count
		}

		if want == 0 {
			want = sum + 2*payers
		}
		if sum < want {
			return fmt.Errorf("they are %d, want %d", sum, want)
		}
		b.t.Logf("%d payments were committed from batches so far", sum)
		return nil
	})
}

func keepAliveClient(connections int, timeout time.Duration) *http.Client {
	return &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}, Timeout: timeout}
}

// postEmpty posts to a key without a body.
func postEmpty(client *http.Client, n *node, key string) (status int, text string, err error) {
	resp, err := client.Post("http://"+n.traffic()+"/keys/"+key, "", nil)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = resp.Body.Close() }()

	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body), err
}

// crashingHandler counts a key's turns, and each request also sends a message to the key's twin. The first turn to run in a
// batch of 50 becomes the cause. Each of its runs adds a line to the file "crashes", stalls all turns, and ends the process.
const crashingHandler = `
import os, threading, time
CRASHES = os.path.dirname(__file__) + "/crashes"
cause = open(CRASHES).read().partition(" ")[0]
lock, is_dying = threading.Lock(), False

def handle(turn):
    global cause, is_dying
    count, batch = turn["values"].get("count", 0), turn.get("batch", 1)
    with lock:
        if batch >= 50 and not cause:
            cause = turn["id"]
        if turn["id"] == cause:
            with open(CRASHES, "a") as crashes:
                crashes.write("%s %s %d\n" % (cause, turn["key"], batch))
            is_dying = True
            threading.Timer(0.1, os._exit, [1]).start()
    if is_dying:
        time.sleep(60)

    if turn["method"] == "GET":
        return {"body": count}
    if turn["kind"] == "message" or turn["key"] == "lone":
        return {"values": {"count": count + 1}}
    if batch > 1:
        time.sleep(0.01)  # the next round grows meanwhile
    return {"values": {"count": count + 1}, "send": [{"to": "twin-" + turn["key"], "body": 1}]}
`

// TestACrashInABatchRefusesOnlyItsCause has requests without an Idempotency-Key, which no client repeats.
func TestACrashInABatchRefusesOnlyItsCause(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	s := install(t, 1)
	s.reachesNewestLevel()

	crashes := s.write("programs/crashes", "")
	must(t, os.Chmod(crashes, 0o666))
	s.write("programs/handler.py", crashingHandler)
	program := s.write("programs/main.py", "#!"+python+"\n"+batchServer(t))
	s.deploy("app", "handles: [batches], turns: true, command: "+program+", "+patientCheck, 1, durableRoute)

	var acknowledged [128]int
	var refusals []string
	eventually(t, 4*settleDeadline, "a batch of 50", func() error {
		refusals = append(refusals, postBurst(s.nodes[0], acknowledged[:])...)
		if s.read(crashes) == "" {
			return errors.New("all were smaller")
		}
		return nil
	})

	var cause, key string
	var size int
	_, err := fmt.Sscan(s.read(crashes), &cause, &key, &size)
	must(t, err)
	t.Logf("the crash has hit a batch of %d, and the refusals are %q", size, refusals)

	if want := fmt.Sprintf("%[1]s %[2]s %[3]d\n%[1]s %[2]s 1\n%[1]s %[2]s 1\n", cause, key, size); s.read(crashes) != want {
		t.Errorf("the crashes are %q, want one in the batch and two in single runs", s.read(crashes))
	}
	if len(refusals) != 1 || !strings.HasPrefix(refusals[0], key+": status 502") {
		t.Errorf("want only one refusal, with status 502 for the key %s", key)
	}

	for k, want := range acknowledged {
		for _, path := range []string{fmt.Sprint("/keys/", k), fmt.Sprint("/keys/twin-", k)} { // a parked message would never arrive
			eventually(t, 3*settleDeadline, "one commit for each acknowledged request at "+path, func() error {
				if _, got, err := askApp(s, "GET", path, ""); strings.TrimSpace(got) != fmt.Sprint(want) {
					return fmt.Errorf("the count is %s, want %d: %v", got, want, err)
				}
				return nil
			})
		}
	}
}

// postBurst has one client for each count post to the key of that number. It raises the counts, and returns the failures.
func postBurst(n *node, acknowledged []int) (refusals []string) {
	client := keepAliveClient(len(acknowledged), 4*settleDeadline)
	defer client.CloseIdleConnections()
	for range 100 { // rounds need a recent quick reply, which a busy program seldom has
		_, _, _ = postEmpty(client, n, "lone")
	}

	failures := make([][]string, len(acknowledged))
	var clients sync.WaitGroup
	for k := range acknowledged {
		clients.Go(func() {
			for range 6 {
				status, text, err := postEmpty(client, n, fmt.Sprint(k))
				if status != http.StatusOK {
					failures[k] = append(failures[k], fmt.Sprintf("%d: status %d: %s (%v)", k, status, text, err))
					continue
				}
				acknowledged[k]++
			}
		})
	}
	clients.Wait()
	return slices.Concat(failures...)
}
