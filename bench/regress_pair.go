package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// pair is one measurement of both binaries, in new processes. It adds one value for each of them to each row.
type pair struct {
	*regressOptions
	number   int
	names    [2]string // of the sides, in the order in which they start
	report   *report
	clusters [2]*cluster // nil until a section needs them
}

// side is what a section measures of one binary.
type side struct {
	nodes []*proc
	// instances are further processes whose CPU time counts.
	instances []int
	// work does the operations of one turn. Turns are numbered from 0.
	work func(turn int) error
}

func (s side) cpu() (time.Duration, error) {
	ofNodes, nodesErr := cpuOf(s.nodes)
	ofInstances, instancesErr := cpuTime(s.instances)
	return ofNodes + ofInstances, errors.Join(nodesErr, instancesErr)
}

func newPair(o *regressOptions, number int, r *report) *pair {
	p := &pair{regressOptions: o, number: number, names: [2]string{ours, baseline}, report: r}
	if number%2 == 1 {
		slices.Reverse(p.names[:])
	}
	return p
}

// measure runs the chosen sections, and stops all that they have started.
func (p *pair) measure(ctx context.Context) error {
	defer p.stopClusters()
	for _, s := range regressSections() {
		if !slices.Contains(p.sections, s.name) {
			continue
		}
		if err := s.measure(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// startClusters gives each side three nodes with a sticky group, unless an earlier section has done so.
func (p *pair) startClusters(ctx context.Context) error {
	if p.clusters[0] != nil {
		return nil
	}

	// The nodes would compete for the default Redis ports, and only one side would have them.
	args := []string{"--redis-addr", local(0), "--redis-cluster-addr", local(0)}
	for k, name := range p.names {
		var err error
		p.clusters[k], err = launch(ctx, &paceline{path: p.binaries[name], args: args, profiled: p.profiles != ""}, p.dir)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, startDeadline)
	defer cancel()
	return p.atOnce(func(k int) error {
		if err := p.clusters[k].settle(ctx); err != nil {
			return err
		}
		return p.clusters[k].makeSticky(ctx)
	})
}

func (p *pair) stopClusters() {
	_ = p.atOnce(func(k int) error {
		if p.clusters[k] != nil {
			p.clusters[k].stop()
			p.clusters[k] = nil
		}
		return nil
	})
}

// atOnce does something for both sides at the same time.
func (p *pair) atOnce(do func(k int) error) error {
	var errs [2]error
	var wg sync.WaitGroup
	for k, name := range p.names {
		wg.Go(func() {
			if err := do(k); err != nil {
				errs[k] = fmt.Errorf("%s: %w", name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs[:]...)
}

// inTurns warms both sides up, lets them take turns, and records the CPU time of one operation.
func (p *pair) inTurns(ctx context.Context, row key, sides [2]side, perTurn int) error {
	if err := alternate(ctx, sides, 0, warmTurns); err != nil {
		return err
	}

	// The time between a side's turns counts too: a collection that one turn begins may end after it.
	used, err := p.cpuDuring(row.section, sides, func() error { return alternate(ctx, sides, warmTurns, warmTurns+measuredTurns) })
	if err != nil {
		return err
	}
	p.record(row, [2]float64{perRequest(used[0], measuredTurns*perTurn), perRequest(used[1], measuredTurns*perTurn)})
	return nil
}

// alternate runs turns in the order AB BA AB BA, which cancels a steady drift of the machine's speed.
func alternate(ctx context.Context, sides [2]side, from, to int) error {
	for turn := from; turn < to; turn++ {
		for k := range sides {
			if err := errors.Join(ctx.Err(), sides[(k+turn)%2].work(turn)); err != nil {
				return err
			}
		}
	}
	return nil
}

// cpuDuring returns the CPU time that each side's nodes use while do runs, and saves their profiles if they are wanted.
func (p *pair) cpuDuring(section string, sides [2]side, do func() error) (used [2]time.Duration, err error) {
	for k, s := range sides {
		if p.profiles == "" {
			break
		}
		for n, node := range s.nodes {
			file := filepath.Join(p.profiles, section, fmt.Sprintf("%s-%02d-n%d.pprof", p.names[k], p.number+1, n+1))
			save, startErr := startProfile(node.debug, file)
			if startErr != nil {
				return used, startErr
			}
			defer func() { err = errors.Join(err, save()) }()
		}
	}

	before, beforeErr := cpuOfSides(sides)
	doErr := do()
	after, afterErr := cpuOfSides(sides)
	return [2]time.Duration{after[0] - before[0], after[1] - before[1]}, errors.Join(doErr, beforeErr, afterErr)
}

func cpuOfSides(sides [2]side) ([2]time.Duration, error) {
	first, firstErr := sides[0].cpu()
	second, secondErr := sides[1].cpu()
	return [2]time.Duration{first, second}, errors.Join(firstErr, secondErr)
}

// record adds both sides' values to a row.
func (p *pair) record(row key, values [2]float64) {
	byName := map[string]float64{}
	for k, name := range p.names {
		p.report.add(name, row, values[k])
		byName[name] = values[k]
	}
	p.log("  %s, %s: %s against %s %s, %.3f×",
		row.section, row.name, figure(byName, ours), figure(byName, baseline), row.unit, byName[ours]/byName[baseline])
}
