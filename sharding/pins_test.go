package sharding_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding"
)

func (f *fleet) pin(shard int, instance string) error {
	_, err := f.Propose(context.Background(), fsm.PinShard{Keyspace: "orders", Shard: shard, Instance: instance})
	return err
}

func (f *fleet) shard(n int) *fsm.ShardView { return f.State().ViewShardAt(f.keyspace(), n) }

// pinModel is what a fleet should look like. Its first instance always stays healthy.
type pinModel struct {
	*fleet
	launched int
	health   map[string]fsm.Health // of the running instances
	pins     map[int]string
}

func (m *pinModel) launch() {
	id := fmt.Sprintf("i%02d", m.launched)
	m.launched++
	m.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
	m.health[id] = fsm.Healthy
}

func (m *pinModel) step(t *rapid.T) {
	id := rapid.SampledFrom(slices.Sorted(maps.Keys(m.health))).Draw(t, "instance")
	shard := rapid.IntRange(0, m.keyspace().Shards-1).Draw(t, "shard")
	action := rapid.SampledFrom([]string{"pin", "pin", "pin", "launch", "plan", "unpin", "check", "drain", "fail"}).Draw(t, "action")

	switch {
	case action == "pin":
		isAllowed := m.health[id] == fsm.Healthy || m.shard(shard).Owner == id
		if err := m.pin(shard, id); (err == nil) != isAllowed {
			t.Fatalf("a pin to the %s instance %s: %v", m.health[id], id, err)
		}
		if isAllowed {
			m.pins[shard] = id
		}
	case action == "unpin":
		m.Must(fsm.UnpinShard{Keyspace: "orders", Shard: shard})
		delete(m.pins, shard)
	case action == "plan":
		m.plan()
	case action == "launch" || id == "i00":
		m.launch()
	case action == "check":
		m.health[id] = rapid.SampledFrom([]fsm.Health{fsm.Unhealthy, fsm.Healthy}).Draw(t, "health")
		m.Report(id, fsm.Running, m.health[id])
	case action == "drain":
		m.Drain(id, fsm.Healthy)
		m.forget(id)
	default:
		m.Report(id, fsm.Failed, "")
		m.forget(id)
	}
}

func (m *pinModel) forget(id string) {
	delete(m.health, id)
	maps.DeleteFunc(m.pins, func(_ int, pin string) bool { return pin == id })
}

func (m *pinModel) settleAndCheck(t *rapid.T) {
	before := slices.Collect(maps.Values(maps.Collect(m.State().ViewShards(m.keyspace()))))
	m.settle()

	counts := m.counts()
	fewest := counts["i00"]
	for id, health := range m.health {
		if health == fsm.Healthy {
			fewest = min(fewest, counts[id])
		}
	}

	for _, old := range before {
		s, pin := m.shard(old.Shard), m.pins[old.Shard]
		isFollowed := pin != "" && (m.health[pin] == fsm.Healthy || old.Owner == pin)
		if old.Pin != pin || s.Pin != pin || m.health[s.Owner] == "" || (s.Owner == pin) != isFollowed {
			t.Fatalf("with the pin %q and the instances %v, %+v became %+v", pin, m.health, old, s)
		}

		couldMove := m.keyspace().Placement == fsm.Balanced && !isFollowed && m.health[s.Owner] == fsm.Healthy
		if couldMove && counts[s.Owner] > fewest+1 {
			t.Fatalf("%s keeps shard %d, although the shares are %v", s.Owner, s.Shard, counts)
		}
	}
}

// Whatever is pinned, plans come to an end, every shard has a running owner, and only pins unbalance the shares.
func TestPlanWithPins(t *testing.T) {
	tier.Require(t, tier.CI)
	rapid.Check(t, func(t *rapid.T) {
		k := fsm.Keyspace{
			Shards:    rapid.SampledFrom([]int{7, 3, 20, 1}).Draw(t, "shards"),
			Placement: rapid.SampledFrom([]string{fsm.Balanced, fsm.Ring}).Draw(t, "placement"),
		}
		m := &pinModel{fleet: newFleet(t, k), health: map[string]fsm.Health{}, pins: map[int]string{}}
		m.launch()
		m.launch()

		for range 8 {
			for range 4 {
				m.step(t)
			}
			m.settleAndCheck(t)
		}
	})
}

func TestPinUsesTheHandover(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 20})
	f.Run("workers", "i1", "n1", "10.0.0.1:80", fsm.Healthy)
	f.Run("workers", "i2", "n1", "10.0.0.1:80", fsm.Healthy)
	f.settle()
	epoch := f.shard(0).Epoch

	f.Must(fsm.PinShard{Keyspace: "orders", Shard: 0, Instance: "i2"})
	f.plan()
	f.plan()
	if s := f.shard(0); s.Owner != "i1" || s.Next != "i2" || s.Epoch != epoch {
		t.Fatalf("before the release: %+v", s)
	}

	moved := f.settle()
	if s := f.shard(0); s.Owner != "i2" || s.Epoch <= epoch || moved != 2 {
		t.Fatalf("after %d moves: %+v", moved, s)
	}

	f.Must(fsm.UnpinShard{Keyspace: "orders", Shard: 0})
	if moved := f.settle(); moved != 0 {
		t.Errorf("unpinning moves %d shards of a balanced keyspace", moved)
	}
}

func TestCanaryGetsNoPin(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 3})
	f.Group("workers", &fsm.Service{})
	f.Run("workers", "i1", "n1", "10.0.0.1:80", fsm.Healthy)
	f.BeginRollout("workers")
	f.RunIn(fsm.PoolCanary, "workers", "i2", "n1", "10.0.0.2:80")

	if err := f.pin(0, "i2"); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestSwitchEndsPins(t *testing.T) {
	f, before := releasingFleet(t)
	if err := f.pin(2, "i1"); fsm.KindOf(err) != fsm.Conflict {
		t.Fatalf("a pin during a reshard: %v", err)
	}

	to := *f.keyspace().Reshard.To
	pin := fsm.PinShard{Keyspace: "orders", Shard: 2, Instance: "i1", Generation: new(uint64(0))}
	f.Must(fsm.AbortReshard{Keyspace: "orders"}, pin)
	f.Must(sharding.BeginReshard(f.keyspace(), to))
	f.releaseAs(0, before[0].Epoch, 0)
	if err := f.switchLayout(); err != nil {
		t.Fatal(err)
	}

	if s := f.shard(3); s.Owner != "i1" || s.Pin != "" {
		t.Errorf("the renumbered shard is %+v", s)
	}
	if _, err := f.Propose(t.Context(), pin); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a pin for the first layout: %v", err)
	}
}
