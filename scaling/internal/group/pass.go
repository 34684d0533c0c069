// Package group has the values that the planner's stages hand to each other. It decides nothing.
//
// A stage reads a [Group]: the [Facts] of the state, a [Roster] that sorts the instances, and the [Shares] of the
// releases. It never changes them. It returns a [Decision] if it stops or launches instances, and a [Progress] if it
// advances a rollout or a watch.
package group

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// Pass is the input that all groups of one pass share. scaling.Planner documents the fields that come from it.
type Pass struct {
	State  *fsm.State
	Now    time.Time
	Ledger *capacity.Ledger

	Limits         Limits
	Term           uint64
	NewID          func() string
	InFlight       func(instance string) float64
	Avoid, Spared  map[string]string
	Evidence       map[string]*Evidence
	Findings       map[string]canary.Finding
	Problems       map[string][]Problem
	AwaitsProblems bool
	Outages        map[string]outage.Outage
	ExpectsNode    func(s *fsm.State, group string) bool
}

// IfAhead returns t if it is in the future, and zero otherwise. It turns a deadline into a wake time.
func (p *Pass) IfAhead(t time.Time) time.Time {
	if t.After(p.Now) {
		return t
	}
	return time.Time{}
}

// HasSilentNodes reports whether a node does not respond. It soon will, or be down, so a lack of capacity is not final yet.
func (p *Pass) HasSilentNodes() bool { return len(p.Avoid) > 0 }

// NewLaunch returns the launch of one instance on a node that this pass has chosen.
func (p *Pass) NewLaunch(node string) fsm.Launch {
	return fsm.Launch{ID: p.NewID(), Node: node, ChosenAt: p.State.Revision()}
}

// DefaultLaunchBurst is the default of [Limits.LaunchBurst].
const DefaultLaunchBurst = 50

// Limits bounds the work of one pass. The zero value of each field means its default.
type Limits struct {
	// LaunchBurst is the most launches of a group within LaunchWindow. The default, 50, grows to one for each
	// node that the group may use. Any other value is fixed.
	LaunchBurst  int
	LaunchWindow time.Duration
	// BackoffMin is the delay after a first failure. It doubles with each further generation of failures, up to BackoffMax.
	BackoffMin time.Duration
	BackoffMax time.Duration
	// KeepEnded is how many ended instances of a group are kept, and KeepEndedFor for how long.
	KeepEnded    int
	KeepEndedFor time.Duration
	// KeepFailedFor is how long the newest KeepEnded failed instances stay in any case, and with them their logs.
	KeepFailedFor time.Duration
	// MaxCommands is the most commands of one pass. The next pass does the rest.
	MaxCommands int
}

// Evidence is the sum of the proxies' tallies of a group's canaries. Proxies keep their counts, so a new leader loses none.
type Evidence struct {
	canary.Tally
	// Nodes are the nodes that have responded.
	Nodes []string
}

// ProblemKind is a kind of problem that a version can cause.
type ProblemKind int

// The kinds of problems: requests fail, requests wait, instances keep failing, one healthy instance fails its requests,
// or all healthy instances fail their traffic check.
const (
	ProblemErrors ProblemKind = iota + 1
	ProblemQueue
	ProblemLoop
	ProblemInstance
	ProblemNotServing
)

// Problem is a problem of a group, as a status reports it.
type Problem struct {
	Kind    ProblemKind
	Message string
	Since   time.Time
	// Instance is the ID of the instance that a [ProblemInstance] is about.
	Instance string
	// IsHung is set if that instance responds to nothing.
	IsHung bool
}
