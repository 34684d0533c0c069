package client_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// respondToChanges acts as a node in some condition. Any other word is the code of the problem of the key "b".
func respondToChanges(r *http.Request, batch client.DurableChanges, condition string) (*http.Response, error) {
	switch condition {
	case "down":
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	case "killed":
		return nil, errors.New("reset")
	case "frozen":
		return waitInVain(r, time.Hour)
	case "revoked":
		return answer(401, `{"code":"unauthorized"}`), nil
	}

	var items []string
	for _, change := range batch.Items {
		if change.Key == "b" && condition != "ok" {
			items = append(items, `{"problem":{"code":"`+condition+`"}}`)
		} else {
			items = append(items, `{"revision":8}`)
		}
	}
	return answer(200, `{"items":[`+strings.Join(items, ",")+`]}`), nil
}

func TestRepeatsOfDurableChanges(t *testing.T) {
	for name, c := range map[string]struct {
		conditions string // one for each request; the last one stays
		timeout    time.Duration
		want       fsm.Kind // for the key "b"
		within     time.Duration
	}{
		"a lost leader":             {"unknown_outcome unavailable ok", 0, "", time.Second},
		"a killed node":             {"killed down ok", 0, "", time.Second},
		"a frozen node":             {"frozen ok", 0, "", 16 * time.Second},
		"a false condition":         {"stale_revision ok", 0, fsm.StaleRevision, 0},
		"no node":                   {"down", 0, client.CodeUnreachable, 5 * time.Second},
		"no leader ever":            {"unavailable", 0, fsm.Unavailable, 2 * time.Minute},
		"no leader within a limit":  {"unavailable", 5 * time.Second, fsm.Unavailable, 5 * time.Second},
		"only frozen nodes":         {"frozen", 10 * time.Minute, fsm.UnknownOutcome, 2 * time.Minute},
		"only killed nodes":         {"killed", 0, fsm.UnknownOutcome, 2 * time.Minute},
		"doubt, and then no leader": {"unknown_outcome unavailable", 0, fsm.UnknownOutcome, 2 * time.Minute},
		"doubt, and then no rights": {"unknown_outcome revoked", 0, fsm.UnknownOutcome, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conditions, frozen, ids := strings.Fields(c.conditions), "", map[string]string{}
				isADone := false
				node := func(r *http.Request) (*http.Response, error) {
					if r.URL.Path == "/livez" { // so only the time limit leads away from a frozen node
						return waitInVain(r, time.Hour)
					}

					var batch client.DurableChanges
					must(t, json.NewDecoder(r.Body).Decode(&batch))
					for _, change := range batch.Items {
						ids[change.Key] = cmp.Or(ids[change.Key], change.ID)
						if change.ID == "" || change.ID != ids[change.Key] || (change.Key == "a" && isADone) {
							t.Errorf("a request has %+v", change)
						}
					}
					if r.URL.Host == frozen {
						return waitInVain(r, time.Hour)
					}

					condition := conditions[0]
					conditions = conditions[min(1, len(conditions)-1):]
					if condition == "frozen" {
						frozen = r.URL.Host
					}
					resp, err := respondToChanges(r, batch, condition)
					isADone = isADone || (err == nil && resp.StatusCode == 200)
					return resp, err
				}

				changer, err := client.New(client.Config{Endpoints: []string{"n1", "n2"}, Timeout: c.timeout, HTTP: &http.Client{Transport: transport(node)}})
				must(t, err)
				began := time.Now()
				results := changer.ChangeDurableKeys(t.Context(), "bank", client.DurableChange{Key: "a"}, client.DurableChange{Key: "b"})

				var got fsm.Kind
				if results[1].Problem != nil {
					got = results[1].Problem.Code
				}
				if took := time.Since(began); got != c.want || took > c.within || isADone != (results[0].Revision == 8) {
					t.Errorf("after %s of virtual time, the results are %+v, with the code %q", took, results, got)
				}
			})
		})
	}
}
