package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	// slowTasks run side by side, and each instance has a slot for all of them.
	slowTasks = 1000
	// timerCount timers are set beside them, at timerRate a second.
	timerCount = 250
	timerRate  = 50
)

// measureCheckout compares a checkout with a plain turn, and then measures the delay of timers beside slow tasks.
func measureCheckout(ctx context.Context, o *durableOptions, r *report) error {
	system := o.paceline
	system.hasTurns, system.hasTasks = true, true
	c, err := startCounterCluster(ctx, &system, o.self, o.dir)
	if err != nil {
		return err
	}
	defer c.close()

	for range o.reps {
		if err := errors.Join(ctx.Err(), c.compareCheckout(o, r)); err != nil {
			return err
		}
	}
	if err := c.verify(); err != nil {
		return err
	}
	return c.measureTimers(ctx, r)
}

// compareCheckout measures plain turns, and then checkouts.
func (s *stack) compareCheckout(o *durableOptions, r *report) error {
	plain, plainErr := s.medianAlone(o, "c")
	checkout, checkoutErr := s.medianAlone(o, orderPrefix)
	if err := errors.Join(plainErr, checkoutErr); err != nil {
		return err
	}

	r.add(stackTurns, key{"checkout", "a plain turn, p50", "ms", median}, plain)
	r.add(stackTurns, key{"checkout", "a checkout with a task and a late response, p50", "ms", median}, checkout)
	r.add(stackTurns, key{"checkout", "a checkout to a plain turn, p50", "times", median}, checkout/plain)
	o.log("  p50 of a plain turn %.2f ms, of a checkout %.2f ms", plain, checkout)
	return nil
}

// medianAlone returns the p50 in milliseconds of one client that adds to random keys with a prefix, through each proxy in turn.
func (s *stack) medianAlone(o *durableOptions, prefix string) (float64, error) {
	res := closedLoop(1, o.warm, o.window, func(_, i int) error { return s.add(i, prefix+strconv.Itoa(rand.N(readKeys))) })
	if res.errs > 0 || res.ops == 0 {
		return 0, fmt.Errorf("keys %s…: %d requests have succeeded, and %d have failed: %s", prefix, res.ops, res.errs, res.text)
	}
	return ms(res.quantile(0.5)), nil
}

// slowProvider is the system that slow tasks call. It holds each call for slowTaskTime, or until done is closed.
type slowProvider struct {
	done           chan struct{}
	calls, running atomic.Int64
}

func (p *slowProvider) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	p.calls.Add(1)
	p.running.Add(1)
	defer p.running.Add(-1)

	select {
	case <-time.After(slowTaskTime):
	case <-p.done:
	case <-r.Context().Done():
	}
}

// checkAllRun passes while all slow tasks are in their first run.
func (p *slowProvider) checkAllRun() error {
	if calls, running := p.calls.Load(), p.running.Load(); calls != slowTasks || running != slowTasks {
		return fmt.Errorf("%d tasks have made %d calls, of which %d run", slowTasks, calls, running)
	}
	return nil
}

func (s *stack) measureTimers(ctx context.Context, r *report) error {
	p := &slowProvider{done: make(chan struct{})}
	server := httptest.NewServer(p)
	defer server.Close()
	defer close(p.done)

	err := spread(saturationConns, slowTasks, func(client, i int) error {
		_, err := s.count(http.MethodPost, client, fmt.Sprint(slowPrefix, i, "?", server.Listener.Addr()))
		return err
	})
	if err != nil {
		return err
	}
	if err := await(ctx, "the slow tasks", p.checkAllRun); err != nil {
		return err
	}

	delays, err := s.ringTimers(ctx)
	if err := errors.Join(err, p.checkAllRun()); err != nil {
		return err
	}

	name := fmt.Sprintf("delay of timers beside %d running tasks, ", slowTasks)
	r.add(stackTurns, key{"checkout", name + "p50", "ms", median}, ms(quantile(delays, 0.5)))
	r.add(stackTurns, key{"checkout", name + "worst", "ms", median}, ms(quantile(delays, 1)))
	return nil
}

// ringTimers sets timers at a steady rate, and returns how late each has reached the program, in order of length.
func (s *stack) ringTimers(ctx context.Context) (delays []time.Duration, err error) {
	for n := range timerCount {
		_, err := s.count(http.MethodPost, n, fmt.Sprint(timerPrefix, n))
		if err := errors.Join(err, pause(ctx, time.Second/timerRate)); err != nil {
			return nil, err
		}
	}

	for n := range timerCount {
		var micros int64
		err := await(ctx, "a timer", func() (err error) {
			if micros, err = s.count(http.MethodGet, n, fmt.Sprint(timerPrefix, n)); err == nil && micros == 0 {
				return errors.New("it has not rung")
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		delays = append(delays, time.Duration(micros)*time.Microsecond)
	}

	slices.Sort(delays)
	return delays, nil
}
