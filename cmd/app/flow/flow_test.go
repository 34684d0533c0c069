package flow_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/flow"
	"github.com/pacelinehq/paceline/fsm"
)

// services returns a shop, accounts that admit it, and a vault that admits nobody and handles nothing.
func services() []flow.Service {
	service := func(name string, senders *[]string, handles ...string) flow.Service {
		route := &fsm.ShardRoute{Key: "path:2", Durable: true, Senders: senders}
		return flow.Service{Template: fsm.Template{Turns: true, Handles: handles}, Group: fsm.Group{Name: name, Service: &fsm.Service{RouteByShard: route}}}
	}
	return []flow.Service{
		service("shop", nil, fsm.HandlesTasks, fsm.HandlesQuestions),
		service("accounts", &[]string{"shop"}, fsm.HandlesGroups, fsm.HandlesQuestions),
		service("vault", nil),
	}
}

// handle follows the script in a turn's body, which has a reply for each run. Past its end, it responds with the turn's
// reads, or else with its values. An alarm notes that it has rung, a result responds to the client, and "loop" never ends.
func handle(t *testing.T, text []byte) string {
	var turn struct {
		Kind, ID, Key string
		Body, Result  json.RawMessage
		Values        json.RawMessage
		Reads         []json.RawMessage
	}
	must(t, json.Unmarshal(text, &turn))
	var script []json.RawMessage
	_ = json.Unmarshal(turn.Body, &script) // any other body is an empty script

	switch {
	case turn.Kind == "alarm":
		return `{"values": {"rang": true}}`
	case turn.Kind == "result":
		var values struct{ Client string }
		must(t, json.Unmarshal(turn.Values, &values))
		return fmt.Sprintf(`{"respond": [{"to": %q, "body": %s}]}`, values.Client, turn.Result)
	case string(turn.Body) == `"loop"`:
		return fmt.Sprintf(`{"send": [{"to": %q, "body": "loop"}]}`, turn.Key)
	case len(turn.Reads) < len(script):
		return strings.ReplaceAll(string(script[len(turn.Reads)]), "$ID", turn.ID)
	case len(turn.Reads) > 0:
		reads, err := json.Marshal(turn.Reads)
		must(t, err)
		return `{"body": ` + string(reads) + `}`
	}
	return `{"body": ` + string(turn.Values) + `}`
}

func post(key string, script ...string) string {
	return fmt.Sprintf(`{"key": %q, "method": "POST", "body": [%s]}`, key, strings.Join(script, ","))
}

func entry(key string, at, price int) string {
	return post(key, fmt.Sprintf(`{"values": {"n": 1}, "index": {"all": {"at": ["x", %d], "body": {"price": %d}}}}`, at, price))
}

func TestFlows(t *testing.T) {
	const getAnna, deferred = `{"key": "anna"}`, `{"defer": true, "values": {"client": "$ID"}, "tasks": [{"delay": %d, "body": [{"result": "paid"}]}]}`

	// Each step is followed by a part of its response or its error.
	for name, steps := range map[string][]string{
		"each key has its values": {
			post("anna", `{"values": {"n": 1}, "status": 201}`), "201",
			getAnna, `200 {"n":1}`, `{"key": "ben"}`, "200 {}", `{"key": "anna", "group": "accounts"}`, "200 {}",
		},
		"a 5xx commits nothing": {post("anna", `{"values": {"n": 1}, "status": 500}`), "500", getAnna, "200 {}"},
		"a repeat gets the first response": {
			`{"key": "a", "method": "POST", "headers": {"Idempotency-Key": "1"}, "body": [{"values": {"n": "$ID"}, "body": 1}]}`, "200 1",
			`{"key": "a", "method": "POST", "headers": {"Idempotency-Key": "1"}, "body": [{"values": {"n": "$ID"}, "body": 1}]}`, "idempotent-replayed",
		},
		"folders are read": {
			post("anna", `{"values": {"x/1": 1, "x/2": 2}}`), "200",
			post("anna", `{"read": {"prefix": "x/", "limit": 1}}`), `[{"values":{"x/1":1},"more":true}]`,
		},
		"messages cross groups": {
			post("ben", `{"send": [{"to": "carl", "body": [{"send": [{"group": "accounts", "to": "anna", "body": [{"values": {"n": 2}}]}]}]}]}`), "200",
			`{"key": "anna", "group": "accounts"}`, `{"n":2}`,
		},
		"timers and alarms wait for the clock": {
			post("anna", `{"alarm": 120, "send": [{"to": "anna", "delay": 60, "body": [{"values": {"n": 1}}]}]}`), "200",
			`{"wait": 59}`, "", getAnna, "200 {}", `{"wait": 1}`, "", getAnna, `{"n":1}`, `{"wait": 60}`, "", getAnna, `{"n":1,"rang":true}`,
		},
		"a task leads to a late response": {
			post("anna", fmt.Sprintf(deferred, 5)), `200 "paid"`,
			post("ben", fmt.Sprintf(deferred, 3600)), "has no response yet",
		},
		"questions cross groups": {
			`{"key": "anna", "group": "accounts", "method": "POST", "body": [{"values": {"n": 1}}]}`, "200",
			post("ben", `{"read": {"group": "accounts", "key": "anna"}}`), `[{"status":200,"body":{"n":1}}]`,
			post("ben", `{"read": {"questions": [{"key": "ben"}, {"key": "carl", "body": [{"status": 404}]}]}}`), `{"status":200,"body":{}},{"status":404`,
		},
		"indexes are listed, counted and summed": {
			entry("a", 10, 1), "200", entry("b", 9, 2), "200", entry("c", 11, 4), "200", post("c", `{"values": {"n": null}}`), "200",
			post("any", `{"read": {"index": "all", "limit": 1}}`), `[{"key":"b","at":["x",9],"body":{"price":2}}],"more":true`,
			post("any", `{"read": {"index": "all", "prefix": ["x"], "reverse": true, "limit": 1}}`), `[{"key":"a",`,
			post("any", `{"read": {"index": "all", "count": true, "sum": "price"}}`), `{"count":2,"sum":3}`,
			post("any", `{"read": {"index": "all", "prefix": ["y"], "count": true}}`), `{"count":0}`,
		},

		"a mistyped field is an error": {post("anna", `{"value": {"n": 1}}`), `unknown field "value"`, getAnna, "200 {}"},
		"a GET cannot write":           {`{"key": "anna", "body": [{"values": {"n": 1}}]}`, "cannot change anything"},
		"a refused message is an error": {
			post("anna", `{"send": [{"to": "ben", "body": [{"status": 400}]}]}`), `the message for key "ben" of group shop has failed`,
		},
		"a message needs senders":    {post("anna", `{"send": [{"group": "vault", "to": "ben"}]}`), "does not accept messages"},
		"a question needs senders":   {post("anna", `{"read": {"group": "vault", "key": "ben"}}`), "senders: [shop]"},
		"a wrong cursor is an error": {post("anna", `{"read": {"index": "all", "after": "x"}}`), "error: the cursor is not valid"},
		"a question needs handles":   {`{"key": "a", "group": "vault", "body": [{"read": {"key": "b"}}]}`, "questions"},
		"a loop ends":                {post("anna", `{"send": [{"to": "ben", "body": "loop"}]}`), `loop at key "ben"`},
		"a bad step is an error": {
			`{"group": "nope", "key": "a"}`, "only shop, accounts, vault", `{}`, "needs a key", `{"kye": "a"}`, "kye",
			`{"wait": -1}`, "from 0", `{"key": "a", "path": "a b"}`, "slash", `nonsense`, "JSON object",
		},
	} {
		t.Run(name, func(t *testing.T) {
			run := start(t)
			for n := 0; n < len(steps); n += 2 {
				got, want := run(steps[n]), steps[n+1]
				if !strings.Contains(got, want) || (want == "" && got != "") {
					t.Fatalf("%s\nends with %s\nwant %s", steps[n], got, want)
				}
			}
		})
	}
}

// start serves a flow until the test ends. run returns the status, the body and the headers of a step's response, or its error.
func start(t *testing.T) (run func(step string) string) {
	steps, toFlow := io.Pipe()
	fromFlow, lines := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := flow.Serve(t.Context(), services(), steps, lines)
		_ = steps.CloseWithError(err)
		_ = lines.CloseWithError(err)
		ended <- err
	}()
	t.Cleanup(func() { must(t, cmp.Or(toFlow.Close(), fromFlow.Close(), <-ended)) })

	reader := bufio.NewReader(fromFlow)
	return func(next string) string {
		for {
			_, err := fmt.Fprintln(toFlow, next)
			must(t, err)
			text, err := reader.ReadBytes('\n')
			must(t, err)

			var line struct {
				Turn     json.RawMessage
				Error    string
				Response *struct {
					Status  int
					Body    json.RawMessage
					Headers map[string][]string
				}
			}
			must(t, json.Unmarshal(text, &line))
			switch {
			case line.Error != "":
				return "error: " + line.Error
			case line.Response != nil:
				return fmt.Sprintf("%d %s %v", line.Response.Status, line.Response.Body, line.Response.Headers)
			case line.Turn == nil:
				return ""
			}
			next = handle(t, line.Turn)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
