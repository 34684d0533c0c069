package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// payments go from one counter to another. Both count them, and a pair's messages keep their order, so payment n is
// credited when the payee's count reaches n.
type payments struct {
	*stack
	payer, payee string

	mu sync.Mutex
	// due has the time at which each payment was to be sent, and credited when a client first saw its credit.
	due      map[int64]time.Time
	credited []time.Time
}

// measureMessages pays at a fixed rate, while another client reads the payee.
func measureMessages(ctx context.Context, o *durableOptions, r *report) error {
	c, err := o.startStackOnKeys(ctx, stackTurns)
	if err != nil {
		return err
	}
	defer c.close()

	p := &payments{stack: &c.stack, due: map[int64]time.Time{}}
	if p.payer, p.payee, err = c.keysOnTwoNodes(ctx); err != nil {
		return err
	}

	if err := p.run(ctx); err != nil {
		return err
	}

	delays := p.delays()
	for _, q := range []struct {
		name  string
		share float64
	}{{"p50", 0.5}, {"p99", 0.99}, {"worst", 1}} {
		name := fmt.Sprintf("from a payment to its credit at %d a second, %s", paymentRate, q.name)
		r.add(stackTurns, key{"messages", name, "ms", median}, ms(quantile(delays, q.share)))
	}
	return errors.Join(c.verify(), p.checkCredits())
}

// keysOnTwoNodes returns two keys whose stored shards have different leaders.
func (c *counterCluster) keysOnTwoNodes(ctx context.Context) (first, second string, err error) {
	shards, err := c.shards(ctx, counterData)
	if err != nil {
		return "", "", err
	}

	other := slices.IndexFunc(shards, func(s ownedShard) bool { return s.Node != shards[0].Node })
	if other < 0 {
		return "", "", errors.New("one node leads all shards")
	}
	keys := keysOfShards(counterShards)
	return keys[0], keys[other], nil
}

// run returns when all payments are credited, or one has failed.
func (p *payments) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, churnDeadline)
	defer cancel()

	watched := make(chan error, 1)
	go func() { watched <- p.watch(ctx) }()

	err := p.pay(ctx)
	if err != nil {
		cancel()
	}
	return cmp.Or(err, <-watched)
}

// pay sends each payment when it is due, whether or not the earlier ones have a response.
func (p *payments) pay(ctx context.Context) error {
	errs := make([]error, paymentCount)
	var running sync.WaitGroup
	began := time.Now()
	for n := range paymentCount {
		due := began.Add(time.Duration(n) * time.Second / paymentRate)
		if errs[n] = pause(ctx, time.Until(due)); errs[n] != nil {
			break
		}
		running.Go(func() { errs[n] = p.payOnce(n, due) })
	}

	running.Wait()
	if n := slices.IndexFunc(errs, func(err error) bool { return err != nil }); n >= 0 {
		return fmt.Errorf("payment %d: %w", n+1, errs[n])
	}
	return nil
}

func (p *payments) payOnce(client int, due time.Time) error {
	count, err := p.count(http.MethodPost, client, p.payer+"?to="+p.payee)
	p.ledger.note(p.payer, count, err)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.due[count] = due
	return err
}

// watch reads the payee until all payments are credited. A read shows only committed credits.
func (p *payments) watch(ctx context.Context) error {
	for client := 0; len(p.credited) < paymentCount; client++ {
		count, err := p.count(http.MethodGet, client, p.payee)
		for now := time.Now(); int64(len(p.credited)) < count; {
			p.credited = append(p.credited, now)
		}

		if err := errors.Join(err, pause(ctx, creditPoll)); err != nil {
			return fmt.Errorf("after %d of %d credits: %w", len(p.credited), paymentCount, err)
		}
	}
	return nil
}

// delays returns the time from each payment to its credit, in order of length.
func (p *payments) delays() (delays []time.Duration) {
	for n, credited := range p.credited {
		delays = append(delays, credited.Sub(p.due[int64(n+1)]))
	}
	slices.Sort(delays)
	return delays
}

func (p *payments) checkCredits() error {
	count, err := p.count(http.MethodGet, 0, p.payee)
	if err == nil && count != paymentCount {
		return fmt.Errorf("%d payments have caused %d credits", paymentCount, count)
	}
	return err
}
