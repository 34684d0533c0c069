package remote

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	logPoll = 100 * time.Millisecond
	// maxLogCalls bounds the calls for logs to one node. A node serves 256 calls of another at a time, and requests for
	// keys and the reports of a status must not queue behind a client's followers.
	maxLogCalls = 64
)

type logsRequest struct {
	Instance string           `json:"instance"`
	Query    httpapi.LogQuery `json:"query"`
	// Masked is the opposite of Query.Unmasked, which is not encoded.
	Masked bool `json:"masked,omitempty"`
}

// LogReader reads the logs of this node's instances.
type LogReader interface {
	Logs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error)
	UnmaskedLogs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error)
}

// Logs reads the log of an instance on the node that runs it.
type Logs struct {
	node    string
	cluster Cluster
	agent   LogReader

	mu sync.Mutex
	// running has one element for each call under way, by node.
	running map[string]chan struct{}
}

// NewLogs returns the client of a node.
func NewLogs(node string, c Cluster, agent LogReader) *Logs {
	return &Logs{node: node, cluster: c, agent: agent, running: map[string]chan struct{}{}}
}

// Serve responds with the logs of this node's instances.
func (l *Logs) Serve() {
	callLogs.Serve(l.cluster, func(ctx context.Context, req logsRequest) (httpapi.LogChunk, error) {
		req.Query.Unmasked = !req.Masked
		return l.localLogs(ctx, req.Instance, req.Query)
	})
}

// Logs implements [httpapi.LogSource]: it reads them here or asks the node
// that runs the instance.
func (l *Logs) Logs(ctx context.Context, instance string, q httpapi.LogQuery) (chunk httpapi.LogChunk, err error) {
	i, err := l.cluster.State().InstanceOrRun(instance)
	if err != nil {
		return chunk, err
	}
	if i.Node == l.node {
		return l.localLogs(ctx, instance, q)
	}

	q.Wait = 0 // a call that waited would keep its place; followers ask again
	chunk, err = l.ask(ctx, i.Node, logsRequest{Instance: instance, Query: q, Masked: !q.Unmasked})
	if fsm.KindOf(err) == fsm.NotFound { // it never started, or its log is gone
		return chunk, err
	}
	if err != nil {
		return chunk, fsm.Errorf(fsm.Unavailable, "instance", instance, "cannot fetch logs from node %s: %v", i.Node, err)
	}
	return chunk, nil
}

// ask calls a node as soon as fewer than maxLogCalls to it are under way.
func (l *Logs) ask(ctx context.Context, node string, req logsRequest) (httpapi.LogChunk, error) {
	running := l.runningAt(node)
	select {
	case running <- struct{}{}:
	case <-ctx.Done():
		return httpapi.LogChunk{}, ctx.Err()
	}
	defer func() { <-running }()

	return callLogs.Ask(ctx, l.cluster.Call, node, req)
}

func (l *Logs) runningAt(node string) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.running[node] == nil {
		l.running[node] = make(chan struct{}, maxLogCalls)
	}
	return l.running[node]
}

// localLogs reads the log of an instance of this node, and waits up to q.Wait for output.
func (l *Logs) localLogs(ctx context.Context, instance string, q httpapi.LogQuery) (httpapi.LogChunk, error) {
	read := l.agent.Logs
	if q.Unmasked {
		read = l.agent.UnmaskedLogs
	}

	deadline := time.Now().Add(q.Wait)
	for {
		// The instance's state is read before its log, so that Ended is never set while output remains.
		i, _ := l.cluster.State().InstanceOrRun(instance)
		c, err := read(ctx, instance, driver.LogQuery{Offset: q.Offset, TailLines: q.Tail, Since: q.Since, Timestamps: q.Timestamps})
		if err != nil {
			return httpapi.LogChunk{}, err
		}
		chunk := httpapi.LogChunk{Data: c.Data, Next: c.Next, Truncated: c.Truncated}
		for _, t := range c.Times {
			chunk.Times = append(chunk.Times, httpapi.LogTime(t))
		}
		chunk.Ended = len(c.Data) == 0 && (i == nil || i.State.Terminal())
		if len(chunk.Data) > 0 || chunk.Ended || ctx.Err() != nil || !time.Now().Before(deadline) {
			return chunk, nil
		}
		async.Sleep(ctx, logPoll)
	}
}
