package remote

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
)

// The names of the calls. Nodes of different releases call each other, so a name, and
// the format of its request and response, never changes.
const (
	callAccessLog      = "access-log"
	callActivity       = "activity"
	callAsk            = "ask"
	callAudit          = "audit"
	callBeat           = "heartbeat"
	callBridgePorts    = "bridge-ports"
	callCertificates   = "certificates"
	callChecks         = "checks"
	callConditions     = "conditions"
	callConnect        = "connect"
	callDemand         = "demand"
	callHistory        = "group-history"
	callImage          = "image"
	callInFlight       = "in-flight"
	callImageKeep      = "image-keep"
	callImageLogin     = "image-login"
	callImageLookup    = "image-lookup"
	callImageVolumes   = "image-volumes"
	callImageCheck     = "image-check"
	callLogs           = "logs"
	callMetrics        = "metrics"
	callOutput         = "output"
	callOwnPort        = "own-port"
	callPorts          = "ports"
	callReadings       = "readings"
	callRedis          = "redis-address"
	callReport         = "diagnosis-report"
	callSamples        = "samples"
	callSuspects       = "doubts"
	callSyncVolumes    = "sync-volumes"
	callTallies        = "tallies"
	callTraffic        = "traffic"
	callTrafficDetails = "traffic-details"
	callUsage          = "instance-usage"
	callVolumes        = "volumes"
)

// Handler serves one call.
type Handler = func(ctx context.Context, request []byte) ([]byte, error)

// Cluster is what every call needs of the cluster.
type Cluster interface {
	// State returns this node's state, which may be stale.
	State() *fsm.State
	// Call sends a request to a node, which may be this one.
	Call(ctx context.Context, node, method string, request []byte) ([]byte, error)
	// Handle registers the handler of a method.
	Handle(method string, h Handler)
}

// maxPulls bounds the nodes that are asked at the same time.
const maxPulls = 16

// handleJSON serves a call whose request and answer are JSON.
func handleJSON[R any](c Cluster, method string, serve func(context.Context, R) (any, error)) {
	c.Handle(method, func(ctx context.Context, raw []byte) ([]byte, error) {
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

// isUnknownCall reports whether a node has refused a call that it does not serve. The wording differs between releases.
func isUnknownCall(err error) bool {
	refusal, ok := errors.AsType[*fsm.Error](err)
	return ok && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable
}

// askAll asks every node that is not down, this one included, all at once, so
// that a slow one delays nobody. take gets one answer at a time.
func askAll(ctx context.Context, c Cluster, method string, raw []byte, take func(node string, answer []byte) error) error {
	var (
		mu       sync.Mutex
		problems []error
		wg       sync.WaitGroup
		slots    = make(chan struct{}, maxPulls)
	)
	for name, row := range c.State().Nodes.All() {
		if row.State == fsm.NodeStateDown {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			answer, err := c.Call(ctx, name, method, raw)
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
func gather[A any](ctx context.Context, c Cluster, method string, raw []byte) map[string]A {
	answers := map[string]A{}
	_ = askAll(ctx, c, method, raw, func(node string, answer []byte) error {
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
