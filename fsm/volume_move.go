package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// MovePhase is a step of a move of volumes. Until the switch the source is the only copy that counts,
// so a move can return to an earlier phase, or be canceled, at any time.
//
//	copying ─► waiting ─► frozen ─► (switched)
//	   ⇅  ▲───────┴─────────┤
//	failed ◄────────────────┘
type MovePhase string

// The phases of a move.
const (
	// MoveCopying copies the files while the instance runs.
	MoveCopying MovePhase = "copying"
	// MoveWaiting starts no further run, and waits for the end of those that have begun. A member of a set also waits
	// for its turn to stop.
	MoveWaiting MovePhase = "waiting"
	// MoveFrozen stops the instance and copies the rest.
	MoveFrozen MovePhase = "frozen"
	// MoveFailed keeps what it has copied until a user resumes or cancels it.
	MoveFailed MovePhase = "failed"
)

// maxMoveStops is how often a move may stop the instance before it fails.
const maxMoveStops = 5

// VolumeMove is the transfer of a group's volumes to another node.
type VolumeMove struct {
	// To is the target node.
	To string `json:"to"`
	// Generation is that of the copies on the target, and identifies the move.
	Generation int64 `json:"generation"`
	// Phase is copying, waiting (for runs to end), frozen (the instance is stopped) or failed.
	Phase MovePhase `json:"phase"`
	// Attempt grows whenever the move is interrupted or resumed. The steps of an earlier attempt are refused.
	Attempt int `json:"attempt"`
	// Stops is how often the instance was stopped since a user began or resumed the move.
	Stops int `json:"stops,omitempty"`
	// Complete is true while the verified copy waits for the volumes that move with it.
	Complete bool `json:"complete,omitempty"`
	// Reason says why the move was last interrupted, or has failed.
	Reason string `json:"reason,omitempty"`
	// Actor identifies who requested the move.
	Actor string `json:"actor,omitempty"`
	// StartedAt is when the move began.
	StartedAt time.Time `json:"startedAt"`
}

// IsFrozen reports whether a move keeps everything off the volumes. The set may be nil.
func (vs *VolumeSet) IsFrozen() bool {
	return vs != nil && vs.Move != nil && vs.Move.Phase == MoveFrozen
}

func errMoving(vs *VolumeSet) error {
	title := vs.Title(vs.Volumes[0].Name)
	if vs.Move.Phase == MoveFailed {
		return Errorf(Conflict, "volume", title, "has a failed move to node %s", vs.Move.To).
			WithHint("resume it, or cancel it: paceline volume move %s --cancel", title)
	}
	return Errorf(Conflict, "volume", title, "is moving to node %s", vs.Move.To).
		WithHint("wait for the move, or cancel it: paceline volume move %s --cancel", title)
}

// thaw ends the attempt of a move that has not failed, so that the instance can run at the source.
func (vs *VolumeSet) thaw(reason string) {
	m := vs.Move
	if m == nil || m.Phase == MoveFailed {
		return
	}

	m.Phase, m.Reason, m.Complete = MoveCopying, truncateReason(reason), false
	m.Attempt++
	if m.Stops >= maxMoveStops {
		m.Phase = MoveFailed
	}
}

func (vs *VolumeSet) failMove(reason string) {
	vs.thaw(reason)
	if vs.Move != nil {
		vs.Move.Phase = MoveFailed
	}
}

// dropMove gives a move up, and lists what it may have copied.
func (vs *VolumeSet) dropMove(reason string, deleting bool, now time.Time) {
	if vs.Move == nil {
		return
	}

	for _, v := range vs.Volumes {
		vs.Copies = append(vs.Copies, VolumeCopy{
			Name: v.Name, ID: v.ID, Generation: vs.Move.Generation, Node: vs.Move.To, Reason: reason, Deleting: deleting, RetiredAt: now,
		})
	}
	vs.Move = nil
}

// MoveVolumes begins to move all volumes of a group to a node, or resumes a failed move to that node. The volumes
// of the groups that it shares any with move too.
type MoveVolumes struct {
	Group string `json:"group"`
	To    string `json:"to"`
}

// Name implements [Command].
func (MoveVolumes) Name() string { return "MoveVolumes" }

// Apply implements [Command]; its value is the [*VolumeSet]. Repeated during the move, it changes nothing.
func (c MoveVolumes) Apply(tx *Tx) (any, error) {
	vs, err := c.begin(tx)
	if err != nil {
		return nil, err
	}

	for _, other := range tx.companions(c.Group, c.To) {
		if _, err := (MoveVolumes{Group: other.Group, To: c.To}).begin(tx); err != nil {
			return nil, err
		}
	}
	return vs, nil
}

// companions returns the sets that must follow those of a group to a node.
func (s *State) companions(group, to string) []*VolumeSet {
	return slices.DeleteFunc(s.ConnectedSets(group), func(vs *VolumeSet) bool { return vs.Node == "" || vs.Node == to })
}

func (c MoveVolumes) begin(tx *Tx) (*VolumeSet, error) {
	vs, err := tx.volumesToChange(c.Group)
	if err != nil {
		return nil, err
	}
	if vs.Move != nil && vs.Move.To != c.To {
		return nil, errMoving(vs)
	}
	if vs.Move != nil && vs.Move.Phase != MoveFailed {
		return vs, nil
	}
	if err := tx.checkMovable(vs, c.To); err != nil {
		return nil, err
	}

	if vs.Move == nil {
		// A time, so that a state which a restore or a recovery has set back uses no generation again.
		vs.LastGeneration = max(vs.LastGeneration+1, tx.Meta.Time.Unix(), 2)
		vs.Move = &VolumeMove{To: c.To, Generation: vs.LastGeneration, StartedAt: tx.Meta.Time}
	}
	vs.Move.Phase, vs.Move.Stops, vs.Move.Reason = MoveCopying, 0, ""
	vs.Move.Actor = tx.Meta.Actor
	vs.Move.Attempt++

	tx.recordVolume(c.Group, "its volumes are moving from node %s to %s", vs.Node, c.To)
	return tx.storeVolumes(vs), nil
}

// volumesToChange returns a copy of a group's set for a user's command.
func (tx *Tx) volumesToChange(group string) (*VolumeSet, error) {
	if err := cmp.Or(tx.mayTouch("group", group), tx.mayReachSharedData(group)); err != nil {
		return nil, err
	}

	vs, exists := tx.VolumeSets.Get(group)
	if !exists {
		return nil, Errorf(NotFound, "group", short(group), "has no volumes").WithHint("see: paceline volume list")
	}
	return vs.clone(), nil
}

func (s *State) checkMovable(vs *VolumeSet, to string) error {
	if len(vs.Volumes) == 0 {
		return Errorf(NotFound, "group", vs.Group, "has no volumes").WithHint("see: paceline volume list")
	}
	for _, v := range vs.Volumes {
		if v.State != VolumeReady {
			return Errorf(Conflict, "volume", vs.Title(v.Name), "is %s and cannot be moved", v.State).
				WithHint("see: paceline volume get %s", vs.Title(v.Name))
		}
	}

	title := vs.Title(vs.Volumes[0].Name)
	switch {
	case vs.Node == to:
		return Errorf(Conflict, "volume", title, "is on node %s already", to)
	case !s.isUp(vs.Node):
		return Errorf(Conflict, "volume", title, "is on node %s, which is down", vs.Node).
			WithHint("start that node; %s", s.goneNodeHint(title))
	}
	return cmp.Or(vs.checkNoFallback(), vs.checkNoFilesAwaited(), vs.checkCopyLimit(), s.checkMoveTarget(vs, to))
}

func (vs *VolumeSet) checkCopyLimit() error {
	if len(vs.Copies) < MaxVolumeCopies {
		return nil
	}

	oldest := vs.Copies[0]
	return Errorf(Conflict, "group", vs.Group, "has %d retired copies of its volumes", len(vs.Copies)).
		WithHint("delete some first, as in: paceline volume delete %s --copy %s", vs.Title(oldest.Name), oldest.Node)
}

// isUp reports whether a node is a member and not down.
func (s *State) isUp(node string) bool {
	n, exists := s.Nodes.Get(node)
	return exists && n.State != NodeStateDown
}

// checkMoveTarget refuses a node on which the group and its guests could not run.
func (s *State) checkMoveTarget(vs *VolumeSet, to string) error {
	n, err := s.Nodes.Lookup(to)
	if err != nil {
		return err
	}
	if n.State != NodeStateReady {
		return Errorf(Conflict, "node", to, "is %s and accepts no volumes", n.State)
	}
	if err := s.checkNotBeingRemoved(to); err != nil {
		return err
	}

	g, exists := s.Groups.Get(vs.Group)
	if !exists || g.Deleting || len(vs.Attached()) == 0 {
		return nil
	}

	var others []Resources
	for _, name := range append([]string{g.Name}, s.GuestsOf(g.Name)...) {
		g, err := s.livingGroup(name)
		if err != nil {
			continue
		}
		if obstacle := cmp.Or(s.RunObstacle(g, g.Release(), n), s.launchObstacle(g, n, others...)); obstacle != "" {
			return Errorf(Conflict, "node", to, "cannot run group %s: %s", g.Name, obstacle).WithHint("see: paceline node list -o wide")
		}

		if t, err := s.TemplateAt(g.Template, g.Version); err == nil && g.Wanted() > 0 {
			others = append(others, t.Resources)
		}
	}
	return nil
}

// CancelVolumeMove gives up a move that has not switched yet, and those that belong to it. The target deletes what it has copied.
type CancelVolumeMove struct {
	Group string `json:"group"`
}

// Name implements [Command].
func (CancelVolumeMove) Name() string { return "CancelVolumeMove" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c CancelVolumeMove) Apply(tx *Tx) (any, error) {
	vs, err := tx.volumesToChange(c.Group)
	if err != nil {
		return nil, err
	}
	if vs.Move == nil {
		return nil, Errorf(Conflict, "group", c.Group, "has no volume move to cancel").WithHint("see where its volumes are: paceline volume list")
	}

	for _, other := range tx.companions(c.Group, vs.Move.To) {
		if other.Move != nil {
			tx.cancelMove(other.clone())
		}
	}
	return tx.cancelMove(vs), nil
}

func (tx *Tx) cancelMove(vs *VolumeSet) *VolumeSet {
	// Beside a missing source, even a part of the data is worth keeping.
	sourceIsWhole := tx.isUp(vs.Node) && !slices.ContainsFunc(vs.Volumes, func(v Volume) bool { return v.State == VolumeMissing })
	tx.recordVolume(vs.Group, "%s", tx.byActor("the move of its volumes to node "+vs.Move.To+" was canceled", ""))
	vs.dropMove("the partial copy of a canceled move", sourceIsWhole, tx.Meta.Time)
	return tx.storeVolumes(vs)
}

// MoveAttempt identifies one attempt of a move.
type MoveAttempt struct {
	Group      string `json:"group"`
	Generation int64  `json:"generation"`
	Attempt    int    `json:"attempt"`
}

// LookupMove returns the set whose move is at an attempt and has not failed.
func (s *State) LookupMove(a MoveAttempt) (*VolumeSet, error) {
	vs, exists := s.VolumeSets.Get(a.Group)
	if !exists || vs.Move == nil || vs.Move.Generation != a.Generation || vs.Move.Attempt != a.Attempt || vs.Move.Phase == MoveFailed {
		return nil, Errorf(Conflict, "group", a.Group, "has no volume move at attempt %d", a.Attempt)
	}
	return vs, nil
}

// FreezeVolumes stops the group for the final pass of a move. While [State.FreezeWaits] it only
// keeps new runs from starting, and the target proposes it again afterwards.
type FreezeVolumes struct {
	MoveAttempt
}

// Name implements [Command].
func (FreezeVolumes) Name() string { return "FreezeVolumes" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c FreezeVolumes) Apply(tx *Tx) (any, error) {
	old, err := tx.LookupMove(c.MoveAttempt)
	if err != nil {
		return nil, err
	}
	if old.IsFrozen() {
		return old, nil
	}
	if !tx.isUp(old.Node) {
		return nil, Errorf(Conflict, "node", old.Node, "is down")
	}

	vs := old.clone()
	switch err := cmp.Or(tx.checkMoveTarget(vs, vs.Move.To), tx.checkCompanionsFollow(vs)); {
	case err != nil && !tx.isUp(vs.Move.To):
		return nil, err
	case err != nil:
		vs.failMove(err.Error())
	case tx.FreezeWaits(c.Group):
		vs.Move.Phase = MoveWaiting
	default:
		vs.Move.Phase = MoveFrozen
		vs.Move.Stops++
	}

	if *vs.Move == *old.Move {
		return old, nil
	}
	return tx.storeVolumes(vs), nil
}

// FreezeWaits reports whether the move of a group's volumes must not stop their users yet: runs use them or the
// volumes that move with them, or those are still being copied, or the group is a member of a set and must wait its turn.
func (s *State) FreezeWaits(group string) bool {
	hasRuns := func(owner string) bool {
		_, runs := s.VolumeUsers(owner)
		return len(runs) > 0
	}
	isBehind := func(other *VolumeSet) bool { return other.isCopying() || (other.Move != nil && hasRuns(other.Group)) }
	return hasRuns(group) || s.moveAwaitsTurn(group) || slices.ContainsFunc(s.ConnectedSets(group), isBehind)
}

// checkCompanionsFollow refuses a move that would leave behind volumes which some group needs beside these.
func (s *State) checkCompanionsFollow(vs *VolumeSet) error {
	for _, other := range s.companions(vs.Group, vs.Move.To) {
		if other.Move == nil || other.Move.To != vs.Move.To || other.Move.Phase == MoveFailed {
			return Errorf(Conflict, "volume", other.firstTitle(), "must be on the same node, and is not moving there")
		}
	}
	return nil
}

// ThawVolumes ends an attempt of a move, so that the instance can run at the source again.
type ThawVolumes struct {
	MoveAttempt
	Reason string `json:"reason"`
	// Fail says that another attempt would end alike, as with a full disk.
	Fail bool `json:"fail,omitempty"`
}

// Name implements [Command].
func (ThawVolumes) Name() string { return "ThawVolumes" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c ThawVolumes) Apply(tx *Tx) (any, error) {
	vs, err := tx.LookupMove(c.MoveAttempt)
	if err != nil {
		return nil, err
	}

	vs = vs.clone()
	if c.Fail {
		vs.failMove(c.Reason)
	} else {
		vs.thaw(c.Reason)
	}
	if vs.Move.Phase == MoveFailed {
		tx.recordVolume(c.Group, "the move of its volumes to node %s failed: %s", vs.Move.To, vs.Move.Reason)
	}
	return tx.storeVolumes(vs), nil
}

// SwitchVolumes makes the target's copies the volumes. The target proposes it once they are verified
// and synced. Nothing but another move leads back. Volumes that move together switch in one entry, when the last
// of them is complete; the target repeats the command until then.
type SwitchVolumes struct {
	MoveAttempt
}

// Name implements [Command].
func (SwitchVolumes) Name() string { return "SwitchVolumes" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c SwitchVolumes) Apply(tx *Tx) (any, error) {
	vs, err := tx.LookupMove(c.MoveAttempt)
	if err != nil {
		return nil, err
	}
	if !vs.IsFrozen() {
		return nil, Errorf(Conflict, "group", c.Group, "has a volume move that is %s, not frozen", vs.Move.Phase)
	}
	if err := cmp.Or(tx.checkUnused(c.Group), tx.checkMoveTarget(vs, vs.Move.To)); err != nil {
		return nil, err
	}

	companions := tx.companions(c.Group, vs.Move.To)
	if held := tx.holdForCompanions(vs, companions); held != nil {
		return held, nil
	}
	for _, other := range companions {
		if err := cmp.Or(tx.checkUnused(other.Group), tx.checkMoveTarget(other, other.Move.To)); err != nil {
			return nil, err
		}
	}

	for _, other := range companions {
		tx.switchVolumes(other.clone())
	}
	return tx.switchVolumes(vs.clone()), nil
}

// holdForCompanions returns nil if a complete set may switch. Otherwise it lets the set wait, or share the setback of a companion.
func (tx *Tx) holdForCompanions(old *VolumeSet, companions []*VolumeSet) *VolumeSet {
	vs := old.clone()
	switch err := tx.checkCompanionsFollow(vs); {
	case err != nil:
		vs.failMove(err.Error())
	case slices.ContainsFunc(companions, (*VolumeSet).isCopying):
		vs.thaw("the volumes that move with it were interrupted")
	case !slices.ContainsFunc(companions, func(other *VolumeSet) bool { return !other.Move.Complete }):
		return nil
	case vs.Move.Complete:
		return old
	default:
		vs.Move.Complete = true
	}
	return tx.storeVolumes(vs)
}

func (vs *VolumeSet) isCopying() bool { return vs.Move != nil && vs.Move.Phase == MoveCopying }

func (tx *Tx) switchVolumes(vs *VolumeSet) *VolumeSet {
	for k, v := range vs.Volumes {
		vs.retire(v, fmt.Sprintf("moved to node %s", vs.Move.To), false, tx.Meta.Time)
		vs.Volumes[k].Generation = vs.Move.Generation
	}
	tx.recordVolume(vs.Group, "its volumes have moved from node %s to %s", vs.Node, vs.Move.To)
	vs.Node, vs.Move, vs.Prepared = vs.Move.To, nil, VolumePreparation{}
	return tx.storeVolumes(vs)
}
