package proxy_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestRequestsDoNotWaitForAnOwnerThatLostItsKeysInAnOutage(t *testing.T) {
	arrived, proceed := make(chan struct{}, 4), make(chan struct{}, 1)
	f := newKeysFleet(t, unhurried(fsm.Service{}), func(_ http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		select {
		case <-proceed:
		case <-r.Context().Done():
		}
	})
	f.handler("i2", describesRequest)
	term := f.State().Term()
	giveTo := func(id string) {
		f.Must(fsm.PlanShards{Term: term, Keyspace: "web", Plans: []fsm.ShardPlan{{Epoch: f.epoch(), To: id, Revoke: true}}})
		eventually(t, "the plan has the owner", func() bool { return f.p.AdjustedIndex() >= f.State().Index() })
	}
	during := func(change func()) *client {
		c := f.begin(getOf("/lots/a"))
		<-arrived
		change()
		f.p.AbandonDeposedOwners("web")
		return c
	}

	moved := during(func() { giveTo("i2") })
	proceed <- struct{}{}
	moved.read("GET").want(t, 200, "")

	giveTo("i1")
	stillOwned := during(func() { f.Must(fsm.RecordOutages{Term: term, Begin: []string{"i1"}}) })
	proceed <- struct{}{}
	stillOwned.read("GET").want(t, 200, "")

	abandoned := f.begin(getOf("/lots/a"))
	<-arrived
	giveTo("i2")
	if r := abandoned.read("GET"); r.StatusCode != 502 || !strings.Contains(r.body, "may have processed") {
		t.Errorf("got %d %q", r.StatusCode, r.body)
	}
	f.ask(getOf("/lots/a")).want(t, 200, "*")
}
