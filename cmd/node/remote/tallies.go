package remote

import (
	"context"

	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// TallySource reports what a proxy has measured of canaries, by group.
type TallySource interface {
	Tallies() map[string]*canary.Tally
}

// Tallies collects the canary measurements of all proxies for the leader.
type Tallies struct{ cluster Cluster }

// NewTallies returns the client.
func NewTallies(c Cluster) *Tallies { return &Tallies{cluster: c} }

// Serve responds with the tallies of this node's proxy, which is nil if it has none.
func (t *Tallies) Serve(source TallySource) {
	callTallies.Serve(t.cluster, func(context.Context, rpc.None) (map[string]*canary.Tally, error) {
		if source == nil {
			return nil, nil
		}
		return source.Tallies(), nil
	})
}

// Tallies implements [scaling.Proxies]. A node that does not respond is left out, and the caller notices that.
func (t *Tallies) Tallies(ctx context.Context, take func(node string, tallies map[string]*canary.Tally)) {
	_ = callTallies.AskAll(ctx, t.cluster, rpc.None{}, func(node string, tallies map[string]*canary.Tally) error {
		take(node, tallies)
		return nil
	})
}
