//go:build linux

package e2e_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// turnFiles describe the group "turns", which runs recorderProgram.
const turnFiles = `
{kind: template, name: turns, artifact: ./turns, command: recorder, turns: true, ` + patientCheck + `}
---
{kind: group, name: turns, template: turns, minSize: 1, maxSize: 1, update: {bake: 1ms},
 service: {hosts: [turns], routeByShard: {key: 'path:2', durable: true, idempotencyTTL: 720h}}}
`

const (
	recorderProgram = "testdata/turnrecorder.py"
	// receiptsLast is a little less than the group's idempotencyTTL.
	receiptsLast = 29 * 24 * time.Hour
)

// turnInventory is what a release has sent to a program with turns, and to its clients.
type turnInventory struct {
	// Format has the result of probeTurnFormat.
	Format json.RawMessage
	// Responses has the response to each of receiptedRequests.
	Responses []turnResponse
	// FailedID is the ID of the turn in which failingRequest has failed.
	FailedID string
}

// turnRequest is a request to a key. It is a POST of JSON to the group "turns" unless it says otherwise.
type turnRequest struct{ method, group, key, idempotencyKey, contentType, body string }

type turnResponse struct {
	Status      int
	ContentType string
	Tags        []string
	Body        []byte
}

// receiptedRequests have left receipts. The first also sends the messages that wait.
var receiptedRequests = []turnRequest{
	{key: "payer", idempotencyKey: "paid", body: `{"status": 201, "headers": {"Tag": ["a", "b"]}, "send": [
		{"to": "payee", "body": {"values": {"last": 1}}}, {"to": "payee", "body": {"values": {"last": 2}}},
		{"toBase64": "/w==", "body": {}}, {"to": "heir", "body": {}, "delay": 315000000}]}`},
	{key: "payer", idempotencyKey: "refused", body: `{"status": 409}`},
	{key: "payer", idempotencyKey: "form", contentType: "multipart/form-data; boundary=b",
		body: "--b\r\nContent-Disposition: form-data; name=\"item\"\r\n\r\ntea\r\n--b--\r\n"},
}

// failingRequest gets 503 until its key has been opened.
var failingRequest = turnRequest{key: "closed", idempotencyKey: "failed", body: `{"needsOpenKey": true}`}

// hasTurns reports whether the release has turns, which came with the seventh one, and this machine can run their program.
func (f *releaseFleet) hasTurns() bool { return f.hasDurableKeys() && f.from.Level >= fsm.LevelTurns }

// fillTurns leaves receipts, a message that has failed, and messages that are due. It pauses them, so that they
// arrive only when a test resumes them.
func (f *releaseFleet) fillTurns() *turnInventory {
	f.t.Helper()
	f.deployRecorder(f.old)
	inv := &turnInventory{Format: f.probeTurnFormat()}
	inv.FailedID = string(f.takeTurn(failingRequest).Body)
	f.takeTurn(turnRequest{key: "visitor", body: `{"send": [{"to": "closed", "body": {"needsOpenKey": true}}]}`})
	eventually(f.t, settleDeadline, "a failed message", func() error {
		list, err := f.any().ListDurableMessages(f.t.Context(), "turns", "visitor")
		if err == nil && (len(list.Items) != 1 || list.Items[0].Failures == 0) {
			err = fmt.Errorf("the messages are %+v", list.Items)
		}
		return err
	})

	f.mustRun(f.old, "keyspace update turns-data --alarms-paused")
	f.whole()
	for _, r := range receiptedRequests {
		inv.Responses = append(inv.Responses, f.takeTurn(r))
	}
	return inv
}

func (f *releaseFleet) deployRecorder(bin string) {
	f.t.Helper()
	program, err := os.ReadFile(recorderProgram)
	must(f.t, err)
	f.writeFile("turns/recorder", "#!"+python+"\n"+string(program))
	f.writeFile("turns.yaml", turnFiles)
	f.mustRun(bin, "apply -f turns.yaml --wait")
	f.settled("turns-data", len(f.nodes))
	f.placed("turns")
}

func (f *releaseFleet) turnPaths() []response {
	// Receipts expire, and stillTakesTurns delivers the messages.
	counts := []string{"receipts", "receiptBytes", "messages", "messageBytes"}
	return []response{
		{Path: "/v1/templates/turns", Survives: inBackup},
		{Path: "/v1/groups/turns", Survives: inBackup},
		{Path: "/v1/keyspaces/turns-data/durable-state?key=payer", Survives: onDisk, Volatile: counts},
		{Path: "/v1/keyspaces/turns-data/durable-messages?key=payer", Survives: whileRunning}, // until stillTakesTurns delivers them
	}
}

// stillTakesTurns expects the first responses for repeats, each waiting message to arrive once, and turns in the release's format.
func (f *releaseFleet) stillTakesTurns(inv *inventory) {
	f.t.Helper()
	f.converged("turns")
	f.settled("turns-data", len(f.nodes))
	f.awaitTurns("payer", len(receiptedRequests))
	f.awaitTurns("payee", 0)

	if time.Since(inv.Time) < receiptsLast { // checked-in data gets old
		for k, r := range receiptedRequests {
			if was, is := inv.Turns.Responses[k], f.takeTurn(r); fmt.Sprint(is) != fmt.Sprint(was) {
				f.t.Errorf("the repeat of %q has got %+v, want %+v", r.idempotencyKey, is, was)
			}
		}
	}

	f.takeTurn(turnRequest{key: "closed", body: `{"values": {"isOpen": true}}`})
	if is, want := string(f.takeTurn(failingRequest).Body), inv.Turns.FailedID+" 2"; is != want {
		f.t.Errorf("the repeat of a failed request has got %q, want %q", is, want)
	}

	f.mustRun(present(), "keyspace update turns-data --alarms-paused=false")
	f.mustRun(present(), "durable retry turns visitor")
	f.awaitTurns("closed", 3)
	f.awaitTurns("\xff", 1)
	if last := f.awaitTurns("payee", 2).Values.Last; last != 2 {
		f.t.Errorf("message %d has arrived last, want 2", last)
	}

	for _, diff := range (comparison{}).differences("", decodeAny(f.t, inv.Turns.Format), decodeAny(f.t, f.probeTurnFormat())) {
		f.t.Error("the format of turns has changed:", diff)
	}
	f.awaitTurns("payer", len(receiptedRequests))
	f.mustRun(present(), "keyspace update turns-data --alarms-paused") // as the inventory has it
}

// probeTurnFormat causes a turn of each kind with each field of a reply. It returns the turns as the program has got them,
// and the responses. The key, which is not UTF-8, is empty again afterwards.
func (f *releaseFleet) probeTurnFormat() json.RawMessage {
	f.t.Helper()
	const key, keyBase64 = "\xfe", "/g=="
	var responses []turnResponse
	post := func(contentType, body string, turns int) {
		response := f.takeTurn(turnRequest{key: key, contentType: contentType, body: body})
		if contentType == "" { // the others have their turn's ID
			responses = append(responses, response)
		}
		f.awaitTurns(key, turns)
	}

	post("", `{"values": {"big": 18446744073709551615}, "alarm": 0, "body": [], "status": 202, "headers": {"Tag": "a"}}`, 2)
	post("", `{"alarm": 86400, "base64": "/wA=", "send": [{"toBase64": "`+keyBase64+`", "body": {}, "at": "2020-01-01T00:00:00Z"}]}`, 4)
	post("application/x-www-form-urlencoded", "item=tea", 5)
	post("application/octet-stream", "\xff\x00", 6)
	post("", `{"cancelAlarm": true, "text": "grüezi", "values": {"big": null}}`, 7)
	read := f.takeTurn(turnRequest{method: http.MethodGet, key: key})

	post("", `{"body": "", "values": {"count": null, "turns/1": null, "turns/2": null, "turns/3": null, "turns/4": null,
		"turns/5": null, "turns/6": null, "turns/7": null, "turns/8": null}}`, 0)

	format, err := json.Marshal(map[string]any{"responses": responses, "read": json.RawMessage(read.Body)})
	must(f.t, err)
	return format
}

// recorderState is a part of the turn that recorderProgram returns for a GET.
type recorderState struct{ Values struct{ Count, Last int } }

// awaitTurns waits until a key has had exactly so many turns.
func (f *releaseFleet) awaitTurns(key string, want int) (state recorderState) {
	f.t.Helper()
	eventually(f.t, settleDeadline, fmt.Sprintf("%d turns of the key %q", want, key), func() error {
		response, err := f.nodes[0].takeTurn(turnRequest{method: http.MethodGet, key: key})
		if err != nil {
			return err
		}

		state = recorderState{}
		err = json.Unmarshal(response.Body, &state)
		if err != nil || response.Status != http.StatusOK || state.Values.Count != want {
			return fmt.Errorf("got %d %.500s", response.Status, response.Body)
		}
		return nil
	})
	return state
}

func (f *releaseFleet) takeTurn(r turnRequest) turnResponse {
	f.t.Helper()
	response, err := f.nodes[0].takeTurn(r)
	must(f.t, err)
	return response
}

// takeTurn sends one request through the node's proxy.
func (n *node) takeTurn(r turnRequest) (turnResponse, error) {
	ctx, cancel := n.ctx(2 * settleDeadline)
	defer cancel()
	return n.takeTurnUntil(ctx, r)
}

// takeTurnUntil is takeTurn for a client that disconnects when ctx ends.
func (n *node) takeTurnUntil(ctx context.Context, r turnRequest) (turnResponse, error) {
	target := "http://" + n.traffic() + "/keys/" + url.PathEscape(r.key) + "?two%20words"
	request, err := http.NewRequestWithContext(ctx, cmp.Or(r.method, http.MethodPost), target, strings.NewReader(r.body))
	if err != nil {
		return turnResponse{}, err
	}
	request.Host = cmp.Or(r.group, "turns")
	request.Close = true
	request.Header.Set("Content-Type", cmp.Or(r.contentType, "application/json"))
	if r.idempotencyKey != "" {
		request.Header.Set("Idempotency-Key", r.idempotencyKey)
		// A trace must neither disturb the calls between releases, nor be stored at a level that has none.
		request.Header.Set("Traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
	}

	response, err := n.http.Do(request)
	if err != nil {
		return turnResponse{}, err
	}
	body, err := readAll(response.Body, nil)
	return turnResponse{response.StatusCode, response.Header.Get("Content-Type"), response.Header.Values("Tag"), body}, err
}

// repeatTurns is a client of [upgradeTraffic] that sends each request twice, through two nodes, and expects it to count once.
func repeatTurns(n *node, k int) error {
	number := k/2 + 1
	response, err := n.takeTurn(turnRequest{key: "during the upgrade", idempotencyKey: fmt.Sprint(number), body: "{}"})
	if err == nil && !strings.HasSuffix(string(response.Body), fmt.Sprint(" ", number)) {
		err = fmt.Errorf("request %d has got %d %s", number, response.Status, response.Body)
	}
	return err
}
