package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The calls between nodes that are not the cluster's own.
const (
	callSamples  = "samples"
	callLogs     = "logs"
	callBeat     = "heartbeat"
	callAsk      = "ask"    // whether an instance can serve
	callSuspects = "doubts" // which unhealthy instances the leader spares; named by the release before
	callPorts    = "ports"  // what keeps a node from opening ports of services
	callTraffic  = "traffic"
	callTallies  = "tallies"
)

// maxPulls bounds the nodes that are asked at the same time.
const maxPulls = 16

type samplesRequest struct {
	Within time.Duration `json:"within"`
	// Packed asks for [scaling.PackSamples] in the place of JSON; from [fsm.LevelAutoscaling] on.
	Packed bool `json:"packed,omitempty"`
}

type logsRequest struct {
	Instance string           `json:"instance"`
	Query    httpapi.LogQuery `json:"query"`
}

type beatRequest struct {
	Instance string           `json:"instance"`
	Beat     client.Heartbeat `json:"beat"`
}

// handlePeers answers the other nodes.
func (n *Node) handlePeers() {
	n.cluster.Handle(callChecks, n.serveChecks)
	n.handleQuestions()
	n.handlePorts()
	n.handleTraffic()
	n.cluster.Handle(callTallies, n.serveTallies)
	if n.trail != nil {
		n.cluster.Handle(callAudit, n.trail.Serve)
	}
	n.cluster.Handle(callRedis, func(context.Context, []byte) ([]byte, error) { return []byte(n.ownRedisAddress()), nil })
	n.cluster.Handle(callSamples, func(_ context.Context, raw []byte) ([]byte, error) {
		var req samplesRequest
		if err := json.Unmarshal(raw, &req); err != nil {
			return nil, err
		}
		list := n.appendDemand(n.samples.Since(time.Now().Add(-req.Within)))
		if req.Packed {
			return scaling.PackSamples(list), nil
		}
		return json.Marshal(list)
	})
	handleJSON(n, callBeat, func(ctx context.Context, req beatRequest) (any, error) {
		return n.localBeat(ctx, req.Instance, req.Beat)
	})
	handleJSON(n, callLogs, func(ctx context.Context, req logsRequest) (any, error) {
		return n.localLogs(ctx, req.Instance, req.Query)
	})
}

// handleJSON serves a call whose request and answer are JSON.
func handleJSON[R any](n *Node, method string, serve func(context.Context, R) (any, error)) {
	n.cluster.Handle(method, func(ctx context.Context, raw []byte) ([]byte, error) {
		var req R
		if err := json.Unmarshal(raw, &req); err != nil {
			return nil, err
		}
		answer, err := serve(ctx, req)
		if err != nil {
			return nil, err
		}
		return json.Marshal(answer)
	})
}

// Collect implements [scaling.Collector].
func (n *Node) Collect(ctx context.Context, within time.Duration) (all []scaling.MetricSample, err error) {
	req := samplesRequest{Within: within, Packed: n.cluster.State().Level() >= fsm.LevelAutoscaling}
	raw, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	err = n.askAll(ctx, callSamples, raw, func(_ string, answer []byte) (err error) {
		if req.Packed {
			all, err = scaling.UnpackSamples(all, answer)
			return err
		}
		var list []scaling.MetricSample
		err = json.Unmarshal(answer, &list)
		all = append(all, list...)
		return err
	})
	return all, err
}

// askAll asks every node that is not down, this one included, all at once, so
// that a slow one delays nobody. take gets one answer at a time.
func (n *Node) askAll(ctx context.Context, method string, raw []byte, take func(node string, answer []byte) error) error {
	var (
		mu       sync.Mutex
		problems []error
		wg       sync.WaitGroup
		slots    = make(chan struct{}, maxPulls)
	)
	for name, row := range n.cluster.State().Nodes.All() {
		if row.State == fsm.NodeStateDown {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			answer, err := n.cluster.Call(ctx, name, method, raw)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				err = take(name, answer)
			}
			problems = append(problems, err)
		})
	}
	wg.Wait()
	return errors.Join(problems...)
}

// gather is askAll for answers in JSON. A node that fails is left out.
func gather[A any](ctx context.Context, n *Node, method string, raw []byte) map[string]A {
	answers := map[string]A{}
	_ = n.askAll(ctx, method, raw, func(node string, answer []byte) error {
		var a A
		err := json.Unmarshal(answer, &a)
		if err == nil {
			answers[node] = a
		}
		return err
	})
	return answers
}

// appendMissing appends the nodes that have no answer.
func appendMissing[A any](missing []string, s *fsm.State, answers map[string]A) []string {
	for name := range s.Nodes.All() {
		if _, has := answers[name]; !has {
			missing = append(missing, name)
		}
	}
	return missing
}

// PushMetrics implements [httpapi.MetricsSink].
func (n *Node) PushMetrics(_ context.Context, group string, samples []client.MetricSample) error {
	for _, s := range samples {
		at := s.At
		if at.IsZero() {
			at = time.Now()
		}
		if err := n.samples.Push(group, s.Metric, s.Instance, s.Value, at); err != nil {
			return err
		}
	}
	return nil
}

// Logs implements [httpapi.LogSource]: it reads them here or asks the node
// that runs the instance.
func (n *Node) Logs(ctx context.Context, instance string, q httpapi.LogQuery) (chunk httpapi.LogChunk, err error) {
	i, err := n.cluster.State().InstanceOrRun(instance)
	if err != nil {
		return chunk, err
	}
	if i.Node == n.cfg.Name {
		return n.localLogs(ctx, instance, q)
	}
	q.Wait = min(q.Wait, remoteLogWait)
	raw, err := json.Marshal(logsRequest{Instance: instance, Query: q})
	if err != nil {
		return chunk, err
	}
	answer, err := n.cluster.Call(ctx, i.Node, callLogs, raw)
	if fsm.KindOf(err) == fsm.NotFound { // it never started, or its log is gone
		return chunk, err
	}
	if err != nil {
		return chunk, fsm.Errorf(fsm.Unavailable, "instance", instance, "has its log on node %s, which does not answer: %v", i.Node, err)
	}
	err = json.Unmarshal(answer, &chunk)
	return chunk, err
}

// Heartbeat implements [httpapi.Heartbeats]: the node that runs the instance
// takes it. What has ended is told here: its node may be gone.
func (n *Node) Heartbeat(ctx context.Context, instance string, beat client.Heartbeat) (taken client.HeartbeatTaken, err error) {
	i, err := n.cluster.State().Instances.Lookup(instance)
	if err != nil {
		return taken, err
	}
	if i.Node == n.cfg.Name || i.State.Terminal() {
		return n.localBeat(ctx, instance, beat)
	}
	raw, err := json.Marshal(beatRequest{Instance: instance, Beat: beat})
	if err != nil {
		return taken, err
	}
	answer, err := n.cluster.Call(ctx, i.Node, callBeat, raw)
	if err != nil {
		return taken, err
	}
	err = json.Unmarshal(answer, &taken)
	return taken, err
}

func (n *Node) localBeat(ctx context.Context, instance string, beat client.Heartbeat) (client.HeartbeatTaken, error) {
	var failure error
	if beat.Status != client.HeartbeatPass {
		failure = errors.New(cmp.Or(beat.Output, "the instance says so"))
	}
	ttl, err := n.agent.Heartbeat(ctx, instance, failure)
	return client.HeartbeatTaken{TTL: fsm.Duration(ttl)}, err
}

const (
	logPoll = 100 * time.Millisecond
	// remoteLogWait is how long another node waits for output. A call that takes longer counts as failed.
	remoteLogWait = 500 * time.Millisecond
)

// localLogs reads the log of an instance of this node, waiting for output as
// long as the query says.
func (n *Node) localLogs(ctx context.Context, instance string, q httpapi.LogQuery) (httpapi.LogChunk, error) {
	deadline := time.Now().Add(q.Wait)
	for {
		// The end is looked up first: what is written before it is then read.
		i, _ := n.cluster.State().InstanceOrRun(instance)
		c, err := n.agent.Logs(ctx, instance, driver.LogQuery{Offset: q.Offset, TailLines: q.Tail})
		if err != nil {
			return httpapi.LogChunk{}, err
		}
		chunk := httpapi.LogChunk{Data: c.Data, Next: c.Next}
		chunk.Ended = len(c.Data) == 0 && (i == nil || i.State.Terminal())
		if len(chunk.Data) > 0 || chunk.Ended || ctx.Err() != nil || !time.Now().Before(deadline) {
			return chunk, nil
		}
		async.Sleep(ctx, logPoll)
	}
}
