package scaling

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// maxPreviewPasses bounds the work of a preview.
const maxPreviewPasses = 128

// Move is what a drain does with the instances that one group has on the node.
type Move struct {
	Group string
	// Count is the number of active instances on the node: the sum of To, Stay and End.
	Count int
	// To counts the replacements by their node.
	To map[string]int
	// Stay instances keep running on the node, and End instances end without a replacement.
	Stay, End int
	// Reason explains an outcome other than a plain move.
	Reason string
}

// PreviewDrain returns what becomes of the instances of a node if it is drained now, by group. It runs the
// planner on a copy of the state, in which every launch becomes healthy and every stop ends at once.
// Avoid is as in [Planner].
func PreviewDrain(s *fsm.State, node string, now time.Time, avoid map[string]string) ([]Move, error) {
	p := newPreview(s, node, now)
	s, err := p.drain(s, avoid)
	if err != nil {
		return nil, err
	}

	var moves []Move
	for _, name := range slices.Sorted(maps.Keys(p.groups)) {
		moves = append(moves, p.outcome(s, name))
	}
	return moves, nil
}

// SketchAfterDrain returns the fleet as the drain that [PreviewDrain] plays would leave it.
func SketchAfterDrain(s *fsm.State, node string, now time.Time) (*Sketch, error) {
	p := newPreview(s, node, now)
	s, err := p.drain(s, nil)
	if err != nil {
		return nil, err
	}
	return NewSketch(s, p.now), nil
}

// preview follows the groups that have instances on a node through the passes of its drain.
type preview struct {
	node   string
	now    time.Time
	groups map[string]*drainedGroup
}

type drainedGroup struct {
	ids      []string // of its instances on the node
	targets  []string // a node for each launch
	starting []string // the same for earlier launches, which replace instances if the drain has begun
	obstacle string   // of the last placement
}

// newPreview finds the groups that have active instances on a node, and the launches that they have under way elsewhere.
func newPreview(s *fsm.State, node string, now time.Time) *preview {
	p := &preview{groups: map[string]*drainedGroup{}, node: node, now: now}
	for _, i := range s.Instances.All() {
		if i.Node == node && i.State.Active() {
			g := cmp.Or(p.groups[i.Group], &drainedGroup{})
			g.ids = append(g.ids, i.ID)
			p.groups[i.Group] = g
		}
	}
	for _, i := range s.Instances.All() {
		if g := p.groups[i.Group]; g != nil && i.Node != node && i.State.Active() && i.Health == fsm.Unknown {
			g.starting = append(g.starting, i.Node)
		}
	}
	return p
}

// drain returns a copy of the state in which the node is drained, and passes have run until the outcome is settled.
func (p *preview) drain(s *fsm.State, avoid map[string]string) (*fsm.State, error) {
	launched := 0
	newID := func() string {
		launched++
		return fmt.Sprintf("preview-%09d", launched)
	}
	planner := Planner{Term: s.Term(), Avoid: avoid, NewID: newID}

	s, err := s.Suppose(p.now, fsm.DrainNode{Node: p.node, Drain: true})
	if err != nil {
		return nil, err
	}
	for pass, more := 0, true; more && pass < maxPreviewPasses; pass++ {
		at := p.now // note may move p.now ahead
		if s, err = s.Suppose(at, promptReports(s)...); err != nil {
			return nil, err
		}

		plan := planner.Plan(s, at)
		more = p.note(s, plan)
		if s, err = s.Suppose(at, plan.Commands()...); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// note records a plan and sets the time of the next pass. It reports whether that pass can change the outcome.
func (p *preview) note(s *fsm.State, plan Plan) (more bool) {
	var wake time.Time
	for _, gp := range plan.Groups {
		more = more || gp.Launches+gp.Drains > 0 // any group takes and frees capacity
		g := p.groups[gp.Group]
		if g == nil {
			continue
		}

		g.targets = append(g.targets, gp.Placement.Nodes...)
		g.obstacle = gp.Placement.Reason
		m := p.outcome(s, gp.Group)
		if mayStillMove := m.Stay+m.End > 0 && g.obstacle == ""; mayStillMove {
			wake = compare.Sooner(wake, gp.Wake)
			more = more || len(gp.Commands) > 0
		}
	}
	if !more { // skip to the end of the back-off, launch window or bake that holds the drain up
		p.now = compare.Later(p.now, wake)
	}
	return more || plan.More || !wake.IsZero()
}

// outcome says what has become of a group's instances in a state.
func (p *preview) outcome(s *fsm.State, group string) Move {
	g := p.groups[group]
	m := Move{Group: group, Count: len(g.ids), To: map[string]int{}}
	for _, id := range g.ids {
		switch i, ok := s.Instances.Get(id); {
		case !ok || !i.State.Active():
			m.End++
		case i.Node == p.node:
			m.Stay++
		default:
			m.To[i.Node]++
			m.Reason = "machines keep running; another node supervises them"
		}
	}
	row, exists := s.Groups.Get(group)
	if exists && row.EveryNode {
		m.Reason = "the group runs on every node; its instance stops after the node's other instances and runs"
		return m
	}
	isMember := exists && row.Set != "" && row.Desired > 0
	if isMember && m.Stay > 0 {
		m.Reason = "it stops in its turn: " + s.MemberWait(row, p.now)
		return m
	}
	if s.VolumeNode(group) == p.node && m.Stay > 0 {
		m.Reason = "its volumes are on the node"
		return m
	}

	// Each launch turns an instance that has ended into one that has moved.
	targets := slices.Concat(g.targets, g.starting)
	for _, node := range targets[:min(m.End, len(targets))] {
		m.To[node]++
		m.End--
	}
	switch {
	case m.Stay > 0:
		m.Reason = cmp.Or(g.obstacle, "the group has too few healthy instances elsewhere")
	case m.End > 0 && isMember:
		m.Reason = fmt.Sprintf("it is a member of set %s, and stops; %s", row.Set, s.DrainedMemberHint(row, p.node))
	case m.End > 0:
		m.Reason = cmp.Or(g.obstacle, "the group has enough other instances")
	}
	return m
}

// promptReports returns the reports of agents whose instances start, become healthy and end at once.
func promptReports(s *fsm.State) (list []fsm.Command) {
	for id, i := range s.Instances.All() {
		n, ok := s.Nodes.Get(i.Node)
		if !ok || i.State.Terminal() || i.Serves() || instance.IsSick(i) {
			continue
		}
		reports := []fsm.InstanceReport{{ID: id, State: fsm.Stopped}}
		if i.State.Active() {
			reports = []fsm.InstanceReport{{ID: id, State: fsm.Starting}, {ID: id, State: fsm.Running, Health: fsm.Healthy}}
		}
		list = append(list, fsm.ReportInstances{Node: n.Name, NodeIncarnation: n.Incarnation, Reports: reports})
	}
	return list
}
