package fsm

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// RunState is a step of a run's life. Only a run whose command is known not to have begun
// goes back to pending, so no command begins twice.
//
//	pending ⇄ planned ─► starting ─► running ─► stopping
//	   │ ▲───────│──────────┤           │          │
//	   └─────────┴► canceled└───────────┴──────────┴─► succeeded, failed, unknown
type RunState string

// The states of a run.
const (
	// RunPending has no node yet.
	RunPending RunState = "pending"
	// RunPlanned has a node, which has not claimed it.
	RunPlanned = RunState(Planned)
	// RunStarting is claimed: its command may have begun.
	RunStarting = RunState(Starting)
	// RunRunning has a live process or container.
	RunRunning = RunState(Running)
	// RunStopping has been told to end.
	RunStopping = RunState(Stopping)
	// RunSucceeded has ended by itself with exit status 0.
	RunSucceeded RunState = "succeeded"
	// RunFailed has another exit status, was stopped, or could not start.
	RunFailed RunState = "failed"
	// RunCanceled was given up before a node claimed it.
	RunCanceled RunState = "canceled"
	// RunUnknown may have done all, some or none of its work.
	RunUnknown RunState = "unknown"
)

// Terminal reports whether the state is an end.
func (s RunState) Terminal() bool { return !s.Unclaimed() && !s.Claimed() }

// Unclaimed reports whether the run waits for a node to begin it.
func (s RunState) Unclaimed() bool { return s == RunPending || s == RunPlanned }

// Claimed reports whether a node is at work on the run.
func (s RunState) Claimed() bool { return s == RunStarting || s == RunRunning || s == RunStopping }

const (
	defaultRunTimeout = time.Hour
	maxRunTimeout     = 24 * time.Hour
	// keptRuns is how many of its newest runs a group keeps, and how many may be under way.
	keptRuns = 20
	// maxRunFaults is how often a run is placed again because a node could not start it.
	maxRunFaults = 3
)

// RunSpec is a command that runs once, with the program, settings and secrets of a template version.
type RunSpec struct {
	// Command is the executable, specified as in a template, and its arguments. It runs without a shell.
	Command []string `json:"command,omitempty"`
	// OwnCommand takes the place of Command: it runs what an instance would run, such as the image's own command. It
	// is for the runFirst of a job: a group with maxSize 0, which runs once for each version.
	// A one-off run may have it too.
	OwnCommand bool `json:"ownCommand,omitempty"`
	// Args replace the template's args, and need OwnCommand. A container keeps its entry point.
	Args []string `json:"args,omitempty"`
	// Timeout is how long the command may run before it is stopped; 1h by default, 24h at most.
	Timeout Duration `json:"timeout,omitzero"`
	// Resources are the run's limits, which it also reserves on its node. Omitted ones are the template's.
	Resources Resources `json:"resources,omitzero"`
}

// ownCommandText is what people read in place of the command of a run with OwnCommand.
const ownCommandText = "the template's own command"

// CommandLine returns the command for people to read.
func (s RunSpec) CommandLine() string {
	switch {
	case len(s.Args) > 0:
		return strings.Join(s.Args, " ")
	case s.OwnCommand:
		return ownCommandText
	}
	return strings.Join(s.Command, " ")
}

// program names what the run executes, for the audit trail. Even the first of Args may be confidential.
func (s RunSpec) program() string {
	if s.OwnCommand {
		return ownCommandText
	}
	return s.Command[0]
}

// Template returns a template that runs the command in the place of t's own, without a check or a fixed port.
func (s RunSpec) Template(t *Template) *Template {
	once := *t
	if !s.OwnCommand {
		once.Command, once.Args = s.Command[0], s.Command[1:]
	}
	if len(s.Args) > 0 {
		once.Args = s.Args
	}
	once.HealthCheck, once.Networking, once.RunFirst = nil, nil, nil
	once.TrafficCheck, once.CatchUpCheck = nil, nil
	once.Resources = Resources{
		CPU:        cmp.Or(s.Resources.CPU, t.Resources.CPU),
		MemoryMiB:  cmp.Or(s.Resources.MemoryMiB, t.Resources.MemoryMiB),
		StorageGiB: cmp.Or(s.Resources.StorageGiB, t.Resources.StorageGiB),
	}
	return &once
}

// validate checks the command by the rules that hold for t's own at every level. prefix stands before the names of its fields.
func (s RunSpec) validate(f *fieldErrors, prefix string, t *Template) {
	f.span(prefix+"timeout", s.Timeout, maxRunTimeout)
	f.resources(prefix+"resources", s.Resources)
	switch {
	case t.Driver != "process" && t.Driver != DriverDocker:
		f.add(prefix+"command", "needs the driver process or docker; the driver %s cannot tell how a command has ended", t.Driver)
	case s.OwnCommand:
		f.check(len(s.Command) == 0, prefix+"command", "cannot be combined with ownCommand")
		s.validateArgs(f, prefix+"args", t)
	case len(s.Args) > 0:
		f.add(prefix+"args", "need ownCommand; the arguments of another command are a part of command")
	case len(s.Command) == 0 || s.Command[0] == "":
		f.add(prefix+"command", "is required")
	default:
		var found fieldErrors
		s.Template(t).validateCommand(&found, maxArg)
		for _, e := range found.list {
			f.check(e.Field == "artifact", prefix+"command", "%s", e.Message)
		}
	}
}

// validateArgs checks Args by the rules for the template's own.
func (s RunSpec) validateArgs(f *fieldErrors, field string, t *Template) {
	if len(s.Args) == 0 {
		return
	}

	var found fieldErrors
	s.Template(t).validateCommand(&found, t.environmentRules(LevelApplications).longest)
	for _, e := range found.list {
		f.check(!strings.HasPrefix(e.Field, "args"), field, "%s", e.Message)
	}
}

// Run is a one-off execution of a command for a group. It serves no requests and does not count toward the group's
// size.
type Run struct {
	// ID is the run's sequence number within its group.
	ID    int    `json:"id"`
	Group string `json:"group"`
	// Actor identifies who requested the run.
	Actor string `json:"actor,omitempty"`
	// Release is the release that provides the program, settings and secrets.
	Release Release `json:"release"`
	RunSpec
	// User replaces the user of the template's container, but does not become the owner of its volumes.
	User string `json:"user,omitempty"`
	// First is true if this is the runFirst of its version.
	First bool `json:"first,omitempty"`
	// Cron is the name of the cron whose command this is.
	Cron string `json:"cron,omitempty"`
	// ScheduledAt is the time for which the cron has scheduled the run; omitted if a user started it.
	ScheduledAt time.Time `json:"scheduledAt,omitzero"`
	// StartBy is when a scheduled run is canceled unless a node has claimed it.
	StartBy time.Time `json:"startBy,omitzero"`
	// Interactive is true if the command is connected to the console of its creator. It starts once that has attached, and has no log.
	Interactive bool `json:"interactive,omitempty"`
	// State is pending, planned, starting, running, stopping, succeeded, failed, canceled or unknown.
	State RunState `json:"state"`
	// Reason says why the run is in its state.
	Reason string `json:"reason,omitempty"`
	// ExitCode is the exit status, or 128 plus the number of a signal; absent if there is none.
	ExitCode *int `json:"exitCode,omitempty"`
	// NotBegun is true if the cluster could not start the command, so it has done nothing. It is recorded at feature
	// level 12 and later.
	NotBegun bool `json:"notBegun,omitempty"`
	// Answer is the user's decision on a runFirst that did not succeed: retry or accept.
	Answer RunAnswer `json:"answer,omitempty"`
	// Node is where it runs.
	Node string `json:"node,omitempty"`
	// Instance is the run's instance ID on its node. GET /v1/instances/{instance}/logs returns its output.
	Instance string `json:"instance,omitempty"`
	// Term is the Raft term in which the run was placed.
	Term uint64 `json:"term,omitempty"`
	// FaultyNodes are the nodes that could not start the run.
	FaultyNodes []string  `json:"faultyNodes,omitempty"`
	CreatedAt   time.Time `json:"createdAt"`
	// PlacedAt is when the run was assigned to a node. The timeout starts then.
	PlacedAt time.Time `json:"placedAt,omitzero"`
	// EndedAt is when it ended.
	EndedAt time.Time `json:"endedAt,omitzero"`
	// FirstRevision is the revision that it was created with.
	FirstRevision uint64 `json:"firstRevision"`
	Revision      uint64 `json:"revision"`
}

var runTable = tableSpec[Run]{Name: TableRuns, Noun: "run", Key: (*Run).key}

func (r *Run) key() string { return seqKey(r.Group, uint64(r.ID)) }

func (r *Run) revision() *uint64 { return &r.Revision }

// Title names the run and its command, as in "run 3 (bin/web migrate)".
func (r *Run) Title() string {
	return fmt.Sprintf("run %d (%.80s)", r.ID, r.CommandLine())
}

func (r *Run) stopHint() string {
	return fmt.Sprintf("wait for its end, or stop it: paceline runs stop %s %d", r.Group, r.ID)
}

// IsDone reports whether the run has succeeded, or a person takes it as done.
func (r *Run) IsDone() bool { return r.State == RunSucceeded || r.Answer == AcceptRun }

// holdsRollouts reports whether the run is a runFirst that may still be at work.
func (r *Run) holdsRollouts() bool {
	return r.First && (r.State.Claimed() || r.State == RunUnknown && r.Answer == "")
}

// LookupRun returns a run of a group.
func (s *State) LookupRun(group string, id int) (*Run, error) {
	if r, ok := s.Runs.Get(seqKey(group, uint64(id))); ok {
		return r, nil
	}
	return nil, Errorf(NotFound, "group", group, "has no run %d", id).WithHint("see: paceline runs list %s", group)
}

// RunByInstance returns the run that has an id on a node, or nil.
func (s *State) RunByInstance(id string) *Run {
	r, _ := find(&s.Runs, func(r *Run) bool { return r.Instance == id && id != "" })
	return r
}

// InstanceOrRun returns an instance, or a run in the form of one: agents and logs treat both alike.
func (s *State) InstanceOrRun(id string) (*Instance, error) {
	i, err := s.Instances.Lookup(id)
	if err == nil {
		return i, nil
	}
	r := s.RunByInstance(id)
	if r == nil {
		return nil, err
	}
	i = &Instance{
		ID: id, Group: r.Group, Template: r.Release.Template, Version: r.Release.Version, Rollout: r.Release.Rollout,
		Node: r.Node, State: InstanceState(r.State), Health: Unknown, Term: r.Term,
	}
	if r.State.Terminal() {
		i.State = Stopped
	}
	if n, ok := s.Nodes.Get(r.Node); ok {
		i.Zone = n.Zone
	}
	return i, nil
}

// LivingRuns lists the runs of a group that have not ended.
func (s *State) LivingRuns(group string) (list []*Run) {
	for _, r := range s.Runs.Prefix(group + "/") {
		if !r.State.Terminal() {
			list = append(list, r)
		}
	}
	return list
}

// addRun stores a pending run, and drops the old ones that no rollout or version needs.
func (tx *Tx) addRun(r Run) *Run {
	r.ID = tx.nextRunID(r.Group)
	r.Actor, r.State, r.CreatedAt, r.Timeout = tx.Meta.Actor, RunPending, tx.Meta.Time, r.Timeout.Or(defaultRunTimeout)
	tx.dropOldRuns(&r)

	r.FirstRevision = tx.State.revision + 1
	return tx.put(&tx.State.Runs, &r)
}

// moveRun stores a run in another state. Its end is progress for the rollout that waits for it.
func (tx *Tx) moveRun(r *Run, to RunState, reason string) *Run {
	tx.notifyFailedRun(r, to, reason)
	tx.recordCronRun(r, to, reason)
	if awaited := tx.AwaitedRun(r.Group); to.Terminal() && awaited != nil && awaited.ID == r.ID {
		tx.edit(&tx.State.Rollouts, tx.ActiveRollout(r.Group), func(o *Rollout) { o.ProgressAt, o.Waiting = tx.Meta.Time, "" })
	}
	return tx.edit(&tx.State.Runs, r, func(r *Run) {
		if r.State, r.Reason = to, reason; to == RunPending {
			r.Node, r.Instance, r.PlacedAt = "", "", time.Time{}
		} else if to.Terminal() {
			r.EndedAt = tx.Meta.Time
		}
	})
}

// reportRun records what a node says about one of its runs, and reports whether it counted.
func (tx *Tx) reportRun(node string, report InstanceReport) bool {
	switch r, to := tx.RunByInstance(report.ID), RunState(report.State); {
	case r == nil || r.Node != node:
		return false
	case r.State == RunPlanned && to == RunStarting && tx.wantsRun(r), r.State == RunStarting && to == RunRunning:
		tx.moveRun(r, to, "")
	case r.State == RunStarting && to == RunStarting && report.Reason != "" && tx.Level() >= LevelOperations:
		tx.moveRun(r, to, fmt.Sprintf("%.*s", maxReason, report.Reason)) // what its launch waits for
	case r.State.Claimed() && report.State.Terminal():
		tx.endRun(*r, report)
	default:
		return false
	}
	return true
}

// endRun records the end of a claimed run. Without proof of anything else, its outcome is unknown.
func (tx *Tx) endRun(r Run, report InstanceReport) {
	to, reason, stopped := RunUnknown, fmt.Sprintf("%.*s", maxReason, report.Reason), r.State == RunStopping
	if stopped {
		reason = r.Reason + "; " + reason
	}
	switch r.ExitCode = report.ExitCode; {
	case report.NotBegun && report.NodeFault && r.State == RunStarting && len(r.FaultyNodes) < maxRunFaults:
		to, r.FaultyNodes = RunPending, append([]string{r.Node}, r.FaultyNodes...)
	case report.NotBegun, r.ExitCode != nil && *r.ExitCode != 0:
		to, r.NotBegun = RunFailed, report.NotBegun && !stopped && tx.Level() >= LevelSafeguards
	case r.ExitCode != nil && !stopped: // many programs answer a signal with status 0, finished or not
		to = RunSucceeded
	}
	tx.moveRun(&r, to, reason)
}

// loseRuns gives up the runs of a node that is gone. One that it has not claimed gets another node.
func (tx *Tx) loseRuns(node string) {
	for _, key := range tx.Runs.Keys("") {
		switch r, _ := tx.Runs.Get(key); {
		case r.Node != node:
		case r.State == RunPlanned:
			tx.moveRun(r, RunPending, "node "+node+" is down")
		case r.State.Claimed():
			tx.moveRun(r, RunUnknown, "node "+node+" was lost")
		}
	}
}

// checkNoMigration refuses a restore while a runFirst is at work. Its node would stop it halfway, and no
// rollout would ask about it. One that was told to stop is no obstacle, so a restore is always possible.
func (s *State) checkNoMigration() error {
	for _, r := range s.Runs.All() {
		if r.First && r.State.Claimed() && r.State != RunStopping {
			return Errorf(Conflict, "group", r.Group, "has %s at work, which a restore would cut short", r.Title()).WithHint("%s", r.stopHint())
		}
	}
	return nil
}

// loseRestoredRuns gives up the living runs of a restored snapshot: even a pending one may have run since it was taken.
func (tx *Tx) loseRestoredRuns() {
	for group := range tx.Groups.All() {
		for _, r := range tx.LivingRuns(group) {
			tx.moveRun(r, RunUnknown, "the state was restored from a snapshot")
		}
	}

	for _, r := range collect(tx.Runs.All()) {
		if r.NotBegun { // it may have been retried since
			tx.edit(&tx.State.Runs, r, func(r *Run) { r.NotBegun = false })
		}
	}
}

// StartRun asks for a run. It takes the right to change the group's template, whose secrets the command can read.
type StartRun struct {
	Group string `json:"group"`
	RunSpec
	// Version is one of the group's template; 0 for the group's own.
	Version int `json:"version,omitempty"`
	// Interactive makes the run wait for its creator's [OpenConsole].
	Interactive bool `json:"interactive,omitempty"`
	// User replaces the user of the template's container.
	User string `json:"user,omitempty"`
}

// Name implements [Command].
func (StartRun) Name() string { return "StartRun" }

// Apply implements [Command]; its value is the [*Run].
func (c StartRun) Apply(tx *Tx) (any, error) {
	g, err := tx.livingGroup(c.Group)
	if err != nil {
		return nil, err
	}
	release := g.Release()
	if c.Version != 0 && c.Version != g.Version {
		release = Release{Template: g.Template, Version: c.Version}
	}
	t, err := tx.TemplateAt(release.Template, release.Version)
	if err := cmp.Or(tx.mayTouch("template", g.Template), tx.resolveVersion(&Group{Template: g.Template, Version: release.Version}), err); err != nil {
		return nil, err
	}
	var f fieldErrors
	c.validate(&f, "", t)
	f.check(!c.OwnCommand || tx.Level() >= LevelApplications, "ownCommand", "is only for runFirst")
	tx.validateCommandUser(&f, c.User, g.Name, t)
	if err := cmp.Or(f.err("run", ""), tx.mayJoin(t.SecurityGroups), tx.secretsExist(t), tx.checkLinks(t), tx.CheckMounts(g.Name, release)); err != nil {
		return nil, err
	}
	if err := tx.checkRootOfRun(c.User, g, t); err != nil {
		return nil, err
	}
	if err := tx.useArtifact(c.Template(t)); err != nil {
		return nil, err
	}
	if tx.countOwnRuns(g.Name) >= keptRuns {
		return nil, Errorf(Conflict, "group", g.Name, "has %d runs under way, which is the most", keptRuns).WithHint("see: paceline runs list %s", g.Name)
	}
	return tx.addRun(Run{Group: g.Name, Release: release, RunSpec: c.RunSpec, User: c.User, Interactive: c.Interactive}), nil
}

// PlaceRun gives a pending run its node. The reconciler proposes it.
type PlaceRun struct {
	Group string `json:"group"`
	Run   int    `json:"run"`
	Launch
	Term uint64 `json:"term"`
}

// Name implements [Command].
func (PlaceRun) Name() string { return "PlaceRun" }

// Apply implements [Command]; its value is the [*Run].
func (c PlaceRun) Apply(tx *Tx) (any, error) {
	r, err := tx.LookupRun(c.Group, c.Run)
	if err := cmp.Or(tx.fence("group", c.Group, c.Term), err); err != nil {
		return nil, err
	}
	if !tx.MayPlace(r) {
		return nil, Errorf(Conflict, "group", c.Group, "has run %d, which is %s and may not begin now", r.ID, r.State)
	}
	if n, ok := tx.Nodes.Get(c.Node); !ok || !tx.AcceptsLaunches(n, c.Group) {
		return nil, Errorf(Conflict, "node", c.Node, "is not ready to take run %d", r.ID)
	}
	if _, err := tx.InstanceOrRun(c.ID); err == nil || c.ID == "" {
		return nil, Errorf(Conflict, "instance", c.ID, "exists already")
	}
	if err := tx.checkManualLaunchesSince(c.Launch); err != nil {
		return nil, err
	}
	if err := tx.CheckRunMayUseVolumes(c.Group, r.Release); err != nil {
		return nil, err
	}
	if err := tx.checkDumpsLoaded(c.Group, true); err != nil && !tx.IsLoadRun(r) {
		return nil, err
	}
	if err := tx.placeOnVolumes(c.Group, c.Node); err != nil {
		return nil, err
	}
	return tx.edit(&tx.State.Runs, r, func(r *Run) {
		r.State, r.Reason, r.Node, r.Instance, r.Term, r.PlacedAt = RunPlanned, "", c.Node, c.ID, c.Term, tx.Meta.Time
	}), nil
}

// StopRun ends a run by its template's stop rule. It changes nothing about one that is ending or has ended.
type StopRun struct {
	Group string `json:"group"`
	Run   int    `json:"run"`
	// Cause and Term are the reconciler's; a user has neither.
	Cause string `json:"cause,omitempty"`
	Term  uint64 `json:"term,omitempty"`
}

// Name implements [Command].
func (StopRun) Name() string { return "StopRun" }

// Apply implements [Command]; its value is the [*Run].
func (c StopRun) Apply(tx *Tx) (any, error) {
	r, err := tx.LookupRun(c.Group, c.Run)
	if err == nil && c.Term != 0 {
		err = tx.fence("group", c.Group, c.Term)
	}
	switch cause := cmp.Or(c.Cause, tx.byActor("stopped", "")); {
	case err != nil:
		return nil, err
	case r.State.Unclaimed():
		next := *r
		if c.Term != 0 {
			tx.notifyOfRun(r, "did not start", cause)
			next.NotBegun = tx.Level() >= LevelSafeguards
		}
		return tx.moveRun(&next, RunCanceled, cause), nil
	case r.State == RunStarting, r.State == RunRunning:
		return tx.moveRun(r, RunStopping, cause), nil
	}
	return r, nil
}
