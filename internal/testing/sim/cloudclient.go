package sim

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

var (
	errCloudDown   = errors.New("503 service unavailable")
	errNoCapacity  = errors.New("no capacity in this zone")
	errCloudOutput = errors.New("the output is not JSON")
	errLostReply   = errors.New("connection reset")
)

// cloudClient is the [cloud] as one node process reaches it, with the faults of a provider.
type cloudClient struct {
	*cloud
	m     *machine
	epoch int
}

// reach takes the time of a call, and fails if the call does not arrive.
func (c *cloudClient) reach(ctx context.Context, step string) error {
	faults := c.run.faults
	faults.strikeAt(c.m, "before "+step)

	latency := faults.between(20*time.Millisecond, 500*time.Millisecond)
	if faults.happens(SlowCall) {
		latency = faults.between(5*time.Second, 2*poolJoinTimeout)
	}
	if err := pause(ctx, latency); err != nil {
		return err
	}

	switch {
	case !c.m.sameProcess(c.epoch):
		return errCrashed
	case faults.isActive(ProviderDown):
		return errCloudDown
	}
	return nil
}

// Create implements [provider.Provider]. It is not idempotent.
func (c *cloudClient) Create(ctx context.Context, r provider.Request) error {
	faults := c.run.faults
	if !c.w.committedState().PoolMachines.Has(r.ID) && c.m.sameProcess(c.epoch) {
		c.w.violate("intent before call", "%s is created, and the log does not have it", r.ID)
	}
	if err := c.reach(ctx, "create"); err != nil {
		return err
	}
	defer faults.strikeAt(c.m, "after create")

	v, bootTime := &vm{request: r}, faults.between(time.Second, 5*time.Second)
	switch {
	case r.Zone == "z1" && faults.isActive(ZoneFull):
		return errNoCapacity
	case faults.happens(CreatedButFailed):
		c.add(v, bootTime)
		return errLostReply
	case faults.happens(AppearsLate):
		c.addLater(v, bootTime)
		return errLostReply
	case faults.happens(NeverJoins):
		bootTime = 0
	case faults.happens(BootsLate):
		bootTime = poolJoinTimeout + faults.between(-2*time.Second, 2*time.Second)
	case faults.happens(InvitationExpires):
		bootTime = poolJoinTimeout + 2*time.Minute
	}
	c.add(v, bootTime)
	return nil
}

// addLater lets a machine appear after its call has failed, sometimes after the cluster has stopped waiting for it.
func (c *cloudClient) addLater(v *vm, bootTime time.Duration) {
	delay := c.run.faults.between(time.Second, fsm.MachineCreateWindow+time.Minute)
	v.isConcealed = delay > fsm.MachineCreateWindow-provider.CallTimeout
	c.activity.Go(func() {
		if pause(c.ctx, delay) == nil {
			c.add(v, bootTime)
		}
	})
}

// Delete implements [provider.Provider].
func (c *cloudClient) Delete(ctx context.Context, _, id string) error {
	faults := c.run.faults
	if err := c.reach(ctx, "delete"); err != nil {
		return err
	}
	defer faults.strikeAt(c.m, "after delete")

	if faults.happens(DeleteIgnored) {
		return nil
	}
	c.delete(id)
	if faults.happens(DeletedButFailed) {
		return errLostReply
	}
	return nil
}

// List implements [provider.Provider].
func (c *cloudClient) List(ctx context.Context, _ string) ([]provider.Machine, error) {
	faults := c.run.faults
	ids := c.ids(func(*vm) bool { return true }) // a slow response is out of date
	if err := c.reach(ctx, "list"); err != nil {
		return nil, err
	}
	if faults.happens(GarbageList) {
		return []provider.Machine{{ID: "<html>"}}, errCloudOutput
	}

	var list []provider.Machine
	isPartial := faults.happens(PartialList)
	for _, id := range ids {
		if isPartial && faults.chance(0.7) {
			c.concealIfCondemned(id)
			continue
		}
		list = append(list, provider.Machine{ID: id, Pool: poolName})
	}
	return list, nil
}

// concealIfCondemned exempts a machine from max when the provider has falsely reported both its deletion and its absence.
func (c *cloudClient) concealIfCondemned(id string) {
	if c.w.checker.state().IsCondemned(id) {
		c.conceal(id)
	}
}
