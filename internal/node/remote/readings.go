package remote

import (
	"context"
	"encoding/json"

	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// ReadingSource reports what a proxy has measured of the versions that rollouts compare, by group.
type ReadingSource interface {
	Readings() map[string]*canary.Reading
}

var _ scaling.Meters = (*Tallies)(nil)

// ServeReadings responds with the readings of this node's proxy, which is nil if it has none.
func (t *Tallies) ServeReadings(source ReadingSource) {
	t.cluster.Handle(callReadings, func(context.Context, []byte) ([]byte, error) {
		var readings map[string]*canary.Reading
		if source != nil {
			readings = source.Readings()
		}
		return json.Marshal(readings)
	})
}

// Readings implements [scaling.Meters].
func (t *Tallies) Readings(ctx context.Context, take func(readings map[string]*canary.Reading)) {
	for _, readings := range gather[map[string]*canary.Reading](ctx, t.cluster, callReadings, nil) {
		take(readings)
	}
}
