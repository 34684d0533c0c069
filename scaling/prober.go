package scaling

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
)

// errNotAsked stands for a probe that no node could make.
var errNotAsked = errors.New("not asked")

// prober checks the instances of silent and down nodes in the place of their agent. It lives as long as a term.
type prober struct {
	witness Witness
	slots   chan struct{}
	wg      sync.WaitGroup

	mu     sync.Mutex
	probes map[string]*probes // by instance
}

// probes are the checks of one instance since its node fell silent.
type probes struct {
	startedAt time.Time // of the newest
	open      int
	hasPassed bool
	failures  int // in a row
}

func newProber(w Witness) *prober {
	return &prober{witness: w, slots: make(chan struct{}, parallelProbes), probes: map[string]*probes{}}
}

// look starts the probes that are due, and forgets the instances that need none. It does not wait.
func (p *prober) look(ctx context.Context, s *fsm.State, silent map[string]suspicion) {
	if p.witness == nil {
		return
	}

	instances := unsupervised(s, silent)
	templates := capacity.NewTemplates(s)

	p.mu.Lock()
	defer p.mu.Unlock()

	maps.DeleteFunc(p.probes, func(id string, _ *probes) bool { return instances[id] == nil })
	for id, i := range instances {
		if p.probes[id] == nil {
			p.probes[id] = &probes{}
		}

		g, _ := s.Groups.Get(i.Group)
		t := templates.Template(i.Release())
		isDue := time.Since(p.probes[id].startedAt) >= probeEvery && p.probes[id].open < probeFailures
		if isDue && t != nil {
			p.start(ctx, p.probes[id], i, probeOf(g.Check(t)))
		}
	}
}

// unsupervised returns the instances that may be retained, or are, on nodes that are silent or down.
func unsupervised(s *fsm.State, silent map[string]suspicion) map[string]*fsm.Instance {
	instances := map[string]*fsm.Instance{}
	add := func(i *fsm.Instance) {
		if s.CanBeRetained(i) {
			instances[i.ID] = i
		}
	}

	for _, n := range s.Nodes.All() {
		for _, id := range n.Responding {
			if i, exists := s.Instances.Get(id); exists {
				add(i)
			}
		}
	}
	if len(silent) == 0 {
		return instances
	}

	for _, i := range s.Instances.All() {
		if _, isSilent := silent[i.Node]; isSilent {
			add(i)
		}
	}
	return instances
}

// probeOf returns the check that another node can make of an instance: its own, or else a connection to its port.
func probeOf(c fsm.HealthCheck) fsm.HealthCheck {
	if !askable(c) {
		return fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: fsm.Duration(time.Second)}
	}

	c.Timeout = min(c.Timeout, fsm.Duration(maxProbeTimeout))
	return c
}

// start needs p.mu. Probes overlap, so that a long timeout delays the verdict on a dead machine only once.
func (p *prober) start(ctx context.Context, state *probes, i *fsm.Instance, c fsm.HealthCheck) {
	state.startedAt = time.Now()
	state.open++

	p.wg.Go(func() {
		err := p.ask(ctx, i, c)

		p.mu.Lock()
		defer p.mu.Unlock()

		state.open--
		switch {
		case err == nil:
			state.hasPassed, state.failures = true, 0
		case !errors.Is(err, errNotAsked):
			state.failures++
		}
	})
}

func (p *prober) ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) error {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return errNotAsked
	}

	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Std()+questionMargin)
	defer cancel()

	by, err := p.witness.Ask(ctx, i, c)
	if by == "" {
		return errNotAsked
	}
	return err
}

// verdicts returns the instances of a node that respond, and those that do not. One of which nothing is known is in neither list.
func (p *prober) verdicts(s *fsm.State, node string) (responding, failing []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, id := range slices.Sorted(maps.Keys(p.probes)) {
		i, exists := s.Instances.Get(id)
		switch state := p.probes[id]; {
		case !exists || i.Node != node:
		case state.failures >= probeFailures:
			failing = append(failing, id)
		case state.hasPassed:
			responding = append(responding, id)
		}
	}
	return responding, failing
}
