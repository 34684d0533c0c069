//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// taskFiles describe the group "work", which has tasks and listeners, and the group "inbox", which gets its messages.
const taskFiles = `
{kind: template, name: work, artifact: ./work, command: recorder, turns: true, handles: [tasks, listeners, groups], ` + patientCheck + `}
---
{kind: group, name: work, template: work, minSize: 1, maxSize: 1, update: {bake: 1ms}, service: {hosts: [work],
 routeByShard: {key: 'path:2', durable: true, idempotencyTTL: 720h, taskConcurrency: 3, origins: ['https://app.example.com']}}}
---
{kind: group, name: inbox, template: work, minSize: 1, maxSize: 1, update: {bake: 1ms}, service: {hosts: [inbox],
 routeByShard: {key: 'path:2', durable: true, senders: [work]}}}
`

const (
	taskProgram = "testdata/taskrecorder.py"
	// deferredLasts is a little less than the time for which a deferred request can get its response.
	deferredLasts = 24 * time.Hour
)

var taskGroups = []string{"work", "inbox"}

// taskKeys each have one unfinished task with the key's name. The first has not begun, and its key is paused.
// The second fails each attempt. The third has ended, and its key refuses the result until it has been opened.
var taskKeys = []string{"pending", "failing", "unwelcome"}

// largeSizes has the size of each value of the key "large". All are large enough to stay on the disk.
var largeSizes = map[string]int{"short": 300, "medium": 5_000, "long": 200_000}

// taskInventory is what a release has sent to a program with tasks and listeners, and what it has reported of its tasks.
type taskInventory struct {
	// Format has the result of probeTaskFormat.
	Format json.RawMessage
	// Tasks has the task of each of taskKeys.
	Tasks map[string]client.DurableTask
}

// loggedTurn is a part of a turn that taskProgram has logged.
type loggedTurn struct {
	Kind, Task, Error, FromGroup, Attachment, Reason string
	Body                                             any
	Result                                           struct{ ID string }
}

// largeText returns a text of a size in which no part repeats, and which differs for each name.
func largeText(name string, size int) string {
	var text strings.Builder
	for k := 0; text.Len() < size; k++ {
		fmt.Fprintf(&text, "%s-%d ", name, k)
	}
	return text.String()[:size]
}

// taskBody is the body of the task or the message of a key.
func taskBody(key string) string { return largeText(key, 1000) }

// deferredRequest starts a task with its key's name, whose result responds with the task's body.
func deferredRequest(key string) turnRequest {
	body := fmt.Sprintf(`{"defer": true, "tasks": [{"name": %q, "body": %q, "timeout": 120}]}`, key, taskBody(key))
	return turnRequest{group: "work", key: key, idempotencyKey: "deferred", body: body}
}

// hasTasks reports whether the release has all that came with the eighth one, and this machine can run its program:
// tasks, listeners, late responses, messages to other groups, and values on disk.
func (f *releaseFleet) hasTasks() bool { return f.hasTurns() && f.from.Level >= fsm.LevelProducts }

// fillTasks leaves large values, a late response, unfinished tasks, a deferred request, and a message to another group.
// It pauses the group, so that its work goes on only when a test resumes it.
func (f *releaseFleet) fillTasks() *taskInventory {
	f.t.Helper()
	program, err := os.ReadFile(taskProgram)
	must(f.t, err)
	f.writeFile("work/recorder", "#!"+python+"\n"+string(program))
	f.writeFile("tasks.yaml", taskFiles)
	f.mustRun(f.old, "apply -f tasks.yaml --wait")
	f.taskGroupsSettled()

	inv := &taskInventory{Format: f.probeTaskFormat("first-probe"), Tasks: map[string]client.DurableTask{}}
	f.fillLargeValues()
	f.expectLateResponse("responded")
	for _, key := range taskKeys[1:] {
		f.work(key, `{"tasks": [{"name": %q, "body": %q, "attempts": 100}]}`, key, taskBody(key))
		eventually(f.t, settleDeadline, "a failure in the key "+key, func() error {
			if task := f.taskOf(key); task.Failures == 0 {
				return fmt.Errorf("its task is %+v", task)
			}
			return nil
		})
	}

	f.mustRun(f.old, "keyspace update work-data --alarms-paused")
	f.mustRun(f.old, "durable pause work pending")
	f.whole()
	f.leaveDeferred("pending")
	f.work("sender", `{"send": [{"group": "inbox", "to": "receiver", "body": %q}]}`, taskBody("sender"))

	for _, key := range taskKeys {
		inv.Tasks[key] = f.taskOf(key)
	}
	return inv
}

func (f *releaseFleet) taskGroupsSettled() {
	f.t.Helper()
	for _, group := range taskGroups {
		f.settled(fsm.DurableDataName(group), len(f.nodes))
		f.converged(group)
		f.placed(group)
	}
}

// fillLargeValues also leaves earlier versions of the values, and a deleted one, in the store's log.
func (f *releaseFleet) fillLargeValues() {
	f.t.Helper()
	f.work("large", `{"values": {"deleted": %q}}`, largeText("deleted", 1000))
	for name, size := range largeSizes {
		f.work("large", `{"values": {%q: %q}}`, name, largeText("earlier", size))
		f.work("large", `{"values": {%q: %q, "deleted": null}}`, name, largeText(name, size))
	}
	f.keepsLargeValues()
}

// leaveDeferred sends a key's deferredRequest, and disconnects once that is committed.
func (f *releaseFleet) leaveDeferred(key string) {
	f.t.Helper()
	var waiting sync.WaitGroup
	defer waiting.Wait()
	ctx, disconnect := context.WithCancel(f.t.Context())
	defer disconnect()

	waiting.Go(func() { _, _ = f.nodes[0].takeTurnUntil(ctx, deferredRequest(key)) })
	f.awaitKey(key, "a deferred request", func(k client.DurableKey) bool { return k.Deferred == 1 })
}

// fillListeners leaves two listeners in the paused group. One has left, and its closing turn waits.
// The other has got a frame from the key's feed, and stays connected until its node stops.
func (f *releaseFleet) fillListeners() {
	f.t.Helper()
	f.listen(dialSocket, "room", "left").hangUp()
	connected := f.listen(dialEvents, "room", "connected")
	f.work("room", `{"publish": [{"body": {"news": 1}}]}`)
	connected.expect(f.t, `{"news": 1}`)
}

func (f *releaseFleet) taskPaths() []response {
	return []response{
		{Path: "/v1/templates/work", Survives: inBackup},
		{Path: "/v1/groups/work", Survives: inBackup},
		{Path: "/v1/groups/inbox", Survives: inBackup},
		{Path: "/v1/keyspaces/inbox-data", Survives: onDisk},
		{Path: "/v1/keyspaces/work-data/durable-messages?key=sender", Survives: whileRunning}, // until stillRunsTasks delivers it
	}
}

// stillRunsTasks expects all that fillTasks and fillListeners have left. Then it resumes the group, and expects one
// result for each task, one closing turn for each listener, the message once, and turns in the release's format.
func (f *releaseFleet) stillRunsTasks(inv *inventory) {
	f.t.Helper()
	f.taskGroupsSettled()
	f.keepsLargeValues()
	f.awaitKey("pending", "a pause", func(k client.DurableKey) bool { return k.Paused })
	f.awaitKey("room", "two listeners", func(k client.DurableKey) bool { return k.Listeners == 2 })
	f.awaitMessages("sender", 1)

	attempts := comparison{ignored: []string{"failedAttempts", "failures", "lastError", "nextTry", "key"}} // one may have ended after the pause, and 0.8.0 omits the key
	for key, was := range inv.Tasks.Tasks {
		text, err := json.Marshal(was)
		must(f.t, err)
		sameJSON(f.t, attempts, decodeAny(f.t, text), f.taskOf(key))
	}

	f.work("unwelcome", `{"values": {"isOpen": true}}`)
	f.work("failing", `{"cancel": ["failing"]}`)
	f.mustRun(present(), "keyspace update inbox-data --alarms-paused=false") // a restore into a new cluster pauses it
	f.mustRun(present(), "keyspace update work-data --alarms-paused=false")
	f.mustRun(present(), "durable resume work pending")
	f.mustRun(present(), "durable retry-tasks work unwelcome")

	f.expectResults(inv.Tasks)
	f.expectClosingTurns()
	f.awaitMessages("sender", 0)
	if message := f.awaitLogged("inbox", "receiver", 1)[0]; message.FromGroup != "work" || message.Body != taskBody("sender") {
		f.t.Errorf("the other group has got %+v", message)
	}

	if time.Since(inv.Time) < deferredLasts { // checked-in data gets old
		f.expectLateResponse("pending")
	}
	if time.Since(inv.Time) < receiptsLast {
		f.expectLateResponse("responded")
	}

	varying := comparison{ignored: []string{"id", "time", "key", "from", "path", "task", "listener"}}
	for _, diff := range varying.differences("", decodeAny(f.t, inv.Tasks.Format), decodeAny(f.t, f.probeTaskFormat("second-probe"))) {
		f.t.Error("the format of turns has changed:", diff)
	}
	f.mustRun(present(), "keyspace update work-data --alarms-paused") // as the inventory has it
}

// keepsLargeValues expects each byte of the large values in a turn through each node, and that they take no memory.
func (f *releaseFleet) keepsLargeValues() {
	f.t.Helper()
	for _, n := range f.nodes {
		var values map[string]string
		eventually(f.t, settleDeadline, "the large values at "+n.name, func() error { return n.readValues("work", "large", &values) })
		if len(values) != len(largeSizes) {
			f.t.Errorf("%s returns %d large values, want %d", n.name, len(values), len(largeSizes))
		}
		for name, size := range largeSizes {
			if values[name] != largeText(name, size) {
				f.t.Errorf("%s returns the value %s of %d bytes changed, with %d bytes", n.name, name, size, len(values[name]))
			}
		}
	}

	eventually(f.t, settleDeadline, "values on disk", func() error {
		var onDisk float64
		for _, n := range f.nodes {
			bytes, _ := n.metricValue(`paceline_keyspace_disk_only_bytes{keyspace="work-data"}`) // a node reports the shards that it leads, if any
			onDisk += bytes
		}
		if onDisk < float64(largeSizes["long"]) {
			return fmt.Errorf("only %v bytes take no memory", onDisk)
		}
		return nil
	})
}

// expectResults expects one result for each task, with the ID and the body that the release has stored.
func (f *releaseFleet) expectResults(inv *taskInventory) {
	f.t.Helper()
	for _, key := range taskKeys {
		f.awaitKey(key, "no task", func(k client.DurableKey) bool { return k.Tasks == 0 })
		id := inv.Tasks[key].ID
		want := loggedTurn{Kind: "result", Task: id, Body: taskBody(key)}
		if key == "failing" {
			want.Error = "cancelled"
		} else {
			want.Result.ID = id
		}

		if got := f.awaitLogged("work", key, 1)[0]; got != want {
			f.t.Errorf("the key %s has got %+v, want %+v", key, got, want)
		}
	}
}

// expectClosingTurns expects one for each listener of fillListeners, with its attachment.
func (f *releaseFleet) expectClosingTurns() {
	f.t.Helper()
	f.awaitKey("room", "no listener", func(k client.DurableKey) bool { return k.Listeners == 0 })

	var closed []string
	for _, turn := range f.awaitLogged("work", "room", 4) {
		if turn.Kind == "close" {
			f.t.Logf("the listener %q was closed with the reason %s", turn.Attachment, turn.Reason)
			closed = append(closed, turn.Attachment)
		}
	}
	slices.Sort(closed)
	if want := []string{"connected", "left"}; !slices.Equal(closed, want) {
		f.t.Errorf("the closing turns are for %q, want %q", closed, want)
	}
}

// expectLateResponse sends a key's deferredRequest, and expects its response, and that the key has had only one task.
func (f *releaseFleet) expectLateResponse(key string) {
	f.t.Helper()
	if got := f.takeTurn(deferredRequest(key)); got.Status != http.StatusCreated || string(got.Body) != taskBody(key) {
		f.t.Errorf("the deferred request of the key %s has got %d %s", key, got.Status, got.Body)
	}
	f.awaitLogged("work", key, 1)
}

// probeTaskFormat causes an opening, a frame, a task, a result, a closing turn and a message to another group
// in a new key. It returns those turns as the program has got them.
func (f *releaseFleet) probeTaskFormat(key string) json.RawMessage {
	f.t.Helper()
	l := f.listen(dialSocket, key, "anna")
	must(f.t, l.send(`{"tasks": [{"name": "probe", "body": [1]}]}`))
	l.expect(f.t, `{"ended": "probe"}`)
	l.hangUp()
	f.awaitLogged("work", key, 4)

	f.work(key, `{"send": [{"group": "inbox", "to": %q, "body": [2]}]}`, key)
	f.awaitLogged("inbox", key, 1)

	logs := map[string]json.RawMessage{}
	for _, group := range taskGroups {
		var values json.RawMessage
		must(f.t, f.nodes[0].readValues(group, key, &values))
		logs[group] = values
	}
	format, err := json.Marshal(logs)
	must(f.t, err)
	return format
}

// work sends a request to a key of the group "work", whose body is the program's reply.
func (f *releaseFleet) work(key, format string, args ...any) {
	f.t.Helper()
	got := f.takeTurn(turnRequest{group: "work", key: key, body: fmt.Sprintf(format, args...)})
	if got.Status != http.StatusOK {
		f.t.Fatalf("the key %s has returned %d %s", key, got.Status, got.Body)
	}
}

// listen opens a listener of a key of the group "work", for the rest of the test.
func (f *releaseFleet) listen(dial listenerDialer, key, attachment string) *listenerClient {
	f.t.Helper()
	url := "http://" + f.nodes[0].traffic() + "/keys/" + key + "?" + attachment
	l, err := dial(f.t.Context(), &http.Client{Transport: &http.Transport{}}, url, http.Header{"Host": {"work"}})
	must(f.t, err)
	l.expect(f.t, `{"welcome": true}`)
	return l
}

// taskOf returns the only task of a key of the group "work".
func (f *releaseFleet) taskOf(key string) client.DurableTask {
	f.t.Helper()
	list, err := f.any().ListDurableTasks(f.t.Context(), "work", key)
	if err != nil || len(list.Items) != 1 {
		f.t.Fatalf("the key %s has the tasks %+v: %v", key, list, err)
	}
	return list.Items[0]
}

// awaitKey waits until an operator reads the wanted description of a key of the group "work".
func (f *releaseFleet) awaitKey(key, what string, isWanted func(client.DurableKey) bool) {
	f.t.Helper()
	eventually(f.t, 3*settleDeadline, what+" in the key "+key, func() error {
		state, err := f.any().GetDurableKey(f.t.Context(), "work", key, "")
		if err == nil && !isWanted(state.DurableKey) {
			err = fmt.Errorf("it is %+v", state.DurableKey)
		}
		return err
	})
}

// awaitMessages waits until a key of the group "work" has exactly so many waiting messages.
func (f *releaseFleet) awaitMessages(key string, want int) {
	f.t.Helper()
	eventually(f.t, settleDeadline, fmt.Sprintf("%d messages of the key %s", want, key), func() error {
		list, err := f.any().ListDurableMessages(f.t.Context(), "work", key)
		if err == nil && len(list.Items) != want {
			err = fmt.Errorf("it has %+v", list.Items)
		}
		return err
	})
}

// awaitLogged waits until taskProgram has logged exactly so many turns in a key, and returns them.
func (f *releaseFleet) awaitLogged(group, key string, want int) (turns []loggedTurn) {
	f.t.Helper()
	eventually(f.t, settleDeadline, fmt.Sprintf("%d turns of the key %s of %s", want, key, group), func() error {
		var values struct{ Turns []loggedTurn }
		err := f.nodes[0].readValues(group, key, &values)
		turns = values.Turns
		if err == nil && len(turns) != want {
			err = fmt.Errorf("it has had %+v", turns)
		}
		return err
	})
	return turns
}

// readValues decodes the values that taskProgram gets in a turn of a key.
func (n *node) readValues(group, key string, into any) error {
	got, err := n.takeTurn(turnRequest{method: http.MethodGet, group: group, key: key})
	if err != nil {
		return err
	}
	if got.Status != http.StatusOK {
		return fmt.Errorf("got %d %.500s", got.Status, got.Body)
	}
	return json.Unmarshal(got.Body, into)
}
