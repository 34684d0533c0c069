package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

// orchestrator is Paceline or Swarm on three hosts, with one service. Each request goes to the host via.
type orchestrator interface {
	// form starts the cluster, and the service with three containers of an image.
	form(ctx context.Context, imageID string) error
	// trafficPort returns the port on which each host serves the service, or why there is none.
	trafficPort() (int, error)
	resize(ctx context.Context, via *nshost.Host, size int) error
	// update changes a variable of the service.
	update(ctx context.Context, via *nshost.Host) error
	status(ctx context.Context, via *nshost.Host) (serviceStatus, error)
	// leader returns the leader's name, or an error unless all three nodes are up.
	leader(ctx context.Context, via *nshost.Host) (string, error)
	// write stores a small new object.
	write(ctx context.Context, via *nshost.Host, name string) error
	// coordinator returns a host's file with the PID of the process that is a member of the cluster, and the script that starts it.
	coordinator() (pidFile, start string)
}

// serviceStatus is what an orchestrator says of the service.
type serviceStatus struct {
	healthy []replica
	// isRolledOut says that it reports its newest version as complete.
	isRolledOut bool
}

type replica struct {
	id, host   string
	isOutdated bool
}

func (s serviceStatus) count(is func(replica) bool) (n int) {
	for _, r := range s.healthy {
		if is(r) {
			n++
		}
	}
	return n
}

func (s serviceStatus) on(m *nshost.Host) int {
	return s.count(func(r replica) bool { return r.host == m.Name })
}

// swarmTrial is one system's turn.
type swarmTrial struct {
	name    string
	options *swarmOptions
	report  *report
	hosts   *nshost.Hosts
	system  orchestrator

	row string
	// The roles of the hosts when the row began. No fault hits the observer, which gets all requests.
	leader, follower, observer *nshost.Host
}

func (t *swarmTrial) run(ctx context.Context) error {
	t.log("forming the cluster")
	image, err := importApp(ctx, t.hosts, t.options.app)
	if err != nil {
		return err
	}
	if err := t.system.form(ctx, image); err != nil {
		return err
	}
	if _, err := t.system.trafficPort(); err != nil {
		t.note(err.Error())
	}

	t.observer = t.hosts.All[0]
	err = t.await(ctx, func(s serviceStatus) error { return unless(s.isRolledOut, "the first version is not rolled out") })
	if err != nil {
		return err
	}

	for _, row := range swarmRows() {
		if !slices.Contains(t.options.rows, row.name) {
			continue
		}

		t.row = row.name
		if err := t.settle(ctx, row.size); err != nil {
			return fmt.Errorf("before %s: %w", row.name, err)
		}
		if err := row.measure(t, ctx); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
	}
	return nil
}

// settle waits for a whole cluster, and gives the service a size, with as many containers on each host.
func (t *swarmTrial) settle(ctx context.Context, size int) error {
	if err := t.assignRoles(ctx); err != nil {
		return err
	}

	fewest, err := t.resize(ctx, size)
	if err == nil && fewest < size/nodes { // neither system soon moves containers to a host that has come back
		if _, err = t.resize(ctx, 0); err == nil {
			fewest, err = t.resize(ctx, size)
		}
	}
	switch {
	case err != nil:
		return err
	case fewest == 0:
		return errors.New("a host gets no container")
	case fewest < size/nodes:
		t.note(fmt.Sprintf("%s began the row %s with only %d of %d containers on one host", t.name, t.row, fewest, size))
	}
	return t.assignRoles(ctx)
}

// resize waits until the service has a size, and returns the fewest containers that a host has.
func (t *swarmTrial) resize(ctx context.Context, size int) (fewest int, _ error) {
	if err := t.system.resize(ctx, t.observer, size); err != nil {
		return 0, err
	}

	err := t.await(ctx, func(s serviceStatus) error {
		fewest = size
		for _, m := range t.hosts.All {
			fewest = min(fewest, s.on(m))
		}
		return t.runsExactly(ctx, s, size)
	})
	return fewest, err
}

func (t *swarmTrial) assignRoles(ctx context.Context) error {
	return harness.Poll(ctx, swarmDeadline, swarmPoll, func() error {
		name, err := t.system.leader(ctx, t.observer)
		k := slices.IndexFunc(t.hosts.All, func(m *nshost.Host) bool { return m.Name == name })
		if err != nil || k < 0 {
			return errors.Join(errors.New("the cluster is not whole"), err)
		}

		all := t.hosts.All
		t.leader, t.follower, t.observer = all[k], all[(k+1)%len(all)], all[(k+2)%len(all)]
		return nil
	})
}

// await polls the observer until a status passes a check.
func (t *swarmTrial) await(ctx context.Context, check func(serviceStatus) error) error {
	return harness.Poll(ctx, swarmDeadline, swarmPoll, func() error {
		s, err := t.system.status(ctx, t.observer)
		if err != nil {
			return err
		}
		return check(s)
	})
}

// runsExactly succeeds if a number of containers are healthy, and each engine runs those and no others.
func (t *swarmTrial) runsExactly(ctx context.Context, s serviceStatus, size int) error {
	if err := s.hasHealthy(size); err != nil {
		return err
	}

	for _, m := range t.hosts.All {
		ids, err := containersOn(ctx, m)
		if err != nil {
			return err
		}
		if len(ids) != s.on(m) {
			return fmt.Errorf("%s runs %d containers, and has %d healthy ones", m.Name, len(ids), s.on(m))
		}
	}
	return nil
}

func (s serviceStatus) hasHealthy(size int) error {
	return unless(len(s.healthy) == size, "%d containers are healthy, want %d", len(s.healthy), size)
}

func unless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func (t *swarmTrial) record(what, unit string, how aggregate, value float64) {
	t.report.add(t.name, key{section: t.row, name: what, unit: unit, how: how}, value)
	t.log("%s: %s: %.2f %s", t.row, what, value, unit)
}

func (t *swarmTrial) recordTime(what string, since time.Time) {
	t.record(what, "s", median, time.Since(since).Seconds())
}

func (t *swarmTrial) note(text string) {
	if !slices.Contains(t.report.notes, text) {
		t.report.notes = append(t.report.notes, text)
	}
}

func (t *swarmTrial) log(format string, args ...any) {
	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), t.name, fmt.Sprintf(format, args...))
}
