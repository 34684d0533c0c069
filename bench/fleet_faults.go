package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
)

// measureLeaderLoss kills the leader several times, and restarts it each time.
func (f *fleetRun) measureLeaderLoss(ctx context.Context) error {
	var first, atLastNode []float64
	var errs []error
	for trial := range f.trials {
		took, err := f.killLeader(ctx, trial)
		if len(took) > 0 {
			first = append(first, slices.Min(took))
			atLastNode = append(atLastNode, took[len(took)-1])
		}
		if err != nil {
			errs = append(errs, err)
			break
		}
	}

	if len(first) > 0 {
		f.record(rowFailover, "ms", median.of(first))
		f.record(rowFailoverMax, "ms", worst.of(first))
	}
	if len(first) > 0 && !f.agents.follower().voter {
		f.record("SIGKILL to a non-voter's write, worst", "ms", worst.of(atLastNode))
	}
	return errors.Join(errs...)
}

// killLeader returns the milliseconds from SIGKILL until a write is acknowledged at a voter, and at the last follower.
func (f *fleetRun) killLeader(ctx context.Context, trial int) ([]float64, error) {
	a := f.agents
	if err := f.await(ctx, "healthy voters", slowPoll, f.votersHealthy); err != nil {
		return nil, err
	}
	victim := a.leader
	writers := []*agent{a.observer(), a.follower()}

	// Any voter may be elected.
	targets := profileTargets{"follower": a.follower()}
	for i, n := range a.nodes[:a.voters] {
		if n != victim && n != a.follower() {
			targets["voter"+strconv.Itoa(i+1)] = n
		}
	}
	defer f.startProfiles(ctx, "leader-"+strconv.Itoa(trial+1), targets)()

	// The first writes open the connections.
	if _, err := f.writeAt(ctx, writers, time.Now()); err != nil {
		return nil, err
	}
	if err := pause(ctx, time.Second); err != nil {
		return nil, err
	}
	if _, err := f.view(ctx); err != nil {
		return nil, err
	}
	if a.leader != victim {
		f.report.note("%s: trial %d is left out: the leader changed just before it", f.section, trial+1)
		return nil, nil
	}

	begin := time.Now()
	victim.crash()
	f.plannedTerms++
	took, writeErr := f.writeAt(ctx, writers, begin)
	if writeErr == nil {
		f.log("%s: %s killed; writes at %s and %s took %.0f ms", f.section, victim.name, writers[0].name, writers[1].name, took)
	}

	<-victim.Exited()
	if err := errors.Join(ctx.Err(), victim.launch()); err != nil {
		return took, err
	}
	healErr := f.await(ctx, "the killed node is ready", slowPoll, func(ctx context.Context) error { return a.ready(ctx, victim) })
	return took, errors.Join(writeErr, healErr, pause(ctx, healPause))
}

// writeAt writes through Raft at several nodes at once, and returns the milliseconds from begin until each has succeeded.
func (f *fleetRun) writeAt(ctx context.Context, writers []*agent, begin time.Time) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, f.deadline)
	defer cancel()

	took := make([]float64, len(writers))
	errs := make([]error, len(writers))
	var wg sync.WaitGroup
	for i, n := range writers {
		path := "/v1/templates/failover-" + strconv.Itoa(i)
		template := map[string]any{"driver": "process", "command": f.program, "args": []string{strconv.FormatInt(begin.UnixNano(), 10)}}
		wg.Go(func() {
			var last error
			err := poll(ctx, retryPause, func() bool {
				last = callAPI(ctx, f.agents.http, n.api, http.MethodPut, path, template, nil)
				return last == nil
			})
			took[i] = ms(time.Since(begin))
			if err != nil {
				errs[i] = fmt.Errorf("%s acknowledged no write in %s: %w", n.name, f.deadline, last)
			}
		})
	}
	wg.Wait()

	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return took, nil
}

// measureZoneLoss kills the agents and instances of a zone without the leader.
func (f *fleetRun) measureZoneLoss(ctx context.Context) error {
	errs := []error{f.prepareZoneLoss(ctx)}
	if _, err := f.view(ctx); err != nil {
		return errors.Join(append(errs, err)...)
	}

	zone := f.agents.zoneToLose()
	lost := slices.DeleteFunc(slices.Clone(f.agents.nodes), func(n *agent) bool { return n.zone != zone })

	begin := time.Now()
	crashAll(lost)
	killed, err := killInstancesOf(zone)
	errs = append(errs, err)
	f.record("nodes killed", "", float64(len(lost)))
	f.record("instances killed", "", float64(killed))

	milestones := []milestone{{"its instances run elsewhere", f.instancesLeft(zone)}}
	if left := len(f.agents.nodes) - len(lost); left >= fleetReplicas {
		milestones = append(milestones, milestone{"all shards have their replicas", f.shardsSettled(lost)})
	} else {
		f.report.note("%s: the repair of shards is not measured: %d nodes cannot hold %d replicas", f.section, left, fleetReplicas)
	}
	errs = append(errs, f.timedEach(ctx, begin, milestones))

	return errors.Join(append(errs, f.verifyKeys(ctx))...)
}

// prepareZoneLoss waits until the fleet is whole. It starts the rollout's group if that phase has not.
func (f *fleetRun) prepareZoneLoss(ctx context.Context) error {
	if !slices.Contains(f.phases, "rollout") {
		if _, err := f.deployRollout(ctx, 0); err != nil {
			return err
		}
	}

	return f.await(ctx, "a whole fleet before the loss", slowPoll, func(ctx context.Context) error {
		return errors.Join(f.votersHealthy(ctx), f.instancesHealthy(ctx), f.shardsSettled(nil)(ctx))
	})
}

func (f *fleetRun) instancesHealthy(ctx context.Context) error {
	var st groupStatus
	if err := f.agents.call(ctx, http.MethodGet, "/v1/groups/"+rolloutGroup+"/status", nil, &st); err != nil {
		return err
	}
	if st.Healthy < f.instances {
		return errors.New(st.Explanation)
	}
	return nil
}

// instancesLeft returns a check that the rollout's group is healthy without a zone. Until the loss is noticed, the
// instances there still count as healthy.
func (f *fleetRun) instancesLeft(zone string) func(context.Context) error {
	return func(ctx context.Context) error {
		var list struct{ Items []instance }
		path := "/v1/instances?state=running&limit=1&group=" + rolloutGroup + "&zone=" + zone
		if err := f.agents.call(ctx, http.MethodGet, path, nil, &list); err != nil {
			return err
		}
		if len(list.Items) > 0 {
			return fmt.Errorf("instances in zone %s still count as running", zone)
		}
		return f.instancesHealthy(ctx)
	}
}

// milestone is a row, and the check that ends its time.
type milestone struct {
	row   string
	check func(context.Context) error
}

// timedEach is timed for several milestones, which may be reached in any order.
func (f *fleetRun) timedEach(ctx context.Context, begin time.Time, waiting []milestone) error {
	err := f.await(ctx, "recovery", slowPoll, func(ctx context.Context) error {
		var errs []error
		waiting = slices.DeleteFunc(waiting, func(m milestone) bool {
			err := m.check(ctx)
			if err == nil {
				f.record(m.row, "s", time.Since(begin).Seconds())
			}
			errs = append(errs, err)
			return err == nil
		})
		return errors.Join(errs...)
	})

	if ctx.Err() == nil {
		for _, m := range waiting {
			f.recordTimeout(m.row)
		}
	}
	return err
}

// verifyKeys reads every key.
func (f *fleetRun) verifyKeys(ctx context.Context) error {
	if f.keyset == nil {
		return errors.New("the keys cannot be verified: they were never all written")
	}

	return f.await(ctx, "every key is read", slowPoll, func(ctx context.Context) error {
		c := f.agents.observer().plain(writeDeadline)
		defer func() { _ = c.Close() }()

		lost, err := f.keyset.lost(ctx, c)
		if err == nil {
			f.record(rowKeysLost, "", float64(lost))
		}
		return err
	})
}
