package nodepool_test

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

var (
	workers = fsm.NodePool{Name: "workers", Provider: fsm.PoolProviderCommand, Max: maxMachines, Resources: size}
	digest  = "sha256:" + strings.Repeat("a", 64)
)

// pair is a cluster with the node "home", and the machines a and b of a pool.
type pair struct {
	*cloud
	a, b string
}

func newPair(t *testing.T) *pair {
	p := &pair{cloud: &cloud{Cluster: fsmtest.New()}}
	p.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: clusterKey.Public().(ed25519.PublicKey)})
	p.Must(fsm.PutNodePool{Pool: workers}, fsm.RegisterNode{Node: fsm.Node{Name: "home", Incarnation: 1}})

	prefix := p.State().MachineIDPrefix(workers.Name)
	p.a, p.b = prefix+"aaaaaa", prefix+"bbbbbb"
	for _, id := range []string{p.a, p.b} {
		invitation, _ := p.Invite(t.Context(), id, time.Hour)
		p.resize(fsm.ResizeNodePool{Add: []fsm.MachineRequest{{Invitation: invitation.Command}}})
		p.Must(fsm.RegisterNode{Node: fsm.Node{Name: id, Incarnation: 1, Resources: size}})
	}
	return p
}

func (p *pair) pool() *fsm.NodePool {
	pool, _ := p.State().NodePools.Get(workers.Name)
	return pool
}

func (p *pair) first() *fsm.PoolMachine {
	m, _ := p.State().PoolMachines.Get(p.a)
	return m
}

func (p *pair) resize(c fsm.ResizeNodePool) {
	c.Pool, c.Term, c.Revision = workers.Name, fsmtest.Term, p.pool().Revision
	p.Must(c)
}

func (p *pair) drain() { p.resize(fsm.ResizeNodePool{Drain: []string{p.a}}) }

func (p *pair) down(node string) {
	p.Must(fsm.NodeDown{Node: node, Incarnation: 1, Term: fsmtest.Term})
}

func (p *pair) artifactOn(nodes ...string) {
	p.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: digest, Size: 1, Nodes: nodes}, Sent: true})
}

func (p *pair) keysOnFirst() {
	p.Must(fsm.AttachStore{Node: p.a, Incarnation: 1, Store: "store", Process: 1})
	p.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 1}})
	orders, _ := p.State().Keyspaces.Get("orders")
	plans, _ := sharding.PlanReplicas(p.State(), orders, p.Now())
	p.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "orders", Plans: plans})
}

func (p *pair) condemnFirst(t *testing.T) error {
	_, err := p.Propose(t.Context(), fsm.AdvancePoolMachine{ID: p.a, Term: fsmtest.Term, From: p.first().State, To: fsm.PoolMachineDeleting})
	return err
}

func TestAMachineThatIsNeededStays(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare func(*pair)
		refusal string
	}{
		"drained":                    {(*pair).drain, ""},
		"down":                       {func(p *pair) { p.down(p.a) }, ""},
		"several are down":           {func(p *pair) { p.down(p.a); p.down(p.b) }, "several nodes"},
		"drained, with replicas":     {func(p *pair) { p.keysOnFirst(); p.drain() }, "replicas of keyspace orders"},
		"down, with replicas":        {func(p *pair) { p.keysOnFirst(); p.down(p.a) }, "replicas of keyspace orders"},
		"an artifact has other copy": {func(p *pair) { p.artifactOn(p.a, "home"); p.drain() }, ""},
		"the other copy leaves too": {func(p *pair) {
			p.artifactOn(p.a, p.b)
			p.resize(fsm.ResizeNodePool{Drain: []string{p.a, p.b}})
		}, "last copy"},
	} {
		p := newPair(t)
		tt.prepare(p)

		err := p.condemnFirst(t)
		if (err == nil) != (tt.refusal == "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
			t.Errorf("%s: got %v, want %q", name, err, tt.refusal)
		}
	}
}

func TestAForcedRemovalKeepsADiskWithData(t *testing.T) {
	p := newPair(t)
	p.drain()
	if err := p.condemnFirst(t); err != nil {
		t.Fatal(err)
	}

	p.artifactOn(p.a)
	p.Must(fsm.RemoveNode{Node: p.a})
	if p.State().IsCondemned(p.a) || p.condemnFirst(t) == nil {
		t.Errorf("the machine is deleted without a discard: %+v", p.first())
	}
}

func TestARestoreSuspendsThePoolThatItChanges(t *testing.T) {
	for _, laterMax := range []int{maxMachines, maxMachines + 1} {
		p := newPair(t)
		restore := slices.Collect(p.State().RestoreCommands())

		later := workers
		later.Max = laterMax
		p.Must(fsm.PutNodePool{Pool: later})
		for _, cmd := range restore {
			p.Must(cmd)
		}

		if p.pool().Suspended != (laterMax != maxMachines) || len(p.State().MachinesOf(workers.Name)) != 2 {
			t.Errorf("max was %d: %+v", laterMax, p.pool())
		}
	}
}

// Only the pool that has named an unknown machine deletes it.
func TestARestoreKeepsAPoolForItsUnknownMachines(t *testing.T) {
	for _, isOwn := range []bool{true, false} {
		p := newPair(t)
		restore := slices.Collect(p.State().RestoreCommands())

		later := workers
		later.Name = "later"
		p.Must(fsm.PutNodePool{Pool: later})

		id := "later-000000-uuuuuu"
		if isOwn {
			id = p.State().MachineIDPrefix(later.Name) + "uuuuuu"
		}
		pool, _ := p.State().NodePools.Get(later.Name)
		p.Must(fsm.RecordNodePoolStatus{Pool: pool.Name, Term: fsmtest.Term, Revision: pool.Revision, Unknown: map[string]time.Time{id: p.Now()}})
		for _, cmd := range restore {
			p.Must(cmd)
		}

		pool, isKept := p.State().NodePools.Get(later.Name)
		if isKept != isOwn || (isKept && !pool.Suspended) {
			t.Errorf("with the unknown machine %s, the pool is %+v", id, pool)
		}
	}
}

func TestAnInvitationPutsOffTheKeysRotationForADayAtMost(t *testing.T) {
	p := newPair(t)
	guest, _ := p.Invite(t.Context(), "guest", 72*time.Hour)
	p.Must(guest.Command)

	id := p.addMember()
	p.down(id)
	p.Must(fsm.DiscardPoolMachine{ID: id}, fsm.RemoveNode{Node: id, ByPool: true})

	owed := p.State().KeyRenewalOwedSince()
	if owed.IsZero() || !p.State().HasOpenInvitation(owed.Add(23*time.Hour)) || p.State().HasOpenInvitation(owed.Add(25*time.Hour)) {
		t.Errorf("the rotation, owed since %v, does not wait for a day", owed)
	}
}

// addMember adds a machine that has used its invitation, and so has the cluster key.
func (p *pair) addMember() (id string) {
	id = p.State().MachineIDPrefix(workers.Name) + "cccccc"
	secret := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))
	invitation := fsm.CreateInvitation{ID: id, Key: secret.Public().(ed25519.PublicKey), Uses: 1, TTL: fsm.Duration(time.Hour)}
	invitation.Signature = ed25519.Sign(clusterKey, invitation.Signed())
	p.resize(fsm.ResizeNodePool{Add: []fsm.MachineRequest{{Invitation: invitation}}})

	key := bytes.Repeat([]byte{2}, ed25519.PublicKeySize)
	use := fsm.UseInvitation{Node: id, Key: key, SealKey: key, ClusterKey: []byte{3}, Invitation: invitation.Key}
	use.Signature = ed25519.Sign(secret, use.Signed())
	p.Must(use, fsm.RegisterNode{Node: fsm.Node{Name: id, Incarnation: 1, Resources: size}})
	return id
}

func TestUndeleteEndsOnlyThePoolsOwnDrains(t *testing.T) {
	p := newPair(t)
	p.Must(fsm.DrainNode{Node: p.b, Drain: true, Reason: "new kernel"}, fsm.DeleteNodePool{Pool: workers.Name})
	p.resize(fsm.ResizeNodePool{Drain: []string{p.a, p.b}})
	p.Must(fsm.UndeleteNodePool{Pool: workers.Name})

	for _, m := range p.State().MachinesOf(workers.Name) {
		n, _ := p.State().Nodes.Get(m.ID)
		if p.pool().Deleting || m.State != fsm.PoolMachineJoined || n.Drained() != (m.ID == p.b) {
			t.Errorf("%s is %s, and drained: %t", m.ID, m.State, n.Drained())
		}
	}
}

// A list may lack a machine for a moment, which is then deleted a second time. A pool's cost is its NodeSeconds plus
// the age of each machine that is not deleted.
func TestAMachineThatReappearsCostsOnce(t *testing.T) {
	p := newPair(t)
	advance := func(to fsm.PoolMachineState, wantHours int64) {
		t.Helper()
		p.Must(fsm.AdvancePoolMachine{ID: p.a, Term: fsmtest.Term, From: p.first().State, To: to})
		if got := p.pool().Status.NodeSeconds / 3600; got != wantHours {
			t.Errorf("%s: deleted machines have existed for %d hours, want %d", to, got, wantHours)
		}
	}

	later := p.Now().Add(100 * time.Hour)
	p.Clock = func() time.Time { return later }
	p.drain()
	advance(fsm.PoolMachineDeleting, 0)
	p.Must(fsm.RemoveNode{Node: p.a, ByPool: true})

	advance(fsm.PoolMachineDeleted, 100)
	advance(fsm.PoolMachineDeleting, 0)
	advance(fsm.PoolMachineDeleted, 100)
}
