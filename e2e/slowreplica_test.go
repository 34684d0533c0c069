//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// TestMeasureSlowReplica logs how long turns take with healthy disks, and 30 s after each sync of a follower of Raft has
// begun to take 300 ms. strace delays the syncs, and slows the node's other system calls too. So the healthy case is also
// measured under strace. The test asserts what status reports and that no turn is lost, but no times.
func TestMeasureSlowReplica(t *testing.T) {
	full(t)
	needs(t, "strace")
	c := startCounters(t, 3)
	c.deploy("counter", "turns: true, command: "+c.turnsProgram()+", "+patientCheck, 3, durableRoute)
	c.settled("counter-data", len(c.nodes))
	victim := c.others(c.leader())[0]
	load := &steadyTurns{counters: c}

	load.run(10 * time.Second) // leaders follow their owners meanwhile
	healthy := load.p90("healthy")

	heal := victim.slowSyncs(time.Microsecond)
	traced := load.p90("healthy, under strace")
	heal()

	heal = victim.slowSyncs(300 * time.Millisecond)
	load.p90("syncs of 300 ms, the first 15 s")
	load.p90("syncs of 300 ms, the next 15 s")
	slow := load.p90("syncs of 300 ms, after 30 s")
	statusNames(t, c.others(victim), about(victim.name, "replica_slow"))
	heal()

	load.run(15 * time.Second)
	c.settled("counter-data", len(c.nodes))
	load.p90("healthy again")
	load.verify()
	t.Logf("after 30 s, the p90 is %.2f times the healthy one, and %.2f times that under strace", float64(slow)/float64(healthy), float64(slow)/float64(traced))
}

// steadyTurns counts keys through all nodes at a fixed rate, so that slow turns do not thin out the sample.
type steadyTurns struct {
	*counters

	mu           sync.Mutex
	acknowledged [60]int64 // by key
	failed       [60]int64
}

// run sends 20 turns a second, and returns their sorted durations and how many have failed.
func (s *steadyTurns) run(length time.Duration) (took []time.Duration, failed int) {
	const pause = time.Second / 20
	var turns sync.WaitGroup
	for n := 0; n < int(length/pause) && async.Sleep(s.t.Context(), pause); n++ {
		turns.Go(func() {
			key, began := n%len(s.acknowledged), time.Now()
			_, err := s.count(s.nodes[(n+n/len(s.acknowledged))%len(s.nodes)], "POST", fmt.Sprint(key))
			elapsed := time.Since(began)

			s.mu.Lock()
			defer s.mu.Unlock()
			took = append(took, elapsed)
			if err != nil {
				s.t.Log(err)
				s.failed[key]++
				failed++
				return
			}
			s.acknowledged[key]++
		})
	}
	turns.Wait()

	slices.Sort(took)
	return took, failed
}

// p90 runs the load for 15 s, and logs its figures.
func (s *steadyTurns) p90(name string) time.Duration {
	took, failed := s.run(15 * time.Second)
	p90 := took[len(took)*9/10]
	s.t.Logf("%-32s p50 %s, p90 %s, slowest %s; %d of %d turns failed", name+":", ms(took[len(took)/2]), ms(p90), ms(took[len(took)-1]), failed, len(took))
	return p90
}

// verify checks that each key has counted its acknowledged turns, and at most its failed ones too.
func (s *steadyTurns) verify() {
	for key, least := range s.acknowledged {
		got, err := s.count(s.nodes[0], "GET", fmt.Sprint(key))
		if err != nil || got.Count < least || got.Count > least+s.failed[key] {
			s.t.Errorf("key %d has %+v after %d acknowledged and %d failed turns: %v", key, got, least, s.failed[key], err)
		}
	}
}
