package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

// swarmRow is one trial, which begins with a number of healthy containers.
type swarmRow struct {
	name    string
	size    int
	measure func(*swarmTrial, context.Context) error
}

// swarmRows have the faults last, because a fault affects later placements.
func swarmRows() []swarmRow {
	return []swarmRow{
		{"scale", smallService, (*swarmTrial).scale},
		{"idle", largeService, (*swarmTrial).idle},
		{"update", usualService, underTraffic((*swarmTrial).update)},
		{"kill", usualService, underTraffic((*swarmTrial).killContainer)},
		{"restart", usualService, underTraffic((*swarmTrial).restart)},
		{"leader", usualService, underTraffic((*swarmTrial).killLeader)},
		{"cut", usualService, underTraffic((*swarmTrial).cutLink)},
	}
}

func (t *swarmTrial) scale(ctx context.Context) error {
	begin := time.Now()
	if err := t.system.resize(ctx, t.observer, largeService); err != nil {
		return err
	}
	if err := t.await(ctx, func(s serviceStatus) error { return s.hasHealthy(largeService) }); err != nil {
		return err
	}
	t.recordTime(fmt.Sprintf("%d to %d healthy", smallService, largeService), begin)
	return nil
}

// idle measures the hosts at rest. For Paceline it then measures what Docker costs without the agents.
func (t *swarmTrial) idle(ctx context.Context) error {
	use, err := idleUse(ctx, t.hosts, t.options.idle)
	if err != nil {
		return err
	}
	t.record("CPU per host", "% of a core", median, use.agentCPU+use.dockerCPU)
	t.record("of that, Docker's", "% of a core", median, use.dockerCPU)
	t.record("RSS per host", "MiB", median, use.rssMiB)
	if t.name != ours {
		t.note("nearly all of Swarm's idle CPU is its health checks, which run a command in each container")
		return nil
	}

	if err := onEach(t.hosts, func(m *nshost.Host) error { return t.signal(ctx, m, "KILL") }); err != nil {
		return err
	}
	alone, err := idleUse(ctx, t.hosts, t.options.idle)
	if err != nil {
		return err
	}
	t.record("Docker's with the agents stopped", "% of a core", median, alone.dockerCPU)
	if alone.dockerCPU > 0 {
		t.record("Docker's, to that with the agents stopped", "×", median, use.dockerCPU/alone.dockerCPU)
	}
	return onEach(t.hosts, func(m *nshost.Host) error { return t.startAgain(ctx, m) })
}

func (t *swarmTrial) update(ctx context.Context) error {
	begin := time.Now()
	if err := t.system.update(ctx, t.observer); err != nil {
		return err
	}

	fewest, most := usualService, usualService
	err := t.await(ctx, func(s serviceStatus) error {
		ids, err := allContainers(ctx, t.hosts)
		if err != nil {
			return err
		}
		fewest, most = min(fewest, len(s.healthy)), max(most, len(ids))

		outdated := s.count(func(r replica) bool { return r.isOutdated })
		return errors.Join(s.hasHealthy(usualService), unless(outdated == 0 && len(ids) == usualService, "old containers run"))
	})
	if err != nil {
		return err
	}
	t.recordTime("until only new containers run", begin)

	if err := t.await(ctx, func(s serviceStatus) error { return unless(s.isRolledOut, "it is not reported as complete") }); err != nil {
		return err
	}
	t.recordTime("until it is reported as complete", begin)
	t.record("most healthy containers missing", "", worst, float64(usualService-fewest))
	t.record("most containers, with those that stop", "", worst, float64(most))
	return nil
}

func (t *swarmTrial) killContainer(ctx context.Context) error {
	before, err := t.system.status(ctx, t.observer)
	if err != nil {
		return err
	}
	pid, err := t.follower.Run(ctx, `docker inspect -f '{{.State.Pid}}' "$(docker ps -q | sed -n 1p)"`)
	if err != nil {
		return err
	}

	begin := time.Now()
	if _, err := t.follower.Run(ctx, "kill -KILL "+pid); err != nil {
		return err
	}
	err = t.await(ctx, func(s serviceStatus) error {
		replacements := s.count(func(r replica) bool { return !slices.Contains(before.healthy, r) })
		return errors.Join(s.hasHealthy(usualService), unless(replacements > 0, "nothing is replaced"))
	})
	if err != nil {
		return err
	}
	t.recordTime("SIGKILL to a healthy replacement", begin)
	return nil
}

// restart restarts a follower's agent, or the engine that is Swarm's.
func (t *swarmTrial) restart(ctx context.Context) error {
	before, err := allContainers(ctx, t.hosts)
	if err != nil {
		return err
	}

	begin := time.Now()
	if err := t.signal(ctx, t.follower, "TERM"); err != nil {
		return err
	}
	if err := t.startAgain(ctx, t.follower); err != nil {
		return err
	}
	err = t.await(ctx, func(s serviceStatus) error {
		if _, err := t.system.leader(ctx, t.follower); err != nil {
			return err
		}
		return t.runsExactly(ctx, s, usualService)
	})
	if err != nil {
		return err
	}
	t.recordTime("SIGTERM to a whole cluster and service", begin)

	after, err := allContainers(ctx, t.hosts)
	if err != nil {
		return err
	}
	replaced := slices.DeleteFunc(before, func(id string) bool { return slices.Contains(after, id) })
	t.record("containers replaced", "", worst, float64(len(replaced)))
	return nil
}

func (t *swarmTrial) killLeader(ctx context.Context) error {
	pidFile, _ := t.system.coordinator()
	pid, err := t.leader.Run(ctx, "cat "+pidFile+" && rm "+pidFile)
	if err != nil {
		return err
	}

	begin, attempts := time.Now(), 0
	if _, err := t.leader.Run(ctx, "kill -KILL "+pid); err != nil {
		return err
	}
	err = harness.Poll(ctx, swarmDeadline, retryPause, func() error {
		ctx, cancel := context.WithTimeout(ctx, targetDeadline)
		defer cancel()
		attempts++
		return t.system.write(ctx, t.observer, fmt.Sprint("probe-", attempts))
	})
	if err != nil {
		return err
	}
	t.recordTime("SIGKILL to the next write", begin)

	if err := t.startAgain(ctx, t.leader); err != nil {
		return err
	}
	return t.assignRoles(ctx) // so its return is under traffic too
}

func (t *swarmTrial) cutLink(ctx context.Context) error {
	begin := time.Now()
	if err := t.hosts.OnSwitch(ctx, "ip link set "+t.follower.Name+" down"); err != nil {
		return err
	}
	err := t.await(ctx, func(s serviceStatus) error {
		return unless(len(s.healthy)-s.on(t.follower) >= usualService, "the other hosts have too few healthy containers")
	})
	if err != nil {
		return err
	}
	t.recordTime("until all are healthy on the other hosts", begin)
	return t.hosts.OnSwitch(ctx, "ip link set "+t.follower.Name+" up")
}

// signal ends a host's coordinator, and waits for its exit.
func (t *swarmTrial) signal(ctx context.Context, m *nshost.Host, signal string) error {
	pidFile, _ := t.system.coordinator()
	_, err := m.Run(ctx, fmt.Sprintf("pid=$(<%[1]s); kill -%[2]s $pid; timeout 90 tail --pid $pid -s 0.02 -f /dev/null; rm -f %[1]s", pidFile, signal))
	return err
}

func (t *swarmTrial) startAgain(ctx context.Context, m *nshost.Host) error {
	_, start := t.system.coordinator()
	_, err := m.Run(ctx, start)
	return err
}

// underTraffic sends requests to the observer during a row, in an open loop and each on a new connection.
func underTraffic(measure func(*swarmTrial, context.Context) error) func(*swarmTrial, context.Context) error {
	return func(t *swarmTrial, ctx context.Context) error {
		port, err := t.system.trafficPort()
		if err != nil {
			return measure(t, ctx) // the report has a note
		}

		cli, address := clientIn(t.hosts.InNetwork), fmt.Sprintf("%s:%d", t.observer.IP, port)
		get := func() error { return callAPI(ctx, cli, address, http.MethodGet, "/", nil, nil) }
		if err := harness.Poll(ctx, swarmDeadline, swarmPoll, get); err != nil {
			return err
		}

		var requests sync.WaitGroup
		var sent, failed atomic.Int64
		sending, stop := context.WithCancel(ctx)
		requests.Go(func() {
			for async.Sleep(sending, time.Second/swarmRate) {
				sent.Add(1)
				requests.Go(func() {
					if get() != nil {
						failed.Add(1)
					}
				})
			}
		})

		err = measure(t, ctx)
		stop()
		requests.Wait()
		if err != nil {
			return err
		}
		t.record("requests", "", sum, float64(sent.Load()))
		t.record("failed requests", "", sum, float64(failed.Load()))
		return nil
	}
}
