//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// basketData is the data of one sticky session.
const basketData = `{"items":["tea"]}`

// applicationGroups are the groups of applicationFiles, each with a template of its name.
var applicationGroups = []string{"ledger-a", "ledger-b", "ledger-seed", "ledger-ui", "rooms", "standby", "tills"}

// applicationFiles describe a set, a group that completes, a route by shard, an instance that fails its traffic check,
// and sticky sessions with their own cookie. One member of the set and the group of containers have size 0, so that
// one node without an engine is enough.
const applicationFiles = `
kind: template
name: ledger-a
driver: process
command: '@sample'
` + tolerantCheck + tolerantTrafficCheck + `catchUpCheck: {type: http, path: /healthz, fall: 60}
---
{kind: group, name: ledger-a, template: ledger-a, project: ledger, set: db, minSize: 1, maxSize: 1, update: {bake: 1ms}}
---
kind: template
name: ledger-b
driver: process
command: '@sample'
` + tolerantTrafficCheck + `---
{kind: group, name: ledger-b, template: ledger-b, project: ledger, set: db, minSize: 0, maxSize: 0}
---
{kind: template, name: ledger-seed, driver: process, command: /bin/sh, args: [-c, "true"], healthCheck: {type: none}}
---
{kind: group, name: ledger-seed, template: ledger-seed, project: ledger, mayComplete: true, minSize: 1, maxSize: 1}
---
kind: template
name: ledger-ui
image: books/ui@sha256:0000000000000000000000000000000000000000000000000000000000000002
container: {pidsLimit: 200, ulimits: [{name: nofile, soft: 2048, hard: 4096}]}
---
{kind: group, name: ledger-ui, template: ledger-ui, project: ledger, allPorts: true, dockerChecks: {startPeriod: 30s, startInterval: 2s}, minSize: 0, maxSize: 1}
---
kind: template
name: rooms
driver: process
command: '@sample'
` + tolerantCheck + tolerantTrafficCheck + `---
kind: group
name: rooms
template: rooms
minSize: 1
maxSize: 1
update: {bake: 1ms}
service: {hosts: [rooms], routeByShard: {keyspace: talks, key: "header:Room", wait: 20s}}
---
{kind: keyspace, name: talks, shards: 4, owners: rooms}
---
kind: template
name: standby
driver: process
command: '@sample'
` + tolerantCheck + `trafficCheck: {type: http, path: /primary}
---
{kind: group, name: standby, template: standby, minSize: 1, maxSize: 1, update: {bake: 1ms}}
---
kind: template
name: tills
driver: process
command: '@sample'
` + tolerantCheck + `---
kind: group
name: tills
template: tills
minSize: 1
maxSize: 1
update: {bake: 1ms}
service: {hosts: [tills], stickiness: {strategy: sticky, ttl: 24h, cookieName: till, sameSite: strict}}
`

// tolerantTrafficCheck keeps an instance's traffic while a busy machine lets it wait.
const tolerantTrafficCheck = "trafficCheck: {type: http, path: /healthz, fall: 60}\n"

// hasApplications reports whether the release has all that came with the fifth one: sets, traffic checks,
// routes by shard, groups that complete, and the data of sticky sessions.
func (f *releaseFleet) hasApplications() bool { return f.from.Level >= fsm.LevelApplications }

func (f *releaseFleet) fillApplications() {
	f.t.Helper()
	f.writeFile("applications.yaml", applicationFiles)
	f.mustRun(f.old, "apply -f applications.yaml --wait")
	f.checksTraffic()

	f.mustRun(f.old, "session route tills anna")
	f.mustRun(f.old, "session data put tills anna --type application/json -d "+basketData)
}

func (f *releaseFleet) applicationPaths() []response {
	return []response{
		{Path: "/v1/groups/tills/sessions/anna/data", Survives: whileRunning},
		{Path: "/v1/keyspaces/talks", Survives: onDisk},
		{Path: "/v1/keyspaces/talks/shards", Survives: whileRunning},
	}
}

// checksTraffic waits for the results of the traffic checks, and for the end of the program that completes.
func (f *releaseFleet) checksTraffic() {
	f.t.Helper()
	eventually(f.t, settleDeadline, "the results of the traffic checks", func() error {
		for group, want := range map[string]string{"ledger-a": "passing", "rooms": "passing", "standby": "failing"} {
			if active := f.active(group); len(active) != 1 || string(active[0].Traffic) != want {
				return fmt.Errorf("%s has the instances %+v, want one that is %s", group, active, want)
			}
		}
		if active := f.active("ledger-seed"); len(active) > 0 {
			return fmt.Errorf("ledger-seed still has %+v", active)
		}
		return nil
	})
}

// stillRoutesByShard expects each node to refuse a request without a key, and to send one with a key to its owner.
func (f *releaseFleet) stillRoutesByShard() {
	f.t.Helper()
	for _, n := range f.nodes {
		for room, want := range map[string]int{"lobby": http.StatusOK, "": http.StatusBadRequest} {
			eventually(f.t, settleDeadline, fmt.Sprintf("status %d for the room %q at %s", want, room, n.name), func() error {
				return n.visitRoom(room, want)
			})
		}
	}
}

func (n *node) visitRoom(room string, want int) error {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic()+"/whoami", nil)
	if err != nil {
		return err
	}
	request.Host = "rooms"
	request.Close = true
	if room != "" {
		request.Header.Set("Room", room)
	}

	response, err := n.http.Do(request)
	if err != nil {
		return err
	}
	body, err := readAll(response.Body, nil)
	if response.StatusCode != want {
		return fmt.Errorf("got %s: %s", response.Status, strings.TrimSpace(string(body)))
	}
	return err
}

// readsStickyData finds the data of the sticky session, which has expired by the time that a node opens the fixture.
func readsStickyData(t *testing.T, state *fsm.State) {
	if data, found := state.Sessions.Data.Get("tills/anna"); !found || string(data.Data) != basketData {
		t.Errorf("the session has the data %+v, want %s", data, basketData)
	}
}
