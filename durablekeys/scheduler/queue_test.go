package scheduler_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// TestRandomQueues adds and removes work at random, and checks after each step that no work waits without a reason.
func TestRandomQueues(t *testing.T) {
	for seed := range uint64(1000) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
			q.SetSlots("g", 1+int(seed%4))

			var tickets []*scheduler.Ticket
			for range 300 {
				synctest.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
				if n := random.IntN(12); n < len(tickets) {
					tickets[n].Leave(random.IntN(10) == 0)
					tickets = slices.Delete(tickets, n, n+1)
				} else {
					tickets = append(tickets, q.Add(randomWork(random)))
				}
				if _, err := q.Check(); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}

			for _, ticket := range tickets {
				ticket.Leave(false)
			}
			time.Sleep(time.Hour) //archtest:ok virtual time
			if left, err := q.Check(); left > 0 || err != nil {
				t.Errorf("seed %d: %d keys and owners are left: %v", seed, left, err)
			}
		})
	}
}

func TestARestoredTaskDoesNotWaitForItsOldRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
		job := scheduler.Job{Kind: &scheduler.Kind{Name: "task", IsTask: true}, Group: "g"}
		job.Key, job.Suffix = "a", "id"

		for keyspace := range uint64(2) {
			job.Shard.Keyspace = keyspace + 1
			defer q.Add(job.Work()).Leave(false)
		}
		if running := q.Running("g", "task"); running != 2 {
			t.Errorf("%d of 2 tasks are running", running)
		}
	})
}

type emptyCluster struct{ state *fsm.State }

func (c emptyCluster) State() *fsm.State { return c.state }
func (emptyCluster) Now() time.Time      { return time.Now() }

func randomWork(random *rand.Rand) scheduler.Work {
	w := scheduler.Work{Group: "g", Key: fmt.Sprint(random.IntN(6)), Due: time.Now()}
	if random.IntN(3) > 0 {
		w.Kind, w.Sender = "message", fmt.Sprint(random.IntN(8))
		w.Due, w.Since = w.Due.Add(-time.Duration(random.IntN(3))*time.Second), w.Due
		w.HasTimedOut, w.IsSuspect = random.IntN(8) == 0, random.IntN(8) == 0
		w.IsLastChance = w.IsSuspect && random.IntN(2) == 0
	}

	switch isOther := random.IntN(3) == 0; {
	case isOther && w.Kind == "":
		w.IsOpening = true
	case isOther:
		w.Kind, w.Task = "task", fmt.Sprint(random.Uint64())
		w.Sender = w.Task
	}
	return w
}
