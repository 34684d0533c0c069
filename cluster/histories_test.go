package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestCommittedEntriesMatch takes real nodes through partitions, snapshots, elections and crashes.
func TestCommittedEntriesMatch(t *testing.T) {
	tier.Require(t, tier.CI)
	for seed := range uint64(tier.Seeds(2, 4, 500)) {
		runVirtual(t, fmt.Sprint("seed ", seed), func(t *testing.T) { must(t, newHistory(t, seed, 0).run()) })
	}
}

func TestHistoriesFindPlantedBugs(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, omitted := range map[string]safeguard.Set{"no floor": safeguard.LogFloor, "no bound of commits": safeguard.BoundCommit} {
		t.Run(name, func(t *testing.T) {
			var err error
			for seed := uint64(0); seed < 50 && !errors.Is(err, errEntriesDiffer); seed++ {
				runVirtual(t, fmt.Sprint("seed ", seed), func(t *testing.T) { err = newHistory(t, seed, omitted).run() })
			}
			if !errors.Is(err, errEntriesDiffer) {
				t.Errorf("got %v", err)
			}
		})
	}
}

var errEntriesDiffer = errors.New("two committed entries have one index")

// history is a fleet under random faults, and all that it has committed and acknowledged.
type history struct {
	*fleet
	random       *rand.Rand
	network      *simnet.Network
	isolated     *node // or nil
	committed    map[uint64]*raft.Log
	writes       int
	acknowledged []string
}

func ipOf(name string) string { return "10.0.0." + name[1:] }

// newHistory starts three voters and a non-voter, each with its own address, log store and length of the log.
func newHistory(t *testing.T, seed uint64, omitted safeguard.Set) *history {
	h := &history{random: rand.New(rand.NewPCG(seed, 0)), network: simnet.NewNetwork(seed), committed: map[uint64]*raft.Log{}}
	configure := func(c *cluster.Config) {
		ip := ipOf(c.Name)
		c.Network, c.PeerAddr, c.GossipAddr = h.network.Host(ip), ip+":7701", ip+":7702"
		c.LogStore = []string{cluster.LogStoreWAL, cluster.LogStoreBolt}[h.random.IntN(2)]
		c.Timing.TrailingLogs = []uint64{1, 1, 3, 1000}[h.random.IntN(4)]
		c.Timing.Digest = time.Hour // healing would hide a wrong state
		c.Omit = omitted
	}

	h.fleet = newFleet(t, 3, configure)
	h.add(3, configure, func(c *cluster.Config) { c.NonVoter = true })
	h.isolate(nil)
	h.start(h.nodes...)
	h.settled()
	return h
}

// run returns the first violation.
func (h *history) run() error {
	for range 5 {
		steps := []func(){h.partition, h.write, h.maybe(h.snapshot), h.maybe(h.changeLeader), h.maybe(h.repeatAppend), h.heal, h.maybe(h.crash), h.write, h.maybe(h.snapshot)}
		for _, step := range steps {
			step()
			synctest.Sleep(time.Duration(1+h.random.IntN(1<<h.random.IntN(10))) * time.Millisecond)
			if err := h.compareEntries(); err != nil {
				return err
			}
		}
	}

	mustPut(h.t, h.leader().Cluster, "last")
	h.allSee("last")
	for _, n := range h.nodes {
		for _, name := range h.acknowledged {
			if !n.State().Templates.Has(name) {
				return fmt.Errorf("%s lacks the acknowledged write %s", n.name, name)
			}
		}
	}
	synctest.Wait()
	return h.compareEntries()
}

// compareEntries checks each entry that a node would send as committed against all that any node has ever had.
func (h *history) compareEntries() error {
	for _, n := range h.nodes {
		for _, l := range n.CommittedEntries() {
			known, isKnown := h.committed[l.Index]
			if !isKnown {
				h.committed[l.Index] = l
			} else if known.Term != l.Term || !bytes.Equal(known.Data, l.Data) {
				return fmt.Errorf("%w: entry %d has term %d at %s, and had term %d", errEntriesDiffer, l.Index, l.Term, n.name, known.Term)
			}
		}
		if err := n.Err(); err != nil {
			return fmt.Errorf("%s has stopped: %w", n.name, err)
		}
	}
	return nil
}

func (h *history) maybe(step func()) func() {
	return func() {
		if h.random.IntN(3) > 0 {
			step()
		}
	}
}

func (h *history) anyNode() *node { return h.nodes[h.random.IntN(len(h.nodes))] }

// awaitLeader returns the node that leads all but the isolated one, and its term.
func (h *history) awaitLeader() (leader *node, term uint64) {
	h.until("a node leads", func() bool {
		leader, term = nil, 0
		for _, n := range h.nodes {
			if own, leads := n.Leads(); leads && own > term && n != h.isolated {
				leader, term = n, own
			}
		}
		return leader != nil
	})
	return leader, term
}

// isolate cuts one node off from the others, or none.
func (h *history) isolate(isolated *node) {
	h.isolated = isolated
	for _, from := range h.nodes {
		for _, to := range h.nodes {
			isCut := from != to && (from == isolated || to == isolated)
			path := simnet.Path{Delay: time.Millisecond, Jitter: time.Millisecond, CutStreams: isCut, CutPackets: isCut}
			h.network.SetPath(ipOf(from.name), ipOf(to.name), path)
		}
	}
}

func (h *history) heal() { h.isolate(nil) }

// partition isolates any node, or more often the leader, which then appends entries that it cannot commit.
func (h *history) partition() {
	leader, _ := h.awaitLeader()
	if h.random.IntN(4) == 0 {
		h.isolate(h.anyNode())
		return
	}

	h.isolate(leader)
	leader.AppendEmpty(1 + h.random.IntN(16))
}

func (h *history) write() {
	leader, _ := h.awaitLeader()
	for range 1 + h.random.IntN(6) {
		h.writes++
		name := fmt.Sprint("write", h.writes)

		ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
		_, err := leader.Propose(ctx, put(name))
		cancel()
		if err == nil {
			h.acknowledged = append(h.acknowledged, name)
		}
	}
}

func (h *history) snapshot() {
	for _, n := range h.nodes {
		if h.random.IntN(4) > 0 {
			_ = n.SnapshotNow() // it fails while a change of the configuration is not committed
		}
	}
}

func (h *history) changeLeader() {
	leader, _ := h.awaitLeader()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
	defer cancel()
	if target := h.nodes[h.random.IntN(3)]; target != h.isolated {
		_ = leader.TransferLeadership(ctx, target.name) // it fails if the target leads already, or is behind
	}
}

// repeatAppend lets one append of old entries through to the isolated node. A leader sends such after refusals.
func (h *history) repeatAppend() {
	leader, term := h.awaitLeader()
	indexes := make([]uint64, 0, len(h.committed))
	for index := range h.committed {
		if h.committed[index+1] != nil && index < leader.CommitIndex() {
			indexes = append(indexes, index)
		}
	}
	if len(indexes) == 0 {
		return
	}

	slices.Sort(indexes)
	previous := h.committed[indexes[h.random.IntN(len(indexes))]]
	entry := *h.committed[previous.Index+1]
	h.isolated.ReceiveAppend(within(h.t), leader.name, raft.AppendEntriesRequest{
		Term: term, PrevLogEntry: previous.Index, PrevLogTerm: previous.Term, Entries: []*raft.Log{&entry}, LeaderCommitIndex: leader.CommitIndex(),
	})
}

func (h *history) crash() {
	n := h.anyNode()
	h.kill(n)
	h.start(n)
}
