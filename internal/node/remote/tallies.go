package remote

import (
	"context"
	"encoding/json"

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
	t.cluster.Handle(callTallies, func(context.Context, []byte) ([]byte, error) {
		var tallies map[string]*canary.Tally
		if source != nil {
			tallies = source.Tallies()
		}
		return json.Marshal(tallies)
	})
}

// Tallies implements [scaling.Proxies].
func (t *Tallies) Tallies(ctx context.Context, take func(node string, tallies map[string]*canary.Tally)) {
	_ = askAll(ctx, t.cluster, callTallies, nil, func(node string, answer []byte) error { // the caller sees who is missing
		var tallies map[string]*canary.Tally
		if err := json.Unmarshal(answer, &tallies); err != nil {
			return err
		}
		take(node, tallies)
		return nil
	})
}
