//go:build linux

package e2e_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/internal/async"
)

// TestAGroupChangesToTurnsAndBack deploys turns to a group of the storage protocol, and rolls that back, under clients
// whose requests must each count once.
func TestAGroupChangesToTurnsAndBack(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("counter", c.template, 1, durableRoute)
	c.run("keyspace", "update", "counter-data", "--alarms-paused")
	c.want("POST", "a?alarm=0.1", counted{Count: 1})
	c.omitsCalls = true
	end := c.beginCounting(c.nodes)

	c.run("deploy", "counter", "--command", c.turnsProgram(), "--turns")
	c.want("POST", "a", counted{Count: 2})
	c.run("keyspace", "update", "counter-data", "--alarms-paused=false")
	eventually(t, settleDeadline, "the old version's alarm as a turn", func() error {
		got, err := c.count(c.nodes[0], "GET", "a")
		if err == nil && got.Alarms != 1 {
			return fmt.Errorf("the key has %+v", got)
		}
		return err
	})
	c.awaitCounts()

	c.run("group", "rollback", "counter", "--confirm", "template.turns")
	c.want("POST", "b?call=a", counted{Count: 3, Alarms: 1}) // only the old program makes calls
	c.awaitCounts()
	end()
}

// TestABadVersionWithTurnsIsRolledBack deploys a version that passes its health check, and fails every turn.
func TestABadVersionWithTurnsIsRolledBack(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startTurns(t)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for k := range c.counts {
		clients.Go(func() {
			for async.Sleep(ctx, requestPause) {
				if _, err := c.count(c.nodes[0], "POST", fmt.Sprint(k)); err == nil {
					c.counts[k].Add(1)
				}
			}
		})
	}
	c.awaitCounts()

	out, code := paceline(t.Context(), "--endpoint", c.nodes[0].api(), "deploy", "counter", "--env", "BROKEN=1", "--bake", "1m")
	if code != 1 || !strings.Contains(out, "rolled back") {
		t.Fatalf("the deploy ends with exit code %d: %s", code, out)
	}
	c.awaitCounts()

	stop()
	clients.Wait()
	for k := range c.counts { // a failed turn has changed nothing
		c.want("GET", fmt.Sprint(k), counted{Count: c.counts[k].Load()})
	}
}

// TestTurnsServeABrowser sends a form, follows its redirect with two cookies to HTML, echoes bytes, and reads an event stream.
func TestTurnsServeABrowser(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startTurns(t)
	c.want("POST", "a", counted{Count: 1})

	browser := c.httpClient(false, false)
	browser.Timeout = 2 * settleDeadline
	browser.Jar, _ = cookiejar.New(nil)
	base := "http://" + c.nodes[0].traffic() + "/count/a/"

	for _, step := range []struct{ page, contentType, body, wantType, want string }{
		{"form", "application/x-www-form-urlencoded", "name=Zo%C3%AB+M", "text/html; charset=utf-8", "<p>Zoë M, a=1; b=2</p>"},
		{"echo", "image/png", "\x89PNG\x00\xff", "application/octet-stream", "\x89PNG\x00\xff"},
	} {
		resp, err := browser.Post(base+step.page, step.contentType, strings.NewReader(step.body))
		must(t, err)
		got, err := readAll(resp.Body, nil)
		if err != nil || string(got) != step.want || resp.Header.Get("Content-Type") != step.wantType {
			t.Errorf("%s: got %q with %v, want %q: %v", step.page, got, resp.Header, step.want, err)
		}
	}

	req, err := http.NewRequestWithContext(t.Context(), "GET", base+"events", nil)
	must(t, err)
	req.Header.Set("Accept", "text/event-stream")
	resp, err := browser.Do(req)
	must(t, err)
	defer func() { _ = resp.Body.Close() }()

	if event, err := bufio.NewReader(resp.Body).ReadString('\n'); event != "data: 1\n" {
		t.Errorf("the stream begins with %q: %v", event, err)
	}
	c.want("POST", "a", counted{Count: 2}) // the open stream holds up no turn
}

// startTurns starts a node whose group "counter" has turns.
func startTurns(t *testing.T) *counters {
	c := startCounters(t, 1)
	c.deploy("counter", "turns: true, command: "+c.turnsProgram()+", "+patientCheck, 1, durableRoute)
	return c
}

func (c *counters) turnsProgram() string {
	return c.write("programs/turnsowner.py", "#!"+python+"\n"+c.read("testdata/turnsowner.py"))
}
