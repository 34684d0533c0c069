package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/slowness"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const replicaSlow = "replica_slow"

// replicasAreSlow names the nodes whose replicas take much longer than their peers to acknowledge a write. The shards' leaders
// time that. While nobody writes, the nodes' probes of their disks stand in for it.
func replicasAreSlow(d *diagnosis) {
	waits := d.slowReplicaWaits()
	for _, n := range d.nodes {
		_, isRecent := d.recentReport(n.name)
		hasWorseFault := n.isDown() || d.firstFound(n.name, diskSlow, string(fsm.ConditionDiskStalled)) != (identity{})
		wait, isSlow := waits[n.name]
		if hasWorseFault || (!isSlow && !isRecent) {
			d.markUnknown(n.name)
			continue
		}
		if !isSlow {
			continue
		}

		inSync, leftOut := d.countReplicasOn(n.name)
		if inSync+leftOut == 0 {
			continue
		}

		hint := "check the disk, the network and the load of node " + n.name + "; a drain moves its replicas only if another node can take them"
		d.report(n.name, time.Time{}, hint, "node %s is a slow replica: it takes %s to acknowledge a write, far longer than its peers; %s",
			n.name, wait.Round(10*time.Millisecond), slowReplicaEffect(inSync, leftOut))
	}
}

func slowReplicaEffect(inSync, leftOut int) string {
	waiting := "writes to " + format.Count(inSync, "shard") + " wait for it"
	without := "it is left out of " + format.Count(leftOut, "shard") + " until it is fast again, or needed"
	switch {
	case leftOut == 0:
		return waiting
	case inSync == 0:
		return without
	}
	return waiting + ", and " + without
}

// slowReplicaWaits returns, by node, how long its replicas keep writes waiting, if that is far longer than on other nodes.
func (d *diagnosis) slowReplicaWaits() map[string]time.Duration {
	waits := map[string]time.Duration{}
	probes := map[string][]time.Duration{}
	for _, n := range d.nodes {
		r, isRecent := d.recentReport(n.name)
		if !isRecent {
			continue
		}

		for name, wait := range r.SlowReplicas {
			waits[name] = max(waits[name], wait)
		}
		if len(r.Instability.WriteTimes) == comparedWrites {
			probes[n.name] = r.Instability.WriteTimes
		}
	}

	for name, own := range probes {
		fastest := slices.Min(own)
		if fastest >= slowness.MinWait && slowness.Exceeds(fastest, usualWritesBeside(name, probes)) && d.hasReplicaOnDisk(name) {
			waits[name] = max(waits[name], fastest)
		}
	}
	return waits
}

// usualWritesBeside returns the median probe of each node but one.
func usualWritesBeside(node string, probes map[string][]time.Duration) (usual []time.Duration) {
	for name, times := range probes {
		if name != node {
			usual = append(usual, slowness.Median(times))
		}
	}
	return usual
}

// hasReplicaOnDisk reports whether a node is planned for a shard whose writes wait for all its replicas' disks.
func (d *diagnosis) hasReplicaOnDisk(node string) bool {
	isPlanned := func(r fsm.Replicas) bool { return slices.Contains(r.Target, node) }
	return slices.ContainsFunc(d.keyspaces, func(k *keyspace) bool {
		return !k.InMemory && !k.Multi() && slices.ContainsFunc(d.State.ReplicasOf(k.Name), isPlanned)
	})
}

// countReplicasOn counts the shards with a leader in which a node is in sync, and those in which it should be but is not.
func (d *diagnosis) countReplicasOn(node string) (inSync, leftOut int) {
	store, has := d.State.StoreOn(node)
	if !has {
		return 0, 0
	}

	for _, k := range d.keyspaces {
		for _, shard := range d.State.ReplicasOf(k.Name) {
			switch {
			case k.Multi():
			case slices.Contains(shard.InSync, store.Number):
				inSync++
			case slices.Contains(shard.Target, node):
				leftOut++
			}
		}
	}
	return inSync, leftOut
}

// slowDrainedHint returns the hint for a shortage of nodes if a slow one was drained; "" otherwise. Fewer replicas would
// not make the writes faster, but would let fewer disks acknowledge them.
func (d *diagnosis) slowDrainedHint() string {
	for name, row := range d.State.Nodes.All() {
		if row.Drained() && d.firstFound(name, replicaSlow, diskSlow) != (identity{}) {
			return "add a node to take the replicas of " + name + ", or repair it and then: paceline node undrain " + name
		}
	}
	return ""
}
