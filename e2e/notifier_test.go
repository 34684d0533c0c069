//go:build linux

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// webhookReceiver records events, and refuses them while it is busy.
type webhookReceiver struct {
	mu                sync.Mutex
	busy              bool
	refused, accepted []client.NotifierEvent
	heartbeats        int
}

func (r *webhookReceiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var m client.NotifierMessage
	err := json.NewDecoder(req.Body).Decode(&m)

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case req.Method == http.MethodGet:
		r.heartbeats++
	case err != nil || r.busy:
		r.refused = append(r.refused, m.Events...)
		http.Error(w, req.URL.String(), http.StatusTooManyRequests)
	default:
		r.accepted = append(r.accepted, m.Events...)
	}
}

func (r *webhookReceiver) setBusy(busy bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy = busy
}

// await returns the first event of one of the receiver's lists that is described as "TYPE CODE NAME".
func (r *webhookReceiver) await(t *testing.T, list *[]client.NotifierEvent, want string) (found client.NotifierEvent) {
	t.Helper()
	eventually(t, 5*time.Minute, want, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		at := slices.IndexFunc(*list, func(e client.NotifierEvent) bool { return e.Type+" "+e.Code+" "+e.Name == want })
		if at < 0 {
			return fmt.Errorf("got %+v", *list)
		}
		found = (*list)[at]
		return nil
	})
	return found
}

// TestNotifications kills a leader that has an undelivered event. Its successor delivers that event with the
// same ID, reports the dead node and its return, and sends the heartbeats. The URL is nowhere to be read.
func TestNotifications(t *testing.T) {
	t.Parallel()
	full(t)
	receiver := &webhookReceiver{}
	server := httptest.NewServer(receiver)
	defer server.Close()
	key := "canary-" + strings.Repeat("z", 20)

	f := running(t, 3)
	c := f.any()
	for _, secret := range []string{"hook", "watchdog"} {
		_, err := c.PutSecret(t.Context(), secret, []byte(server.URL+"/"+key+"\n"))
		must(t, err)
	}
	_, err := c.PutNotifier(t.Context(), fsm.Notifier{Name: "ops", URLSecret: "hook", HeartbeatURLSecret: "watchdog"})
	must(t, err)
	_, err = c.TestNotifier(t.Context(), "ops")
	must(t, err)
	receiver.await(t, &receiver.accepted, "test test ops")

	receiver.setBusy(true)
	_, err = c.PutTemplate(t.Context(), fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand})
	must(t, err)
	_, err = c.PutGroup(t.Context(), fsm.Group{Name: "shop", Template: "shop", MaxSize: 1})
	must(t, err)
	_, err = c.Raw(t.Context(), http.MethodPost, "/v1/groups/shop/runs", []byte(`{"command":["/bin/false"]}`))
	must(t, err)
	refused := receiver.await(t, &receiver.refused, "failed run_failed shop")

	leader := f.leader()
	leader.kill()
	receiver.setBusy(false)
	if accepted := receiver.await(t, &receiver.accepted, "failed run_failed shop"); accepted.ID != refused.ID {
		t.Errorf("the event had the ID %s, and now has %s", refused.ID, accepted.ID)
	}
	receiver.await(t, &receiver.accepted, "firing node_down "+leader.name)

	leader.start()
	receiver.await(t, &receiver.accepted, "resolved node_down "+leader.name)
	f.equalStates()
	f.nowhere(t, c, key)

	receiver.mu.Lock()
	defer receiver.mu.Unlock()
	for _, e := range receiver.accepted {
		t.Logf("%s %s %s: %s", e.At.Format(time.TimeOnly), e.Type, e.Code, e.Message)
	}
	if receiver.heartbeats < 3 { // at most two came before the kill
		t.Errorf("%d heartbeats", receiver.heartbeats)
	}
}
