// Package teardown stops all instances of a node at once, without its agent: when the node has left the cluster, when
// `paceline dev` ends, and after that has crashed.
package teardown

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// endTimeout is between TERM and KILL when a node ends its instances.
const endTimeout = 2 * time.Second

// endVolumeTimeout is the most that an instance with volumes gets instead.
const endVolumeTimeout = 15 * time.Second

// reportTimeout bounds the report to the cluster.
const reportTimeout = 5 * time.Second

// Cluster is what a teardown needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Leader() (name, api string, ok bool)
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Teardown stops the instances of one process of a node.
type Teardown struct {
	Node        string
	Incarnation uint64
	Cluster     Cluster
	Drivers     []driver.Driver
	Log         *slog.Logger
}

// Run ends whatever runs on this node. If all of it has ended, the cluster is
// told, if there still is one.
func (td Teardown) Run(ctx context.Context) error {
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		problems []error
	)
	failed := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		problems = append(problems, err)
	}
	for _, d := range td.Drivers {
		if d.Name() == fsm.DriverWebhook { // its list is the whole cluster's
			continue
		}
		list, err := d.List(ctx)
		if err != nil {
			failed(fmt.Errorf("driver %s cannot list its instances, which may still be running: %w", d.Name(), err))
		}
		for _, st := range list {
			if st.Phase == driver.Running {
				wg.Go(func() {
					if _, err := d.Stop(ctx, st.ID, td.endSpec(st)); err != nil {
						failed(fmt.Errorf("instance %s may still be running: %w", st.ID, err))
					}
				})
			}
		}
	}
	wg.Wait()
	if len(problems) == 0 {
		td.reportEnded(ctx)
	}
	return errors.Join(problems...)
}

// endSpec is how an instance is stopped when its node ends all of them. One with volumes gets its template's signal, so that it saves its data.
func (td Teardown) endSpec(st driver.Status) driver.StopSpec {
	spec := driver.StopSpec{Term: st.Term, Signal: "TERM", Timeout: endTimeout}

	s := td.Cluster.State()
	row, err := s.InstanceOrRun(st.ID)
	if err != nil {
		return spec
	}
	t, err := s.TemplateAt(row.Template, row.Version)
	if err != nil || len(t.Volumes) == 0 {
		return spec
	}

	rule := t.StopOrDefault()
	spec.Signal, spec.SignalAll, spec.SignalIsDefault = rule.Signal, rule.SignalAll, t.Stop == nil || t.Stop.Signal == ""
	spec.Timeout = min(rule.Timeout.Std(), endVolumeTimeout)
	return spec
}

// reportEnded says that all instances of this node were told to end and have.
// Without it the next start would find that they ended by themselves.
func (td Teardown) reportEnded(ctx context.Context) {
	const why = "its node was shut down with all its instances"
	var reports []fsm.InstanceReport
	s := td.Cluster.State()
	for id, i := range s.Instances.All() {
		if i.Node == td.Node && !i.State.Terminal() && !s.IsMachine(i) {
			reports = append(reports, fsm.InstanceReport{ID: id, State: fsm.Stopping, Reason: why}, fsm.InstanceReport{ID: id, State: fsm.Stopped, Reason: why})
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == td.Node && r.State.Claimed() { // no exit status: a 0 in answer to the signal would count as success
			reports = append(reports, fsm.InstanceReport{ID: r.Instance, State: fsm.Stopped, Reason: why})
		}
	}
	if _, _, led := td.Cluster.Leader(); len(reports) == 0 || !led {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	cmd := fsm.ReportInstances{Node: td.Node, NodeIncarnation: td.Incarnation, Reports: reports}
	if _, err := td.Cluster.Propose(fsm.WithActor(ctx, "node "+td.Node), cmd); err != nil {
		td.Log.Warn("cannot report the stopped instances to the cluster", "err", err)
	}
}

// StopAdopted stops all instances of a driver at once. If their data is kept, they get the time to save it.
func StopAdopted(ctx context.Context, d driver.Driver, isDiscarded bool) error {
	list, err := d.List(ctx)
	if err != nil {
		return err
	}

	timeout := endVolumeTimeout
	if isDiscarded {
		timeout = endTimeout
	}

	problems := make([]error, len(list))
	var wg sync.WaitGroup
	for k, st := range list {
		wg.Go(func() {
			if st.Phase == driver.Running {
				_, problems[k] = d.Stop(ctx, st.ID, driver.StopSpec{Term: st.Term, Signal: "TERM", SignalIsDefault: true, Timeout: timeout})
			}
			if isDiscarded && problems[k] == nil {
				problems[k] = d.Remove(ctx, st.ID)
			}
		})
	}
	wg.Wait()
	return errors.Join(problems...)
}
