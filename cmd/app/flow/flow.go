package flow

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// maxJobs is how many deliveries one step may cause. It ends a loop of messages.
const maxJobs = 10_000

// flow has the keys of one test.
type flow struct {
	// ctx is that of [Serve].
	ctx     context.Context
	groups  []string
	cluster *cluster
	store   *store
	runner  *turns.Runner
	client  *turns.Client
	kinds   []scheduler.Kind

	// responded has the IDs of the requests that have got a late response.
	responded sync.Map

	// mu guards the fields below, and lets the test get one turn at a time.
	mu  sync.Mutex
	in  *bufio.Reader
	out io.Writer
	// failure is the first error of the running step.
	failure error
}

// Serve runs the steps of a test until its input ends. The services must have turns.
func Serve(ctx context.Context, services []Service, in io.Reader, out io.Writer) error {
	c, err := newCluster(services)
	if err != nil {
		return err
	}

	f := &flow{ctx: ctx, cluster: c, store: &store{cluster: c, shards: map[string]*shard{}}, in: bufio.NewReader(in), out: out}
	for _, s := range services {
		f.groups = append(f.groups, s.Group.Name)
		f.store.shards[s.Group.Name] = newShard()
	}

	queue := scheduler.NewQueue(c, "flow")
	f.runner = turns.NewRunner(turns.Config{Cluster: c, Queue: queue, Store: f.store, Alarms: f.store, Caller: f, Nodes: f, Sender: f, Observe: f.observe})
	f.client, f.kinds = turns.NewClient(c, f), f.runner.Kinds()
	return f.serveSteps()
}

// CallLeader implements [turns.Caller].
func (f *flow) CallLeader(ctx context.Context, _, _ string, call []byte) ([]byte, error) {
	return f.runner.Serve(ctx, call)
}

// CallNode implements [turns.NodeCaller].
func (f *flow) CallNode(ctx context.Context, _ string, call []byte) ([]byte, error) {
	return f.runner.Serve(ctx, call)
}

// SendTurn implements [durablekeys.TurnSender]. A reply that is not valid fails the step, whatever the turn's kind.
func (f *flow) SendTurn(_ context.Context, run *durablekeys.Run) error {
	reply, err := f.askTest(run)
	if err == nil {
		run.Handles = f.handlesOf(run.Group)
		_, err = run.Accept(reply)
	}
	if err != nil {
		_ = f.fail(fmt.Errorf("at key %q of group %s, %s", run.Key, run.Group, durablekeys.MessageOf(err)))
	}
	return err
}

func (f *flow) handlesOf(group string) []string {
	template, _ := f.cluster.state.Templates.Get(group)
	return template.Handles
}

// fail notes an error for the running step, unless that has one already. err may be nil. It returns the step's error.
func (f *flow) fail(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.failure = cmp.Or(f.failure, err)
	return f.failure
}

// observe notes late responses. For a request that is deferred, it runs the flow until the response or the client's timeout.
// The request has left its key by then, and reads its response afterwards.
func (f *flow) observe(o *turns.Outcome) {
	for _, late := range o.Effects.Respond {
		f.responded.Store(late.To, true)
	}
	if !entries.IsDeferral(string(o.Response)) {
		return
	}

	hasResponse := func() bool {
		_, has := f.responded.LoadAndDelete(o.ID)
		return has
	}
	group, _ := f.cluster.state.Groups.Get(o.Group)
	f.runUntil(f.cluster.Now().Add(group.Service.Timeouts.WithDefaults().Request.Std()), hasResponse)
}

// runUntil delivers the work that is due by a time, in order, and moves the clock there. It stops early once isDone returns
// true; isDone may be nil. After a failure, it only moves the clock.
func (f *flow) runUntil(end time.Time, isDone func() bool) {
	for jobs := 0; f.fail(nil) == nil; jobs++ {
		if isDone != nil && isDone() {
			return
		}
		job, exists := f.firstDue(end)
		if !exists {
			break
		}

		if jobs == maxJobs {
			_ = f.fail(fmt.Errorf("one step has caused over %d deliveries; look for a loop at key %q of group %s, or wait in shorter steps", maxJobs, job.Key, job.Group))
			break
		}
		f.cluster.moveTo(job.Position.Time())
		_ = f.fail(f.deliver(job))
	}
	f.cluster.moveTo(end)
}

// firstDue returns the earliest work of all groups that is due by a time.
func (f *flow) firstDue(by time.Time) (first scheduler.Job, exists bool) {
	for _, group := range f.groups {
		for n := range f.kinds {
			job, isDue := f.store.firstDue(group, &f.kinds[n], by)
			if isDue && (!exists || job.Position.IsBefore(first.Position)) {
				first, exists = job, true
			}
		}
	}
	return first, exists
}

// deliver runs a job. It returns an error for work that a cluster would try again, except for a task, which may ask for that.
func (f *flow) deliver(job scheduler.Job) error {
	result := job.Kind.Deliver(f.ctx, job)
	if result.Failure == nil || job.Kind.IsTask {
		return result.Err
	}

	reason := cmp.Or(result.Failure.Error, durablekeys.DescribeFailure(result.Failure.Status))
	return fmt.Errorf("the %s for key %q of group %s has failed: %s", job.Kind.Name, job.To, cmp.Or(job.ToGroup, job.Group), reason)
}

// request takes a request through its turn, and then delivers the work that is due.
func (f *flow) request(s *step) (*response, error) {
	group := cmp.Or(s.Group, f.groups[0])
	if !slices.Contains(f.groups, group) {
		return nil, fmt.Errorf("the flow has no group %q, but only %s; give it that group's folder", group, strings.Join(f.groups, ", "))
	}
	head, body, err := s.encode()
	if err != nil {
		return nil, err
	}

	f.cluster.moveTo(f.cluster.Now().Add(time.Millisecond)) // so the times of requests have their order
	text, err := f.client.TakeTurn(f.ctx, group, s.Key, head, body, nil)
	if err != nil {
		return nil, errors.New(durablekeys.MessageOf(err))
	}

	f.runUntil(f.cluster.Now(), nil)
	return parseResponse(text, s.Method)
}
