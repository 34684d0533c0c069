package httpapi_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func withHistory(t *testing.T) func(*httpapi.Config) {
	return func(c *httpapi.Config) {
		store, stop := httpapitest.History(c.Cluster.(*httpapitest.Cluster), t.TempDir())
		c.History = store
		t.Cleanup(stop)
	}
}

func TestDecisionsContinueIntoTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, withHistory(t))
		for k := range 30 { // IDs 3 to 32: a change, and a run of two
			g, _ := a.cluster.State().Groups.Get("web")
			round := fsm.RecordRound{Term: fsmtest.Term, Revision: a.cluster.State().Revision()}
			round.Add("web", &fsm.Evaluation{At: time.Now(), From: g.Desired, To: 1 + k/3%2}, "")
			a.cluster.Must(round)
			<-time.After(time.Second)
		}
		const path = "/v1/groups/web/decisions"
		page := func(query string) client.List[fsm.Decision] {
			return want[client.List[fsm.Decision]](t, a.do("GET", path+query, ""), 200)
		}
		next := uint64(33)
		for l := page("?limit=3"); ; l = page("?limit=3&cursor=" + l.Next) {
			for _, d := range l.Items {
				if next -= uint64(d.Count); d.ID != next || d.Record != nil || d.Reason == "" {
					t.Fatalf("in the place of decision %d: %+v", next, d)
				}
			}
			if l.Next == "" {
				break
			}
		}
		changed := page("?changed&record&since=946684803000").Items // 3 s after the bubble's start
		if next != 1 || len(changed) != 8 || slices.ContainsFunc(changed, func(d fsm.Decision) bool { return d.Record == nil }) {
			t.Errorf("the pages end at %d; changes: %+v", next, changed)
		}
		if d := want[fsm.Decision](t, a.do("GET", path+"/5", ""), 200); d.ID != 4 || d.Count != 2 || d.Record == nil {
			t.Errorf("decision 5: %+v", d)
		}
		problem(t, a.do("GET", path+"/33", ""), 404, fsm.NotFound)

		// A node that cannot read its history does not say that the list ends.
		a.cluster.Unconfirmed.Store(true)
		problem(t, a.do("GET", path+"?cursor="+page("").Next, ""), 503, fsm.Unavailable)
	})
}
