package remote

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

type samplesRequest struct {
	Within time.Duration `json:"within"`
	// Packed asks for [scaling.PackSamples] in the place of JSON; from [fsm.LevelAutoscaling] on.
	Packed bool `json:"packed,omitempty"`
}

// Samples collects the recent measurements of all nodes for the leader's autoscaler.
type Samples struct{ cluster Cluster }

// NewSamples returns the client.
func NewSamples(c Cluster) *Samples { return &Samples{cluster: c} }

// Serve responds with the samples that this node has taken since a time.
func (s *Samples) Serve(since func(time.Time) []scaling.MetricSample) {
	callSamples.Serve(s.cluster, func(_ context.Context, req samplesRequest) ([]byte, error) {
		list := since(time.Now().Add(-req.Within))
		if req.Packed {
			return scaling.PackSamples(list), nil
		}
		return json.Marshal(list)
	})
}

// Collect implements [scaling.Collector]. If some nodes fail, it returns the samples of the others, with an error.
func (s *Samples) Collect(ctx context.Context, within time.Duration) (all []scaling.MetricSample, err error) {
	req := samplesRequest{Within: within, Packed: s.cluster.State().Level() >= fsm.LevelAutoscaling}
	err = callSamples.AskAll(ctx, s.cluster, req, func(_ string, response []byte) (err error) {
		if req.Packed {
			all, err = scaling.UnpackSamples(all, response)
			return err
		}
		var list []scaling.MetricSample
		err = json.Unmarshal(response, &list)
		all = append(all, list...)
		return err
	})
	return all, err
}
