package sim

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

// cloud has the machines that really exist at a provider. It checks each one that is created or deleted.
type cloud struct {
	ctx     context.Context // ends with the run
	w       *World
	run     *poolRun
	counter *poolCounter
	// activity is the goroutines of machines that appear, boot or go.
	activity sync.WaitGroup

	mu      sync.Mutex
	vms     map[string]*vm
	created map[string]bool // every ID that has had a machine
}

// vm is a machine at the provider.
type vm struct {
	request provider.Request
	host    *machine // nil if it runs no node
	stop    context.CancelFunc
	// isForeign marks a machine that is not this cluster's, although the provider lists it.
	isForeign bool
	// isConcealed marks one that the cluster could not know of, and that therefore does not count against max.
	isConcealed bool
}

func newCloud(ctx context.Context, p *poolRun) *cloud {
	return &cloud{ctx: ctx, w: p.w, run: p, counter: p.counter, vms: map[string]*vm{}, created: map[string]bool{}}
}

// addUnknownMachines adds a machine that the cluster has forgotten, as after a recovery, and one of another cluster.
func (c *cloud) addUnknownMachines(s *fsm.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.vms[s.MachineIDPrefix(poolName)+"orphan"] = &vm{isConcealed: true}
	c.vms[poolName+"-other0-abcdef"] = &vm{isForeign: true}
}

// find returns the machine with an ID, or nil.
func (c *cloud) find(id string) *vm {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.vms[id]
}

// ids lists the machines that match.
func (c *cloud) ids(matches func(*vm) bool) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.vms)), func(id string) bool { return !matches(c.vms[id]) })
}

// owned lists the machines that the cluster pays for.
func (c *cloud) owned() []string { return c.ids(func(v *vm) bool { return !v.isForeign }) }

// conceal notes that a list has left out a machine.
func (c *cloud) conceal(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := c.vms[id]; v != nil {
		v.isConcealed = true
	}
}

// add makes a machine exist. Its node joins after bootTime, or never if that is 0.
func (c *cloud) add(v *vm, bootTime time.Duration) {
	id := v.request.ID
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.created[id] {
		c.w.violate("no machine doubled", "%s is created a second time", id)
		return
	}
	c.created[id], c.vms[id] = true, v
	c.counter.count(MachinesCreated)
	c.w.log.add("cloud", id+" exists")

	paid := 0
	for _, other := range c.vms {
		if !other.isForeign && !other.isConcealed {
			paid++
		}
	}
	if paid > c.run.opt.Max {
		c.w.violate("pool max", "with %s the provider has %d machines, the maximum is %d", id, paid, c.run.opt.Max)
	}

	if bootTime > 0 {
		ctx, stop := context.WithCancel(c.ctx)
		v.stop = stop
		v.host = c.w.addMachineWith(func(m *machine) {
			m.name, m.nonVoter, m.retired = id, !v.request.Pool.Voters, true
			m.secrets.ClusterKey, m.secrets.Shared = cluster.ClusterKey{}, false
		})
		c.activity.Go(func() { c.boot(ctx, v, bootTime) })
	}
}

// boot gets the cluster key with the machine's invitation, and starts its node. A refused attempt is repeated, as by a
// service manager.
func (c *cloud) boot(ctx context.Context, v *vm, bootTime time.Duration) {
	c.w.netFaults.apply()
	for wait := bootTime; pause(ctx, wait) == nil; wait = 5 * time.Second {
		if err := v.join(ctx); err != nil {
			c.w.log.add(v.host.name, "cannot join: "+err.Error())
			continue
		}

		c.mu.Lock()
		v.host.setRetired(ctx.Err() != nil)
		c.mu.Unlock()
		v.host.start(c.ctx)
		return
	}
}

func (v *vm) join(ctx context.Context) error {
	m := v.host
	text, _, _ := strings.Cut(v.request.Invitation, "@")
	invitation, err := peer.ParseInvitation(text)
	if err != nil {
		return err
	}
	identity, err := peer.NewInvited(m.secrets.Own, invitation)
	if err != nil {
		return err
	}

	log := slog.New(&logHandler{log: m.w.log, node: m.name})
	joining := cluster.Joining{Name: m.name, Identity: identity, Network: m.w.net.Host(m.addr()), Logger: log}
	m.secrets.ClusterKey, err = joining.Join(ctx, v.members())
	return err
}

// members returns the peer addresses that the machine was given.
func (v *vm) members() []string {
	_, inviter, _ := strings.Cut(v.request.Invitation, "@")
	others := slices.DeleteFunc(slices.Clone(v.request.Join), func(addr string) bool { return addr == inviter })
	return append([]string{inviter}, others...)
}

// configure sets what the provider's cloud-init document sets.
func (v *vm) configure(cfg *config.Config) {
	r := v.request
	cfg.Zone, cfg.Join, cfg.BootstrapExpect = r.Zone, v.members(), 1
	cfg.CPU, cfg.MemoryMiB = r.Pool.Resources.CPU, r.Pool.Resources.MemoryMiB
}

// delete destroys a machine because the cluster asks for it.
func (c *cloud) delete(id string) {
	v := c.find(id)
	if v == nil {
		return
	}

	s := c.w.committedState()
	switch {
	case v.isForeign:
		c.w.violate("only own machines are deleted", "%s belongs to another cluster", id)
	case s.Nodes.Has(id) || s.Members.Has(id) || !s.IsCondemned(id):
		c.w.violate("removed before deleted", "%s is deleted at index %d, where the cluster still counts on it", id, s.Index())
	case v.request.ID == "":
		c.counter.count(UnknownMachinesDeleted)
	}
	c.destroy(id)
}

// destroy takes a machine away for good, with its disk and its instances.
func (c *cloud) destroy(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.vms[id]
	delete(c.vms, id)
	c.w.log.add("cloud", id+" is gone")
	if v == nil || v.host == nil {
		return
	}

	v.stop()
	v.host.setRetired(true)
	c.activity.Go(func() {
		v.host.crash(true)
		c.w.net.Crash(v.host.addr(), true) // it may have been joining
	})
}

// checkNothingLeft checks at the end of a run that each machine is a member.
func (c *cloud) checkNothingLeft() {
	s := c.w.committedState()
	for _, id := range c.owned() {
		if !s.Members.Has(id) {
			c.w.violate("no machine leaked", "%s exists, and is no member", id)
		}
	}
}
