package remote

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/scaling"
)

type samplesRequest struct {
	Within time.Duration `json:"within"`
}

// Samples collects the recent measurements of all nodes for the leader's autoscaler.
type Samples struct{ cluster Cluster }

// NewSamples returns the client.
func NewSamples(c Cluster) *Samples { return &Samples{cluster: c} }

// Serve responds with the samples that this node has taken since a time.
func (s *Samples) Serve(since func(time.Time) []scaling.MetricSample) {
	callSamples.Serve(s.cluster, func(_ context.Context, req samplesRequest) ([]byte, error) {
		return scaling.PackSamples(since(time.Now().Add(-req.Within))), nil
	})
}

// Collect implements [scaling.Collector]. If some nodes fail, it returns the samples of the others, with an error.
func (s *Samples) Collect(ctx context.Context, within time.Duration) (all []scaling.MetricSample, err error) {
	err = callSamples.AskAll(ctx, s.cluster, samplesRequest{Within: within}, func(_ string, response []byte) (err error) {
		all, err = scaling.UnpackSamples(all, response)
		return err
	})
	return all, err
}
