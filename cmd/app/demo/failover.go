package demo

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// fault is one way to lose a node.
type fault struct {
	name               string // as in "after the kill"
	result             string // as in "n1 is dead"
	title, repairTitle string
	inject, repair     func(*agent) error
	// silent means that connections to the node hang instead of failing, so the clients use the other nodes.
	silent bool
}

var crash = fault{
	name: "kill", result: "dead",
	title: "Kill the leader with SIGKILL", repairTitle: "Restart the dead node",
	inject: (*agent).kill, repair: (*agent).start,
}

// outage is the part of a story in which a fault hits the leader.
type outage struct {
	*story
	fault
	victim *agent
	at     time.Time
}

// begin injects the fault, and compares the state under the next leader with that before.
func (o *outage) begin(ctx context.Context) error {
	o.chapter(o.title + " during 100 writes/s")
	before, err := o.showState(ctx, "before the "+o.name, "")
	if err != nil {
		return err
	}

	if err := o.leadWithAccount(ctx, before.bank.accounts); err != nil {
		return err
	}
	if err := inOrder(ctx, o.failOver, o.awaitReplacements); err != nil {
		return err
	}

	after, err := o.showState(ctx, "after the "+o.name, o.victim.name)
	if err != nil {
		return err
	}

	if err := o.compare(before, after); err != nil {
		return err
	}
	if err := o.compareBank(before.bank, after.bank); err != nil {
		return err
	}
	return o.checkKeys(ctx, failoverKeys)
}

// failOver injects the fault while writes go on, and waits for the next leader.
func (o *outage) failOver(ctx context.Context) error {
	old, err := o.fleet.leader(ctx, "")
	if err != nil {
		return err
	}

	o.victim = o.fleet.byName(old.Leader)
	if o.silent {
		o.say("connections to %s will hang, so the clients use the other two nodes", old.Leader)
		if err := o.useNodesExcept(o.victim); err != nil {
			return err
		}
	}

	p := startProbe(ctx, o.fleet.client)
	defer p.stop()
	if !async.Sleep(ctx, time.Second) {
		return context.Cause(ctx)
	}

	o.at = time.Now()
	if err := o.inject(o.victim); err != nil {
		return err
	}
	injected := time.Now()
	o.say("%s, the leader of term %d, is %s", old.Leader, old.Term, o.result)

	next, err := o.fleet.leader(ctx, old.Leader)
	if err != nil {
		return err
	}
	o.say("%s is the leader in term %d", next.Leader, next.Term)

	if !async.Sleep(ctx, 2*time.Second) {
		return context.Cause(ctx)
	}
	p.end(ctx)
	return o.reportWrites(p, injected)
}

// reportWrites prints what the writes saw of a fault that was certainly in effect at a time.
func (o *outage) reportWrites(p *probe, injected time.Time) error {
	first, gap, failed, total := p.failover(o.at, injected)
	o.stage.editStep(func(st *step) { st.Failover = &failoverChart{milliseconds(first), failed, p.since(o.at)} })
	o.say("first write acknowledged %s after the %s; longest pause %s; %d of %d writes failed", round(first), o.name, round(gap), failed, total)
	o.fact("%-26s %s (longest pause %s), %d of %d writes failed", o.name+" to next write", round(first), round(gap), failed, total)

	if failed > 0 || first == 0 {
		return errors.New("writes failed during the failover")
	}
	return nil
}

func (o *outage) awaitReplacements(ctx context.Context) error {
	replaced := func(st *client.GroupStatus) bool { return st.Healthy >= st.Desired && !onNode(st, o.victim.name) }
	if _, err := o.size(ctx, replaced, "the instances of "+o.victim.name+" to be replaced"); err != nil {
		return err
	}

	took := round(time.Since(o.at))
	o.say("the instances of %s were replaced %s after the %s", o.victim.name, took, o.name)
	o.fact("%-26s %s", o.name+" to full capacity", took)
	return nil
}

// end repairs the fault, and waits until the node has caught up.
func (o *outage) end(ctx context.Context) error {
	o.chapter(o.repairTitle)
	at := time.Now()
	if err := o.repair(o.victim); err != nil {
		return err
	}
	if err := o.caughtUp(ctx, o.victim); err != nil {
		return err
	}

	took := round(time.Since(at))
	o.say("%s is ready and caught up %s later", o.victim.name, took)
	o.fact("return to caught up        %s", took)

	if err := o.allReady(ctx); err != nil {
		return err
	}
	return o.useNodesExcept(nil)
}

// useNodesExcept points the API client and the load at all nodes but one, or at all for nil.
func (s *story) useNodesExcept(avoided *agent) error {
	if err := s.fleet.connect(avoided); err != nil {
		return err
	}

	for _, l := range s.loads {
		l.proxies.Store(new(s.fleet.proxies()))
	}
	s.paying.proxies.Store(new(s.fleet.proxies()))
	return nil
}
