//go:build linux

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// durableFiles describe the group "timers", which runs ownerProgram with durable keys, and a keyspace with named shards.
const durableFiles = `
{kind: template, name: timers, artifact: ./timers, command: owner, ` + patientCheck + `}
---
{kind: group, name: timers, template: timers, minSize: 2, maxSize: 2, update: {bake: 1ms}, service: {hosts: [timers], ` + durableRoute + `}}
---
{kind: keyspace, name: zones, strategy: range, splits: [eu, us], shardNames: {asia: 0, eu: 1, us: 2}, owners: pinned}
`

// overdueKeys have alarms that are due but paused. All but the first are percent-encoded in a path or in the store.
var overdueKeys = []string{"plain", "two words", "two%20words", "a/b+c", "{grüezi}", "\xff"}

// refusingKey has an alarm that has failed, and futureKey one that is due in ten years, the longest delay.
const refusingKey, futureKey = "refusing key", "future key"

// hasDurableKeys reports whether the release has durable keys, which came with the sixth one, and this machine can run their owner.
func (f *releaseFleet) hasDurableKeys() bool {
	_, err := os.Stat(python)
	return err == nil && f.from.Level >= fsm.LevelStateful
}

// fillDurableKeys counts once in each key, and leaves the alarms paused, so that they ring only when a test resumes them.
func (f *releaseFleet) fillDurableKeys() {
	f.t.Helper()
	program, err := os.ReadFile(ownerProgram)
	must(f.t, err)
	f.writeFile("timers/owner", "#!"+python+"\n"+string(program))
	f.writeFile("durable.yaml", durableFiles)
	f.mustRun(f.old, "apply -f durable.yaml --wait")
	f.settled("timers-data", len(f.nodes))
	f.placed("timers")

	f.countOnce(futureKey, "alarm=315000000")
	f.countOnce(refusingKey, "alarm=0&refuses=1")
	f.awaitAlarm(refusingKey, "a failure", func(a *client.DurableAlarm) bool { return a != nil && a.Failures > 0 })

	f.mustRun(f.old, "keyspace update timers-data --alarms-paused")
	f.whole()
	for _, key := range overdueKeys {
		f.countOnce(key, "alarm=0")
	}
}

func (f *releaseFleet) durablePaths() []response {
	return []response{
		{Path: "/v1/templates/timers", Survives: inBackup},
		{Path: "/v1/groups/timers", Survives: inBackup},
		{Path: "/v1/keyspaces/timers", Survives: onDisk},
		{Path: "/v1/keyspaces/timers-data", Survives: onDisk, Volatile: []string{"updatedAt"}},
		{Path: "/v1/keyspaces/zones", Survives: onDisk},
		{Path: "/v1/keyspaces/timers-data/durable-keys?prefix=future", Survives: onDisk},
		{Path: "/v1/keyspaces/timers-data/durable-state?key=" + url.QueryEscape(futureKey), Survives: onDisk},
	}
}

// stillRingsAlarms expects each key to have its value and its alarm. Then it resumes the alarms, and expects the
// handler of each one that is due to write to its own key.
func (f *releaseFleet) stillRingsAlarms() {
	f.t.Helper()
	f.converged("timers")
	f.settled("timers-data", len(f.nodes))
	due := append([]string{refusingKey}, overdueKeys...)
	isSet := func(a *client.DurableAlarm) bool { return a != nil }
	for _, key := range due {
		f.awaitAlarm(key, "an alarm", isSet)
		f.awaitCount(key, false)
	}

	future, err := f.any().GetDurableKey(f.t.Context(), "timers", futureKey, "")
	if err != nil || future.Alarm == nil {
		f.t.Fatalf("the key %q has %+v: %v", futureKey, future, err)
	}

	_, err = f.nodes[0].askTimer(http.MethodPost, refusingKey, "refuses=0")
	must(f.t, err)
	f.mustRun(present(), "keyspace update timers-data --alarms-paused=false")
	for _, key := range due {
		f.awaitAlarm(key, "no alarm", func(a *client.DurableAlarm) bool { return a == nil })
		f.awaitCount(key, true)
	}

	if time.Until(future.Alarm.At) > time.Hour { // checked-in data gets old
		f.awaitAlarm(futureKey, "an alarm", isSet)
		f.awaitCount(futureKey, false)
	}
	f.mustRun(present(), "keyspace update timers-data --alarms-paused") // as the inventory has it
}

func (f *releaseFleet) countOnce(key, query string) {
	f.t.Helper()
	got, err := f.nodes[0].askTimer(http.MethodPost, key, query)
	if err != nil || got.Count != 1 {
		f.t.Fatalf("the key %q has %+v: %v", key, got, err)
	}
}

// awaitAlarm waits until an operator reads the wanted alarm of a key.
func (f *releaseFleet) awaitAlarm(key, what string, isWanted func(*client.DurableAlarm) bool) {
	f.t.Helper()
	eventually(f.t, 3*settleDeadline, fmt.Sprintf("%s of the key %q", what, key), func() error {
		state, err := f.any().GetDurableKey(f.t.Context(), "timers", key, "")
		if err == nil && !isWanted(state.Alarm) {
			err = fmt.Errorf("it has the alarm %+v", state.Alarm)
		}
		return err
	})
}

// awaitCount waits until a key's owner, asked through each node, has the key's count and reports whether its alarm has rung.
func (f *releaseFleet) awaitCount(key string, hasRung bool) {
	f.t.Helper()
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, fmt.Sprintf("the key %q at %s", key, n.name), func() error {
			got, err := n.askTimer(http.MethodGet, key, "")
			if err == nil && (got.Count != 1 || (got.Alarms > 0) != hasRung) {
				err = fmt.Errorf("it has %+v", got)
			}
			return err
		})
	}
}

// askTimer sends one request for a key of the group "timers" through the node's proxy.
func (n *node) askTimer(method, key, query string) (got counted, err error) {
	ctx, cancel := n.ctx(2 * settleDeadline)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+"/count/"+url.PathEscape(key)+"?"+query, nil)
	if err != nil {
		return got, err
	}
	request.Host = "timers"
	request.Close = true

	response, err := n.http.Do(request)
	if err != nil {
		return got, err
	}
	body, err := readAll(response.Body, nil)
	if err != nil || response.StatusCode != http.StatusOK {
		return got, fmt.Errorf("the key %q: %s: %s (%v)", key, response.Status, body, err)
	}
	return got, json.Unmarshal(body, &got)
}

// countInTurn is a client of [upgradeTraffic] that counts in a few keys, and expects each request to count once.
func countInTurn(n *node, k int) error {
	const keys = 7
	key := fmt.Sprint("during the upgrade/", k%keys)
	got, err := n.askTimer(http.MethodPost, key, "")
	if want := int64(k/keys + 1); err == nil && got.Count != want {
		err = fmt.Errorf("the key %q has counted to %d, want %d", key, got.Count, want)
	}
	return err
}
