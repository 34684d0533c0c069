package scheduler_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

func requestFor(key string) scheduler.Work {
	return scheduler.Work{Group: "g", Key: key, Due: time.Now()}
}

func TestManyQuietKeysHideNoBusyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
		first, second := q.Add(requestFor("slow")), q.Add(requestFor("slow"))
		time.Sleep(3 * time.Second) //archtest:ok virtual time
		first.Leave(false)
		second.Leave(false)

		for n := range 50_000 {
			q.Add(requestFor(fmt.Sprint(n))).Leave(false)
			if n%50 == 0 {
				q.Add(requestFor("hot")).Leave(false)
			}
		}
		top := func(query durablekeys.LoadQuery) string {
			query.Group, query.Limit = "g", 1
			for _, k := range q.Busiest(query) {
				return fmt.Sprintf("%s %d %s", k.Key, k.Turns, k.Waited)
			}
			return "none"
		}

		time.Sleep(durablekeys.LoadWindow) //archtest:ok virtual time
		got := fmt.Sprint(top(durablekeys.LoadQuery{}), ", ", top(durablekeys.LoadQuery{ByWaiting: true}), ", ", top(durablekeys.LoadQuery{Prefix: []byte("s")}))
		if want := "hot 1000 0s, slow 1 3s, slow 1 3s"; got != want { // the turn without a wait is forgotten
			t.Errorf("the busiest keys are %s, want %s", got, want)
		}
		if other := q.Busiest(durablekeys.LoadQuery{Group: "other", Limit: 1}); len(other) > 0 {
			t.Errorf("another group has the keys %v", other)
		}

		time.Sleep(durablekeys.LoadWindow) //archtest:ok virtual time
		if got := top(durablekeys.LoadQuery{}); got != "none" {
			t.Errorf("after a minute, the busiest key is %s", got)
		}
	})
}

func TestAWithdrawnRequestCountsAsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
		impatient := requestFor("slow")
		impatient.ID = 7
		q.Add(requestFor("slow"))
		q.Add(impatient)
		time.Sleep(2 * time.Second) //archtest:ok virtual time
		q.Withdraw("g", "slow", 7)

		got := q.Busiest(durablekeys.LoadQuery{Group: "g", ByWaiting: true, Limit: 1})
		if len(got) != 1 || got[0].Waited != 2*time.Second || got[0].Turns != 0 {
			t.Errorf("the keys with waiting time are %+v", got)
		}
	})
}

func BenchmarkEnterAndLeave(b *testing.B) {
	q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
	var work []scheduler.Work
	for n := range 10_000 {
		work = append(work, requestFor(fmt.Sprint("account-", n)))
	}

	for n := 0; b.Loop(); n++ {
		q.Add(work[n%len(work)]).Leave(false)
	}
}
