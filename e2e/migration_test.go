//go:build linux

package e2e_test

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
)

// TestMigrationOfAFewKeys runs `durable send --all` by both protocols.
func TestMigrationOfAFewKeys(t *testing.T) {
	t.Parallel()
	inCI(t)
	s := install(t, 1)
	s.reachesNewestLevel()

	for _, hasTurns := range []bool{true, false} {
		m := newMigration(s, hasTurns, 50)
		m.await(m.start(s.nodes))
		m.check(0)
		if !hasTurns {
			m.checkStopsAtFailures()
		}
		s.run("group", "delete", m.group, "--wait=1m")
	}
}

// TestMigrationOfAllKeysThroughALostLeader kills the leader's machine, which the command asks, and later the command itself.
func TestMigrationOfAllKeysThroughALostLeader(t *testing.T) {
	full(t)
	const keys = 100_000
	for name, hasTurns := range map[string]bool{"turns": true, "storage": false} {
		t.Run(name, func(t *testing.T) {
			s := install(t, 3)
			s.reachesNewestLevel()
			m := newMigration(s, hasTurns, keys)

			leader, began := s.leader(), time.Now()
			endpoints := append([]*node{leader}, s.others(leader)...)
			first := m.start(endpoints)
			m.awaitProgress(first, keys/4)
			leader.kill()
			leader.endInstances()

			m.awaitProgress(first, keys/2)
			first.kill()
			m.await(m.start(endpoints))
			t.Logf("the migration took %s", time.Since(began).Round(time.Second))

			if hasTurns {
				m.check(0)
			} else {
				m.check(2 * client.MaxBatchKeys) // those of the two interrupted batches
			}
		})
	}
}

// TestTheGuideToAllKeys runs that section of the guide, and then lets a cart expire.
func TestTheGuideToAllKeys(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")
	examples, err := filepath.Abs("../examples")
	must(t, err)

	_, section, _ := strings.Cut(repositoryFile(t, "docs/durable-operations.md"), "## Work on all keys")
	section, _, _ = strings.Cut(section, "\n## ")
	out := alone(t, within+devCluster+fmt.Sprintf("ln -s %q examples\n", examples)+commandsOfGuide(section)+`
curl -sf http://127.0.0.1:7780/carts/ben
paceline deploy brief examples/carts/carts.py --shard-key path:2 --turns --host brief.test --env IDLE_SECONDS=1
curl -sf http://127.0.0.1:7780/carts/%FF -H 'Host: brief.test' --json '{}'
is_empty() { keys=$(paceline durable list brief -o name) && [ -z "$keys" ]; }
until_ok is_empty
`)

	for _, want := range []string{`2 keys succeeded, 0 failed`, `(?m)^fr +35$`, `(?m)^anna +\d+ +1 `, `"total": 35, .*"currency": "EUR"`} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("nothing matches %s in\n%s", want, out)
		}
	}
}

// migration is a group of migrationOwner with its keys.
type migration struct {
	*installation
	group, progressFile string
	keys                []string
}

func newMigration(s *installation, hasTurns bool, keys int) *migration {
	m := &migration{installation: s, group: fmt.Sprint("turns-", hasTurns)}
	m.progressFile = filepath.Join(s.t.TempDir(), "progress.json")
	for n := range keys {
		m.keys = append(m.keys, fmt.Sprintf([]string{"%d", "\xff%d", "\xfe%d", "a/%d\x00", "é {%d}"}[n%5], n/5))
	}

	self, err := os.Executable()
	must(s.t, err)
	program := s.copyFile("programs/"+m.group+"/"+migrationOwner, self)
	s.deploy(m.group, fmt.Sprintf("turns: %t, command: %s, %s", hasTurns, program, patientCheck), len(s.nodes), durableRoute)
	s.settled(m.group+"-data", len(s.nodes))

	m.createKeys()
	return m
}

// createKeys sends a client's request to each key. Its header must not make it an operator's.
func (m *migration) createKeys() {
	const clients = 64
	h := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: time.Minute}
	defer h.CloseIdleConnections()
	create := func(n int) error {
		req, _ := http.NewRequestWithContext(m.t.Context(), "POST", "http://"+m.nodes[n%len(m.nodes)].traffic()+"/keys/"+url.PathEscape(m.keys[n]), nil)
		req.Header.Set(durablekeys.OperatorHeader, "1")
		resp, err := h.Do(req)
		if err != nil {
			return err
		}

		body, err := readAll(resp.Body, nil)
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d: %s", resp.StatusCode, body)
		}
		return err
	}

	var next atomic.Int64
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for n := int(next.Add(1)) - 1; n < len(m.keys) && !m.t.Failed(); n = int(next.Add(1)) - 1 {
				err := create(n)
				for attempt := 1; err != nil && attempt < 3; attempt++ {
					err = create(n)
				}
				if err != nil {
					m.t.Errorf("key %q: %v", m.keys[n], err)
				}
			}
		})
	}

	running.Wait()
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// migrationCommand is a process of `durable send`. Its output and error may be read once ended is closed.
type migrationCommand struct {
	cancel context.CancelFunc
	ended  chan struct{}
	output []byte
	err    error
}

func (c *migrationCommand) kill() {
	c.cancel()
	<-c.ended
}

func (m *migration) start(endpoints []*node) *migrationCommand {
	args := []string{"durable", "send", m.group, "--all", "--path", "/migrate", "--progress", m.progressFile, "--rate", "0", "--concurrency", "64"}
	for _, n := range endpoints {
		args = append(args, "--endpoint", n.api())
	}

	ctx, cancel := context.WithTimeout(m.t.Context(), 15*time.Minute)
	c := &migrationCommand{cancel: cancel, ended: make(chan struct{})}
	m.t.Cleanup(c.kill)

	cmd := exec.CommandContext(ctx, os.Getenv(binEnv), args...)
	cmd.Env = environment()
	go func() {
		defer close(c.ended)
		c.output, c.err = cmd.CombinedOutput()
	}()
	return c
}

func (m *migration) await(c *migrationCommand) {
	m.t.Helper()
	<-c.ended
	if c.err != nil || !strings.Contains(string(c.output), fmt.Sprint(len(m.keys), " keys succeeded, 0 failed")) {
		m.t.Fatalf("the command ends with %v: %s", c.err, c.output)
	}
}

// awaitProgress waits until a command, which must keep running, has migrated some keys.
func (m *migration) awaitProgress(c *migrationCommand, keys int) {
	m.t.Helper()
	eventually(m.t, 10*time.Minute, fmt.Sprint(keys, " migrated keys"), func() error {
		select {
		case <-c.ended:
			m.t.Fatalf("the command has ended early, with %v: %s", c.err, c.output)
		default:
		}

		var progress struct{ Succeeded int }
		text, err := os.ReadFile(m.progressFile)
		if err := cmp.Or(err, json.Unmarshal(text, &progress)); err != nil || progress.Succeeded < keys {
			return fmt.Errorf("%d have succeeded: %v", progress.Succeeded, err)
		}
		return nil
	})
}

// checkStopsAtFailures sends a request that every key refuses.
func (m *migration) checkStopsAtFailures() {
	m.t.Helper()
	out, code := paceline(m.t.Context(), "--endpoint", m.nodes[0].api(), "durable", "send", m.group, "--all", "--path", "/missing",
		"--progress", m.progressFile+"2", "--max-failures", "20")
	if code != 1 || !strings.Contains(out, "0 keys succeeded, 20 failed") || !strings.Contains(out, "404 page not found") {
		m.t.Errorf("exit code %d: %s", code, out)
	}
}

// check requires exactly the created keys, each with the mark of a migration. Some may have several.
func (m *migration) check(mostRepeated int) {
	m.t.Helper()
	c := m.client(alive(m.nodes)...)
	list := func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableKey], error) {
		return c.ListDurableKeys(ctx, m.group, "", opts...)
	}

	migrations := map[string]int{}
	for k, err := range client.Pages(m.t.Context(), list, client.WithLimit(1000)) {
		must(m.t, err)
		exact, _ := base64.StdEncoding.DecodeString(k.KeyBase64)
		migrations[cmp.Or(string(exact), k.Key)] = k.Bytes - len(`marks""`)
	}

	repeated := 0
	for _, key := range m.keys {
		if migrations[key] < 1 {
			m.t.Fatalf("key %q was not migrated", key)
		}
		if migrations[key] > 1 {
			repeated++
		}
	}

	m.t.Logf("%d of %d keys were migrated more than once", repeated, len(migrations))
	if len(migrations) != len(m.keys) || repeated > mostRepeated {
		m.t.Errorf("want %d keys, and at most %d of them more than once", len(m.keys), mostRepeated)
	}
}
