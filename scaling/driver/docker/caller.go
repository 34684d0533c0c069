package docker

import (
	"context"
	"net/netip"
	"slices"
)

// FindCaller implements [driver.CallerFinder], by the source address. Only a suspect that seems to have it, or that is
// starting, costs a request to the engine.
func (d *Driver) FindCaller(ctx context.Context, from, _ netip.AddrPort, isSuspect func(id string) bool) (id string) {
	if from.Addr().IsLoopback() {
		return ""
	}

	// These come first, because a launch adds its container before it leaves startsAsked.
	var starting []*container
	for key := range d.startsAsked.Range {
		starting = append(starting, d.newContainer(key.(string)))
	}

	known := d.lastSeenAt(from.Addr())
	for _, c := range known {
		if !isSuspect(c.id) && !c.hasEnded() {
			return c.id
		}
	}

	// The engine must confirm a suspect: it may have exited, and left its address to another container.
	for _, c := range slices.Concat(known, starting) {
		if !isSuspect(c.id) || c.hasEnded() {
			continue
		}
		found, err := c.inspect(ctx)
		if err == nil && slices.Contains(found.addresses(), from.Addr()) {
			return c.id
		}
	}
	return ""
}

// lastSeenAt returns the containers that had an address when they were last inspected.
func (d *Driver) lastSeenAt(address netip.Addr) (list []*container) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, c := range d.containers {
		if slices.Contains(valueOf(c.addresses.Load()), address) {
			list = append(list, c)
		}
	}
	return list
}

// addresses returns the container's IPv4 addresses; none unless it runs.
func (i inspection) addresses() (list []netip.Addr) {
	if !i.State.Running {
		return nil
	}
	for _, endpoint := range i.Networks {
		list = append(list, valueOf(endpoint).IPAddress)
	}
	return list
}
