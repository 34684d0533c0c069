package remote

import (
	"context"

	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// ReadingSource reports what a proxy has measured of the versions that rollouts compare, by group.
type ReadingSource interface {
	Readings() map[string]*canary.Reading
}

// ServeReadings responds with the readings of this node's proxy, which is nil if it has none.
func (t *Tallies) ServeReadings(source ReadingSource) {
	callReadings.Serve(t.cluster, func(context.Context, rpc.None) (map[string]*canary.Reading, error) {
		if source == nil {
			return nil, nil
		}
		return source.Readings(), nil
	})
}

// Readings implements [scaling.Proxies]. A node that does not respond is left out, which only means less evidence.
func (t *Tallies) Readings(ctx context.Context, take func(readings map[string]*canary.Reading)) {
	for _, readings := range callReadings.Gather(ctx, t.cluster, rpc.None{}) {
		take(readings)
	}
}
