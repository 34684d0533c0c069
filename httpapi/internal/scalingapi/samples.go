package scalingapi

import (
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// MetricsSink accepts the samples that users push.
type MetricsSink interface {
	PushMetrics(ctx context.Context, group string, samples []client.MetricSample) error
}

// SampleRoutes are how samples come in.
func (h *Handlers) SampleRoutes() []*api.Route {
	return []*api.Route{{
		ID: "push-metrics", Method: http.MethodPost, Path: "/v1/groups/{group}/metrics", Tag: "metrics",
		Summary: "Push samples for the group's policies", Access: api.Operator, Own: "group", Body: client.MetricsRequest{},
		Answer: client.Accepted{}, Status: http.StatusAccepted, Headers: []string{client.HeaderWarning}, Handle: h.pushMetrics,
	}}
}

func (h *Handlers) pushMetrics(c *api.Call) error {
	var req client.MetricsRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	group, now := c.Param("group"), time.Now()
	err := c.ConfirmRefusal(func(s *fsm.State) error { return checkSamples(s, group, req.Samples, now) })
	if err != nil {
		return err
	}
	for i := range req.Samples {
		if req.Samples[i].At.IsZero() {
			req.Samples[i].At = now
		}
	}
	if err := h.deps.Metrics.PushMetrics(c.Ctx, group, req.Samples); err != nil {
		return err
	}
	c.Warn(misspeltMetrics(c.Cluster().State(), group, req.Samples))
	return c.JSON(http.StatusAccepted, client.Accepted{Accepted: len(req.Samples)})
}

// misspeltMetrics warns of the first pushed metric that no policy uses, if a policy lacks one with a similar name.
func misspeltMetrics(s *fsm.State, group string, samples []client.MetricSample) []string {
	m, isEvaluated := s.Memories.Get(group)
	if !isEvaluated {
		return nil
	}

	var used, lacking []string
	for _, p := range s.Policies.Prefix(group + "/") {
		used = append(used, p.Metric)
		isPushed := slices.ContainsFunc(samples, func(x client.MetricSample) bool { return x.Metric == p.Metric })
		if m.Last.Finding(p.Name).Verdict == fsm.VerdictNoData && !isPushed && !p.DefinesMetric() && !fsm.IsBuiltin(p.Metric) {
			lacking = append(lacking, p.Metric)
		}
	}

	for _, x := range samples {
		if similar := spell.Nearest(x.Metric, lacking); similar != "" && !slices.Contains(used, x.Metric) {
			return []string{"no policy of group " + group + " uses " + x.Metric + spell.DidYouMean(similar)}
		}
	}
	return nil
}

// checkSamples refuses what must never reach a policy.
func checkSamples(s *fsm.State, group string, samples []client.MetricSample, now time.Time) error {
	if _, err := s.Groups.Lookup(group); err != nil {
		return err
	}
	f := &jsonbody.Faults{}
	if len(samples) == 0 || len(samples) > limits.MaxSamples {
		f.Add("samples", "has %d entries; 1 to %d are allowed", len(samples), limits.MaxSamples)
	}
	for n, x := range samples {
		at := "samples[" + strconv.Itoa(n) + "]"
		if !fsm.ValidMetric(x.Metric) {
			f.Add(at+".metric", "must be a name such as cpu or queue_depth")
		}
		if math.IsNaN(x.Value) || math.IsInf(x.Value, 0) {
			f.Add(at+".value", "must be a finite number")
		}
		if i, ok := s.Instances.Get(x.Instance); x.Instance != "" && (!ok || i.Group != group) {
			f.Add(at+".instance", "is %q, which is not an instance of group %q", x.Instance, group)
		}
		if !x.At.IsZero() && now.Sub(x.At).Abs() > limits.MaxSampleSkew {
			f.Add(at+".at", "is %s, more than %s from the current time", x.At.Format(time.RFC3339), limits.MaxSampleSkew)
		}
		if len(f.List) >= limits.MaxFieldErrors {
			break
		}
	}
	if len(f.List) == 0 {
		return nil
	}
	return &fsm.Error{Kind: fsm.Invalid, Noun: "metrics", Key: group, Message: "is not valid", Fields: f.List}
}
