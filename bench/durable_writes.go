package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// counterLoad is a closed loop of clients that each add to a random one of some keys.
type counterLoad struct {
	clients, keys int
	// isIdempotent gives each request a new Idempotency-Key, which only the stacks with receipts honour.
	isIdempotent bool
	// prefix begins the keys, and chooses the handler of the service with tasks.
	prefix string
	// nappers is the number of further clients, whose turns take napTime, and are not measured.
	nappers int
}

// counterLoads end with the Idempotency-Key, because its receipts stay in memory for the rest of the run.
var counterLoads = []counterLoad{
	{clients: 1, keys: readKeys},
	{clients: saturationConns, keys: readKeys},
	{clients: 1, keys: 1},
	{clients: saturationConns, keys: 1},
	{clients: saturationConns, keys: readKeys, isIdempotent: true},
}

func (l counterLoad) String() string {
	name := fmt.Sprintf("c=%d keys=%d", l.clients, l.keys)
	switch {
	case l.isIdempotent:
		return name + " Idempotency-Key"
	case l.prefix != "":
		return name + " " + strings.TrimSuffix(l.prefix, "-")
	case l.nappers > 0:
		return fmt.Sprintf("%s beside %d slow", name, l.nappers)
	}
	return name
}

// write sends one request of the load.
func (l counterLoad) write(s *stack, client int) error {
	key := l.prefix + counterKey(rand.N(l.keys))
	if l.isIdempotent {
		return s.add(client, key, headerField{"Idempotency-Key", strconv.FormatUint(rand.Uint64(), 16)})
	}
	return s.add(client, key)
}

func counterKey(n int) string { return "c" + strconv.Itoa(n) }

// compareStacks measures the counter on each chosen stack.
func compareStacks(ctx context.Context, o *durableOptions, r *report) error {
	var stacks []*stack
	for _, name := range o.systems {
		s, err := o.startStack(ctx, name)
		if err != nil {
			return err
		}
		defer s.close()

		if err := s.fill(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if hasReceipts(name) {
			if err := s.checkRepeat(); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		stacks = append(stacks, s)
	}

	return o.compareLoads(ctx, stacks, "writes", counterLoads, r)
}

// compareLoads measures each chosen load on running stacks, and then checks their ledgers.
func (o *durableOptions) compareLoads(ctx context.Context, stacks []*stack, section string, loads []counterLoad, r *report) error {
	for _, load := range loads {
		if !strings.HasSuffix(load.String(), o.loads) {
			continue
		}
		if err := o.alternate(ctx, stacks, comparison{section, load.String(), load}, r); err != nil {
			return err
		}
	}
	return verifyStacks(stacks)
}

// comparison is a load, with the section and the name of its rows.
type comparison struct {
	section, name string
	load          counterLoad
}

// alternate measures running stacks in short passes, one after the other, so that all meet the same changes of the machine's speed.
func (o *durableOptions) alternate(ctx context.Context, stacks []*stack, c comparison, r *report) error {
	for rep := range o.reps {
		for turn := range stacks {
			s := stacks[(turn+rep)%len(stacks)]
			if err := errors.Join(ctx.Err(), s.measure(o, c, rep, r)); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	return nil
}

func verifyStacks(stacks []*stack) error {
	for _, s := range stacks {
		if err := errors.Join(s.verify(), s.checkSetup()); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (o *durableOptions) startStack(ctx context.Context, name string) (*stack, error) {
	if !isOnKeys(name) {
		return startPeerStack(ctx, o, name)
	}

	c, err := o.startStackOnKeys(ctx, name)
	if err != nil {
		return nil, err
	}
	return &c.stack, nil
}

// fill writes each key once, which also fills the services' caches.
func (s *stack) fill() error {
	return spread(saturationConns, readKeys, func(client, i int) error { return s.add(client, counterKey(i)) })
}

// measure runs one pass of a comparison, and adds its rows.
func (s *stack) measure(o *durableOptions, c comparison, rep int, r *report) error {
	load := c.load
	defer s.startNappers(load.nappers)()
	res, used, err := s.pass(o, c.name, rep, load.clients, func(client int) error { return load.write(s, client) })
	if err != nil {
		return err
	}

	add := func(what, unit string, v float64) {
		r.add(s.name, key{c.section, c.name + what, unit, median}, v)
	}
	add("", "1/s", res.perSecond())
	add(" p50", "ms", ms(res.quantile(0.5)))
	add(" p99", "ms", ms(res.quantile(0.99)))
	add(" CPU a write", "µs", perRequest(used, res.ops))
	o.log("  %s %s: %.0f/s, p50 %.2f ms, p99 %.2f ms, CPU %.0f µs a write",
		s.name, c.name, res.perSecond(), ms(res.quantile(0.5)), ms(res.quantile(0.99)), perRequest(used, res.ops))
	return nil
}

// pass runs a closed loop, and returns its CPU time too. A client changes its proxy with each request, so a single one is no
// nearer to a hot key than many.
func (s *stack) pass(o *durableOptions, name string, rep, clients int, request func(client int) error) (res *loadResult, used time.Duration, err error) {
	send := func(client, i int) error { return request(client + i) }
	closedLoop(clients, 0, o.warm, send)

	profile := fmt.Sprintf("%s-%s-rep%d", s.name, strings.ReplaceAll(name, " ", "-"), rep+1)
	used, err = s.cpuDuring(o.profiles, profile, func() error {
		res = closedLoop(clients, 0, o.window, send)
		if res.errs > 0 { // without a fault, they would distort the ratio
			return fmt.Errorf("%d requests have failed, such as: %s", res.errs, res.text)
		}
		return nil
	})
	return res, used, err
}

// cpuDuring returns the CPU time of all processes while do runs. It saves the profiles of the nodes that serve them.
func (s *stack) cpuDuring(dir, name string, do func() error) (used time.Duration, err error) {
	for n, p := range s.procs {
		if p.debug == "" {
			continue
		}
		save, startErr := startProfile(p.debug, filepath.Join(dir, fmt.Sprintf("%s-n%d.pprof", name, n+1)))
		if startErr != nil {
			return 0, startErr
		}
		defer func() { err = errors.Join(err, save()) }()
	}

	before, beforeErr := s.cpu()
	doErr := do()
	after, afterErr := s.cpu()
	return after - before, errors.Join(doErr, beforeErr, afterErr)
}
