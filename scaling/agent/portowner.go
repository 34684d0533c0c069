package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// A process binds its port some time after the launch. If another program is faster, that program passes the checks and
// gets the requests. So a passed check counts only if the driver finds no foreign listener. Otherwise the instance is
// stopped, and its replacement gets another port. An instance without a health check gets requests from its launch, so
// only a timer can find the other program.

var errPortTaken = errors.New(phrase.PortTaken)

// portBackoff spaces the searches at an instance without a health check. Its port is most at risk until it has bound it.
var portBackoff = async.Backoff{First: firstCheck, Max: 2 * time.Second}

// portGuard returns the function that reports whether another program has the instance's port; nil if that is not examined.
// It must be called before the instance's health is reported.
func (w *worker) portGuard(check fsm.HealthCheck) func() bool {
	owner, canTell := w.driver.(driver.PortOwner)
	if !canTell || !w.usesPort(check) {
		return nil
	}

	isTaken := func() bool { return owner.IsPortTaken(w.id) }
	if w.rowOrEmpty().Health != fsm.Unknown && isTaken() { // it has served like this before the node restarted
		return nil
	}
	return isTaken
}

// usesPort reports whether requests or checks go to the instance's port.
func (w *worker) usesPort(check fsm.HealthCheck) bool {
	g := w.group()
	isRouted := g != nil && g.Service != nil
	isChecked := check.Port == 0 && check.Type != fsm.CheckExec && check.Type != fsm.CheckTTL && check.Type != fsm.CheckNone
	return isRouted || isChecked
}

// watchUnchecked is [worker.watchOver] for an instance without a health check. isPortTaken may be nil.
func (w *worker) watchUnchecked(ctx context.Context, isPortTaken func() bool, exit <-chan driver.Status) (ending, string) {
	c := &checker{lostPort: make(chan struct{}, 1)}
	if isPortTaken == nil {
		return w.watchOver(ctx, c, exit)
	}

	var searching sync.WaitGroup
	defer searching.Wait()
	searches, stop := context.WithCancel(ctx)
	defer stop()

	searching.Go(func() {
		for wait := portBackoff.First; async.Sleep(searches, jitter(wait)); wait = portBackoff.Next(wait) {
			if isPortTaken() {
				notify(c.lostPort)
				return
			}
		}
	})
	return w.watchOver(ctx, c, exit)
}

// yieldPort stops an instance whose port another program has. That is the node's fault, so it does not count against the version.
func (w *worker) yieldPort(ctx context.Context, st driver.Status) {
	_, port, _ := net.SplitHostPort(st.Address)
	reason := fmt.Sprintf("%s %s on node %s", phrase.PortTaken, port, w.agent.cfg.Node)
	w.report(fsm.InstanceReport{State: fsm.Running, Health: fsm.Unhealthy, Reason: reason})

	_, hasStopped := w.stop(ctx)
	if !hasStopped {
		return
	}

	w.nodeFault = true
	w.settle(ctx, fsm.Failed, reason)
}
