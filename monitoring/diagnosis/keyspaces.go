package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// keyspace counts the shards of a keyspace by what is wrong with them. A shard is in at most one of
// the counts from damaged to copying, the first that applies.
type keyspace struct {
	*fsm.Keyspace
	damaged    int // no usable copy, and a damaged one
	unserved   int // no leader or owner that can serve
	unwritable int // fewer usable replicas than a write needs
	missing    int // short of replicas because of a faulty node
	copying    int // short of replicas, with no fault in sight

	short  int // served, with fewer usable replicas than configured
	moving int
	// unservedNames has the names of the unserved shards that have one.
	unservedNames []string
	// coldOwner is an owner whose shards are among unserved because it fails its traffic check; nil for none.
	coldOwner *fsm.Instance
	// unplaced counts those of copying for which no further node is planned.
	unplaced int

	// hosts counts the nodes that are meant to hold replicas, and usableHosts those of them that can.
	hosts, usableHosts int
	// faulty has the nodes whose replicas are missing, and since when.
	faulty map[string]time.Time
	// servedBy counts the shards that each node serves.
	servedBy map[string]int

	// newLayout counts the shards into which a reshard copies; nil without one.
	newLayout *keyspace
}

// replicaHost is a node with a store, as one keyspace sees it.
type replicaHost struct {
	*node
	isUsable  bool // its replicas count
	canServe  bool // it can at least be read from
	isDamaged bool
	faultAt   time.Time
}

func newReplicaHost(n *node, k *fsm.Keyspace) replicaHost {
	fault, hasFault := n.row().ReplicaObstacle(k)
	_, isClosed := n.condition(fsm.ConditionStoreClosed, fsm.ConditionLogNotApplied)
	_, isDamaged := n.condition(fsm.ConditionStoreDamaged)
	if n.isDown() {
		return replicaHost{node: n, faultAt: n.since}
	}
	return replicaHost{node: n, isUsable: !hasFault, canServe: !isClosed && !isDamaged, isDamaged: isDamaged, faultAt: fault.Since}
}

func (d *diagnosis) collectKeyspaces() {
	d.result.ShardsByNode = map[string]map[string]int{}
	for name, row := range d.State.ListedKeyspaces() {
		k := &keyspace{Keyspace: row, faulty: map[string]time.Time{}}
		if k.IsStored() {
			d.countReplicas(k, d.State.ReplicasOf(name))
			k.newLayout = d.countNewLayout(row)
		} else {
			d.countOwners(k)
		}

		unavailable := k.damaged + k.unserved
		d.keyspaces = append(d.keyspaces, k)
		d.result.ShardsByNode[name] = k.servedBy
		d.result.Keyspaces = append(d.result.Keyspaces, client.KeyspaceSummary{
			Name: name, Owners: k.Owners, Shards: k.Shards, Replicas: k.Replicas,
			Settled: k.Shards - unavailable - k.short - k.moving, Moving: k.moving, Short: k.short, Unavailable: unavailable,
		})
	}
}

func (d *diagnosis) countOwners(k *keyspace) {
	k.servedBy = map[string]int{}
	isRouted, isAsleep := d.State.ShardWait(k.Keyspace) > 0, d.isAsleepOrWaking(k.Owners)
	for n, shard := range d.State.ShardsOf(k.Name) {
		owner, has := d.State.Instances.Get(shard.Owner)
		isOwned := has && !owner.State.Terminal()
		if isOwned {
			k.servedBy[owner.Node]++
		}

		switch {
		case k.IsReshardSource(n):
			k.moving++
		case !isOwned && isRouted && isAsleep: // a request wakes the group, and waits for it
		case !isOwned:
			k.addUnserved(n)
		case shard.Next != "":
			k.moving++
		case isRouted && d.keepsFailingToServe(owner, shard):
			k.addUnserved(n)
			k.coldOwner = owner
		}
	}
}

// keepsFailingToServe reports whether an owner has been unable to serve a shard for longer than a start or a handover explains.
func (d *diagnosis) keepsFailingToServe(owner *fsm.Instance, shard fsm.Shard) bool {
	since := latest(owner.TrafficFailedAt, time.UnixMilli(int64(shard.Epoch))) // epochs are log times
	return owner.State == fsm.Running && !owner.CanServe() && d.Now.Sub(since) >= usualLaunch
}

// isAsleepOrWaking reports whether a group has size 0, or has left it so lately that requests still wait for its first instance.
func (d *diagnosis) isAsleepOrWaking(name string) bool {
	g, exists := d.State.Groups.Get(name)
	return exists && (g.Asleep() || d.Now.Sub(g.WokenAt) < usualWakeUp)
}

func (d *diagnosis) countReplicas(k *keyspace, shards []fsm.Replicas) {
	hosts := map[uint64]replicaHost{}
	for _, store := range d.State.Stores.All() {
		row, has := d.State.Nodes.Get(store.Node)
		if !has {
			continue
		}

		h := newReplicaHost(d.nodeNamed[store.Node], k.Keyspace)
		hosts[store.Number] = h
		if row.Drained() {
			continue
		}

		k.hosts++
		if h.isUsable {
			k.usableHosts++
		}
	}

	k.servedBy = map[string]int{}
	for n, shard := range shards {
		k.countShard(n, shard, hosts)
	}

	// Without a spare node, replicas that were dropped from a faulty node are missing, too.
	if k.usableHosts < min(k.Replicas, k.hosts) {
		for _, h := range hosts {
			if !h.isUsable {
				k.faulty[h.name] = h.faultAt
			}
		}
	}
}

func (k *keyspace) countShard(n int, shard fsm.Replicas, hosts map[uint64]replicaHost) {
	var usable, onTarget int
	var hasFault, hasDamage, isReadable bool
	for _, number := range shard.InSync {
		h, has := hosts[number]
		if !has {
			continue
		}

		if h.canServe && (k.Multi() || number == shard.Leader) {
			k.servedBy[h.name]++
		}

		isReadable = isReadable || h.canServe
		hasDamage = hasDamage || h.isDamaged
		if slices.Contains(shard.Target, h.name) {
			onTarget++
		}
		if h.isUsable {
			usable++
		} else {
			hasFault = true
			k.faulty[h.name] = h.faultAt
		}
	}

	leader := hosts[shard.Leader]
	isServed := leader.canServe || (k.Multi() && isReadable)
	wanted := min(k.Replicas, k.hosts)

	switch {
	case hasDamage && !isReadable:
		k.damaged++
		return
	case !isServed:
		k.addUnserved(n)
		return
	case usable < k.MinInSync:
		k.unwritable++
	case usable < wanted && (hasFault || k.usableHosts < wanted):
		k.missing++
	case usable < wanted:
		k.copying++
		if len(shard.Target) < wanted {
			k.unplaced++
		}
	}

	isInPlace := onTarget == len(shard.Target) && onTarget == len(shard.InSync)
	if usable < k.Replicas {
		k.short++
	} else if !isInPlace || (!k.Multi() && leader.name != shard.Target[0]) {
		k.moving++
	}
}

func (k *keyspace) addUnserved(shard int) {
	k.unserved++
	if name := k.ShardName(shard); name != "" {
		k.unservedNames = append(k.unservedNames, name)
	}
}

// unservedText counts the unserved shards, and names those that have names.
func (k *keyspace) unservedText() string {
	count := format.Count(k.unserved, "shard")
	switch len(k.unservedNames) {
	case 0:
		return count
	case k.unserved:
		return count + " (" + listNames(k.unservedNames) + ")"
	}
	return count + " (including " + listNames(k.unservedNames) + ")"
}

// faults names the nodes whose replicas do not count, as the end of a sentence, and returns when the first one failed.
func (k *keyspace) faults() (text string, since time.Time) {
	if len(k.faulty) == 0 {
		return "", since
	}

	for _, at := range k.faulty {
		since = earliest(since, at)
	}
	return ": the replicas on " + listNames(slices.Sorted(maps.Keys(k.faulty))) + " are unusable", since
}

func (k *keyspace) statusHint() string { return "see: paceline keyspace status " + k.Name }

func lastCopyDamaged(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.damaged == 0 {
			continue
		}

		cause, since := k.faults()
		d.report(k.Name, since, "follow the hint for the damaged store; "+k.statusHint(),
			"keyspace %s has %s whose last available copy is damaged%s", k.Name, format.Count(k.damaged, "shard"), cause)
	}
}

func shardsUnavailable(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.unserved == 0 || d.Now.Sub(k.CreatedAt) <= newKeyspace {
			continue
		}

		cause, since := k.faults()
		hint := d.unavailableHint(k)
		if i := k.coldOwner; i != nil {
			cause = fmt.Sprintf(": instance %s fails its traffic check", i.ID)
			hint = "the shards move after --shard-wait if another instance passes, unless they are pinned or the keyspace is frozen; see: paceline logs " + i.Group
		}
		d.report(k.Name, since, hint, "keyspace %s has %s not being served%s", k.Name, k.unservedText(), cause)
	}
}

func writesRefused(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.unwritable == 0 {
			continue
		}

		cause, since := k.faults()
		isCertain := cause != ""
		if !isCertain {
			since, isCertain = d.lasted(belowMinInSync, k.Name, usualCopy)
		}

		if isCertain {
			d.report(k.Name, since, "repair, undrain or add nodes; "+k.statusHint(),
				"keyspace %s refuses writes to %d of %d shards, which need %s in sync%s", k.Name, k.unwritable, k.Shards, format.Count(k.MinInSync, "replica"), cause)
		}
	}
}

func replicasMissing(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.missing == 0 {
			continue
		}

		cause, since := k.faults()
		d.report(k.Name, since, "repair those nodes, or add one; "+k.statusHint(),
			"keyspace %s has %d of %d shards with fewer than %d replicas%s", k.Name, k.missing, k.Shards, k.Replicas, cause)
	}
}

func replicasCatchingUp(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.copying == k.unplaced {
			continue
		}

		since, hasLasted := d.lasted(underReplicated, k.Name, usualCopy)
		if hasLasted {
			d.report(k.Name, since, "if the number does not fall, look for a slow disk or network; "+k.statusHint(),
				"keyspace %s has %d of %d shards with fewer than %d replicas until new ones have caught up", k.Name, k.copying, k.Shards, k.Replicas)
		}
	}
}

func tooFewNodes(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.short > 0 && k.hosts < k.Replicas {
			d.report(k.Name, time.Time{}, cmp.Or(d.slowDrainedHint(), k.fewerReplicasHint()),
				"keyspace %s should have %s of each shard, but only %s can hold one", k.Name, format.Count(k.Replicas, "replica"), format.Count(k.hosts, "node"))
		}
	}
}

// fewerReplicasHint warns that minInSync follows the number of replicas.
func (k *keyspace) fewerReplicasHint() string {
	replicas := max(1, k.hosts)
	minInSync := max(1, replicas-1)

	consequence := ""
	if minInSync < k.MinInSync {
		consequence = fmt.Sprintf(", after which a write is acknowledged from %s instead of %d", format.Count(minInSync, "replica"), k.MinInSync)
	}
	return fmt.Sprintf("add or undrain nodes, or lower the number%s: paceline keyspace update %s --replicas %d", consequence, k.Name, replicas)
}
