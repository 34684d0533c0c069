package sim

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The calls between stores that belong to a reshard, and the steps that the first one names.
const (
	callReshard = "shard-reshard"
	callPull    = "shard-pull"

	callStepReport = "report"
	callStepHold   = "hold"
	callStepSeal   = "seal"
)

// steppedStore reads the steps of a reshard from what a store sends, and has the faults strike exactly there.
type steppedStore struct {
	store.Cluster
	run   *reshardRun
	m     *machine
	epoch int
}

// reach reports a step, unless the process has died.
func (s *steppedStore) reach(at moment) {
	if s.m.isRunning(s.epoch) {
		s.run.faults.reach(at)
	}
}

// Call implements [store.Cluster].
func (s *steppedStore) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	step := stepOfCall(method, req)
	switch step {
	case callStepHold:
		s.reach(moment{step: StepCaughtUp, state: s.State()})
	case callStepSeal:
		s.reach(moment{step: StepSourcesHeld, state: s.State()})
	}

	response, err := s.Cluster.Call(ctx, node, method, req)
	if step == callStepReport && node == s.m.name {
		s.run.ledger.hurry() // if a switch follows, only its last pull can carry these writes
	}
	return response, err
}

// stepOfCall returns "" for a call that is not about a switch.
func stepOfCall(method string, req []byte) string {
	var q struct{ Step string }
	if method == callReshard {
		_ = json.Unmarshal(req, &q) // then no step is hit, which fails the run
	}
	return q.Step
}

// CallFiles implements [store.Cluster]. Targets have no leaders when a reshard begins, so for those it has just begun
// before the first pull. It is copying once a pull has brought keys.
func (s *steppedStore) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	if method != callPull {
		return s.Cluster.CallFiles(ctx, node, method, req)
	}

	s.reach(moment{step: StepBegun, state: s.State(), target: s.m.name})
	response, err := s.Cluster.CallFiles(ctx, node, method, req)
	if err != nil {
		return nil, err
	}

	for _, page := range readPages(response) {
		if len(page.Entries) > 0 {
			s.reach(moment{step: StepCopying, state: s.State(), source: node, target: s.m.name})
			break
		}
	}
	return response, nil
}

// sourcePage is a part of the response to a pull.
type sourcePage struct {
	source uint64
	replica.Page
}

func readPages(response []byte) (pages []sourcePage) {
	for in := (replica.Reader{B: response}); len(in.B) > 0; {
		pages = append(pages, sourcePage{in.Uint(), in.Page()})
	}
	return pages
}

// Propose implements [store.Cluster].
func (s *steppedStore) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if _, isSwitch := c.(fsm.SwitchLayout); isSwitch {
		return s.proposeSwitch(ctx, c)
	}

	result, err := s.Cluster.Propose(ctx, c)
	if _, isBegin := c.(fsm.BeginReshard); isBegin && err == nil {
		s.reach(moment{step: StepBegun, state: s.run.w.committedState()})
	}
	return result, err
}

func (s *steppedStore) proposeSwitch(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	before := s.State()
	s.reach(moment{step: StepTargetsSealed, state: before})
	isLate := s.run.faults.delaysSwitch()
	if isLate {
		_ = pause(ctx, switchDelay)
		s.run.ledger.hurry()
	}

	// No entry is committed in less than a round trip.
	inFlight := time.AfterFunc(normalPath.Delay*3/2, func() { s.reach(moment{step: StepProposed, state: before}) })
	result, err := s.Cluster.Propose(ctx, c)
	inFlight.Stop()

	if err == nil {
		s.reach(moment{step: StepSwitched, state: before})
	}
	if isLate && fsm.KindOf(err) == fsm.StaleRevision {
		s.run.w.countReshards(ReshardStats{LateSwitches: 1})
	}
	return result, err
}
