package internalport

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// bridgesTimeout bounds the questions to Docker in a takeover.
const bridgesTimeout = 5 * time.Second

// OpenBridges opens the bridges of all linked containers, and reports whether that has worked.
func (p *Ports) OpenBridges(ctx context.Context) bool {
	if p.cfg.Engine == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, bridgesTimeout)
	defer cancel()
	return len(p.openMissing(ctx, nil)) == 0 && ctx.Err() == nil
}

// CheckBridges asks Docker what a successor will have to ask, for the bridges that are open now.
func (p *Ports) CheckBridges() error {
	if p.cfg.Engine == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), bridgesTimeout)
	defer cancel()

	for networks, t := range linkedContainers(p.cfg.State(), p.cfg.Node) {
		if !p.serves(networks) {
			continue
		}
		if _, err := p.cfg.Engine.Bridge(ctx, t.SecurityGroups); err != nil {
			return err
		}
	}
	return nil
}

// AwaitBridges repeats [Ports.OpenBridges] until it works, or patience has run out. For a container with durable keys it
// waits until ctx ends.
func (p *Ports) AwaitBridges(ctx context.Context, patience time.Duration) {
	began := time.Now()
	mustWait := func() bool { return time.Since(began) < patience || p.lacksBridgeOfOwner() }
	for !p.OpenBridges(ctx) && mustWait() && async.Sleep(ctx, bridgesEvery) {
	}
}

// lacksBridgeOfOwner reports whether a container with durable keys is on networks that the node does not serve. If the
// inherited port closed there, another program could take it, and collect a token that nothing revokes.
func (p *Ports) lacksBridgeOfOwner() bool {
	s := p.cfg.State()
	for _, i := range s.Instances.All() {
		g, exists := s.Groups.Get(i.Group)
		if i.Node != p.cfg.Node || i.State.Terminal() || !exists || !g.Service.IsDurable() {
			continue
		}

		r := i.Release()
		if t, err := s.TemplateAt(r.Template, r.Version); err == nil && t.Driver == fsm.DriverDocker && !p.serves(networksOf(t)) {
			return true
		}
	}
	return false
}
