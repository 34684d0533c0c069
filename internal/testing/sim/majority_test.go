package sim_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestMajorityElects lets machines join, stop, return and be removed. Between the writes of two
// disks, followers are cut off and the leader is killed. Then a bare majority has to take a write.
func TestMajorityElects(t *testing.T) {
	first, count := *firstSeed, tier.Seeds(3, 12, 20_000)
	sum := map[string]int{"stand-stills": 0}
	for k := range count {
		t.Run(fmt.Sprintf("seed=%d", first+k), func(t *testing.T) {
			if err := runWalk(t, first+k, sum, func(*host) {}); err != nil {
				sum["stand-stills"]++
				t.Error(err)
			}
		})
	}
	t.Logf("%d seeds: %v", count, sum)
}

// The planted bug: a machine loses its own key at a restart. That goes unnoticed until the
// majority needs one that was away while the cluster key was renewed.
func TestMajorityElectsFindsLostKeys(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipWithRaceDetector(t)
	for seed := 1; seed <= 300; seed++ {
		err := runWalk(t, seed, map[string]int{}, func(h *host) { h.change(func() { h.keys.Own = peer.NewSecret() }) })
		if err != nil && strings.Contains(err.Error(), "the majority") {
			t.Logf("seed %d: %v", seed, err)
			return
		}
	}
	t.Error("no seed finds the bug")
}

// walk is one seed of TestMajorityElects.
type walk struct {
	*fleet
	rng       *rand.Rand
	sum       map[string]int
	plant     func(*host)   // is called before a machine of a majority starts
	committed configuration // the newest that a node has known as committed
	behind    *host         // is cut off
}

const walkSteps = 4

func runWalk(t *testing.T, seed int, sum map[string]int, plant func(*host)) (err error) {
	synctest.Test(t, func(t *testing.T) {
		w := &walk{rng: rand.New(rand.NewPCG(uint64(seed), 0)), sum: sum, plant: plant}
		w.fleet = newFleet(t, uint64(seed), []int{3, 3, 4, 5}[w.rng.IntN(4)])
		err = w.awaitAll(w.hosts...)
		for step := 1; step <= walkSteps && err == nil; step++ {
			if interrupted := w.step(); interrupted || step == walkSteps {
				err = w.checkMajority()
			}
		}
	})
	return err
}

// pick returns a random machine that matches, or nil.
func (w *walk) pick(match func(*host) bool) *host {
	if list := w.where(match); len(list) > 0 {
		return list[w.rng.IntN(len(list))]
	}
	return nil
}

func (w *walk) note(what string, h *host) {
	w.sum[what]++
	w.log.Info(strings.ToUpper(what) + " " + h.name)
}

// step makes one change of the members. It returns true at the moment at which the leader is to die.
func (w *walk) step() (interrupted bool) {
	leader := w.leader()
	if leader == nil {
		return true
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	c, joined := leader.node(), make(chan *host, 1)
	members := leader.configuration(math.MaxUint64)
	votes := func(h *host) bool { return h != leader && slices.Contains(members.voters, h.name) }
	voter := w.pick(votes)
	off := w.pick(func(h *host) bool { return h.cancel == nil && (votes(h) || slices.Contains(members.nonVoters, h.name)) })
	switch n := w.rng.IntN(10); {
	case n < 3 && len(members.voters) > 2:
		w.note("removals", voter)
		w.wg.Go(func() { w.log.Info("REMOVED", "error", c.RemoveMember(ctx, voter.name, true)) })
	case n < 5 && off != nil:
		w.note("returns", off)
		off.start()
	case n < 5 && voter.runs():
		w.note("stops", voter) // the leader knows at once that it needs another voter
		must(w.t, voter.node().Stop(ctx))
		voter.kill(false)
	case n == 5:
		w.note("renewals", leader)
		w.wg.Go(func() { w.log.Info("RENEWED", "error", c.RenewKey(ctx, false)) })
	default:
		h := w.add(leader.ip)
		w.note("joins", h)
		w.wg.Go(func() {
			if h.join(ctx, c) == nil {
				joined <- h
			}
		})
	}
	return w.disturb(leader, joined)
}

// disturb throws the dice whenever a disk has written an entry, until the disks are quiet.
func (w *walk) disturb(leader *host, joined <-chan *host) (interrupted bool) {
	for {
		select {
		case h := <-joined:
			h.start()
		case <-time.After(600 * time.Millisecond): // the leader has looked at its members
			return w.leader() == nil
		case kind := <-w.stored:
			odds := 30
			if kind == raft.LogConfiguration {
				odds = 12
			}
			switch n := w.rng.IntN(odds); {
			case n == 0:
				return true
			case n <= 2 && w.behind == nil:
				w.cutOff(w.pick(func(h *host) bool { return h != leader && h.runs() }))
			}
		}
	}
}

// cutOff lets a machine fall behind.
func (w *walk) cutOff(h *host) {
	if w.behind = h; h == nil {
		return
	}
	w.note("cuts", h)
	w.cut(h)
}

// inForce returns the committed configuration, and the newer ones that may still be committed.
func (w *walk) inForce() []configuration {
	for _, h := range w.where((*host).runs) {
		if c := h.configuration(h.node().Status().Commit); c.index > w.committed.index {
			w.committed = c
		}
	}
	list := []configuration{w.committed}
	for _, h := range w.hosts {
		if c := h.configuration(math.MaxUint64); c.index > w.committed.index {
			list = append(list, c)
		}
	}
	return list
}

// bareMajority returns machines that are a majority of each configuration in force, with none
// to spare. The leader is among them only if they cannot do without it.
func (w *walk) bareMajority(leader *host) []*host {
	inForce, order := w.inForce(), slices.Clone(w.hosts)
	w.rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	dead := map[*host]bool{}
	for _, h := range append([]*host{leader}, order...) {
		dead[h] = true
		dead[h] = !slices.ContainsFunc(inForce, func(c configuration) bool {
			return len(w.where(func(h *host) bool { return !dead[h] && slices.Contains(c.voters, h.name) })) <= len(c.voters)/2
		})
	}
	return w.where(func(h *host) bool { return !dead[h] })
}

// checkMajority kills the leader and all but a bare majority, sometimes restarts that too, and
// waits for a write.
func (w *walk) checkMajority() error {
	synctest.Wait()
	leader, restartAll := w.leader(), w.rng.IntN(3) == 0
	majority := w.bareMajority(leader)
	for _, h := range w.hosts {
		if restartAll || h == leader || !slices.Contains(majority, h) {
			h.kill(w.rng.IntN(4) == 0)
		}
	}
	w.behind = nil
	w.sum["majorities"]++
	for _, h := range majority {
		if h.cancel == nil {
			w.plant(h)
		}
	}
	if slices.ContainsFunc(w.hosts[w.founders:], func(h *host) bool { return slices.Contains(majority, h) }) {
		w.sum["majorities with a promoted node"]++
	}
	return w.awaitWriteBy(majority)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
