package fsm

import (
	"cmp"
	"reflect"
	"slices"
)

// MaxApplied bounds the resources that one [ApplyDescriptions] describes or deletes.
const MaxApplied = 1000

// ApplyDescriptions writes and deletes several resources: all of them, or none. It is
// proposed from [LevelCanaries] on. The Op of an error is the [Ref] of the resource that caused it.
type ApplyDescriptions struct {
	Templates []PutTemplate `json:"templates,omitempty"`
	Groups    []PutGroup    `json:"groups,omitempty"`
	Policies  []PutPolicy   `json:"policies,omitempty"`
	Crons     []PutCron     `json:"crons,omitempty"`
	Keyspaces []PutKeyspace `json:"keyspaces,omitempty"`
	Notifiers []PutNotifier `json:"notifiers,omitempty"`
	Pools     []PutNodePool `json:"pools,omitempty"`

	BackupSchedules []PutBackupSchedule `json:"backupSchedules,omitempty"`
	// ACME has the settings that users set, without the key.
	ACME *ACMESettings `json:"acme,omitempty"`

	// Secrets are stored before everything else; from [LevelDefaults] on.
	Secrets []AppliedSecret `json:"secrets,omitempty"`

	// Reshards begin after the writes of their keyspaces, which must be among Keyspaces.
	Reshards []BeginReshard `json:"reshards,omitempty"`
	Delete   []Ref          `json:"delete,omitempty"`
	// Plan, if given, refuses changes that have another hash.
	Plan string `json:"plan,omitempty"`
}

// Name implements [Command].
func (ApplyDescriptions) Name() string { return "ApplyDescriptions" }

// Apply implements [Command]; its value is the [*Plan].
func (c ApplyDescriptions) Apply(tx *Tx) (any, error) {
	steps, err := c.steps(tx.Level())
	if err != nil {
		return nil, err
	}
	if err := c.checkKeepsAddresses(tx.State); err != nil {
		return nil, err
	}
	secrets, err := c.storeSecrets(tx)
	if err != nil {
		return nil, err
	}
	a := applier{tx: tx, reshards: c.Reshards, scaled: map[string]bool{}, resized: map[string]bool{}}
	tx.pending, tx.declaredPorts = map[Ref]bool{}, c.declaredPorts()
	defer func() { tx.pending, tx.declaredPorts, tx.created = nil, nil, false }()
	for _, s := range steps {
		tx.pending[s.Ref] = s.put != nil && !a.isStored(s)
	}
	for _, p := range c.Policies {
		if p.Policy.Mode != ModeShadow {
			a.scaled[p.Policy.Group] = true
		}
	}
	var ports []groupPorts
	for _, p := range c.Groups {
		ports = append(ports, tx.portsOf(p.Group.Name))
	}
	plan, mark := &Plan{Items: make([]PlanItem, len(steps))}, len(tx.changes)
	for k, s := range steps {
		plan.Items[k] = PlanItem{Ref: s.Ref, Result: PlanUnchanged}
		if err := a.take(s, &plan.Items[k]); err != nil {
			return nil, locate(err, s.Ref)
		}
		delete(tx.pending, s.Ref)
	}
	for _, p := range c.Groups {
		if !a.keepsDesired(p) {
			tx.keepSize(p.Group.Name)
		}
		if err := tx.linkSenders(p.Group.Name); err != nil {
			return nil, locate(err, Ref{KindGroup, p.Group.Name})
		}
	}
	for _, before := range ports {
		if err := tx.checkNewPorts(before); err != nil {
			return nil, locate(err, Ref{KindGroup, before.group})
		}
	}
	if err := cmp.Or(plan.checkLinks(tx.State), c.checkPrunedOwners(tx.State)); err != nil {
		return nil, err
	}
	for k, i := range plan.Items {
		if i.Kind == KindTemplate && i.Result == PlanChanged {
			plan.Items[k].explainOutdated(tx.State)
		}
	}
	for _, r := range tx.runAgainOnEmptyVolumes(mark) {
		plan.explainRerun(tx.State, r)
	}
	plan.Items = slices.Insert(plan.Items, 0, secrets...)
	return plan, plan.seal(tx.State, c.Plan)
}

// locate returns an error with the resource that caused it as its Op.
func locate(err error, cause Ref) error {
	located := *asError(err)
	located.Op = cause.String()
	return &located
}

// Preview returns what the command would do to a state if an actor proposed it.
func (c ApplyDescriptions) Preview(s *State, actor string) (*Plan, error) {
	_, res, err := s.rehearse(c, actor)
	plan, _ := res.Value.(*Plan)
	return plan, err
}

// rehearse applies a command to a copy of the state, and returns the copy.
func (s *State) rehearse(c Command, actor string) (*State, Result, error) {
	sealed, err := Seal(c, actor, "") // the limit of size, and the same values as from the log
	if err != nil {
		return nil, Result{}, err
	}

	tx := &Tx{State: s.fork(), Meta: Meta{Index: s.index + 1, Term: s.term, Time: s.time}}
	res, err := tx.applyOne(sealed)
	return tx.State, res, err
}

// steps puts the writes and deletions in order, whatever their order in the files.
func (c ApplyDescriptions) steps(level int) (steps []applyStep, err error) {
	for _, k := range kinds {
		if !k.isDescribed() {
			continue
		}
		for _, s := range k.puts(&c) {
			s.Kind = k.Name
			steps = append(steps, s)
		}
	}
	for _, r := range c.Delete {
		steps = append(steps, applyStep{Ref: r})
	}

	seen := map[Ref]bool{}
	for _, s := range steps {
		switch k := describedKind(s.Kind); {
		case k == nil, k.Level > max(level, LevelCanaries):
			return nil, ErrUnknownKind(s.Kind)
		case s.put == nil && !k.Prunable:
			return nil, Errorf(Invalid, s.Kind, short(s.Name), "cannot be pruned")
		case seen[s.Ref]:
			return nil, Errorf(Invalid, s.Kind, short(s.Name), "is named twice").WithHint("describe it once, or prune it once, but not both")
		}
		seen[s.Ref] = true
	}
	slices.SortFunc(steps, func(a, b applyStep) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a.Name, b.Name)) })
	return steps, CheckApplied(len(steps))
}

// ErrUnknownKind is the error for a kind that files cannot describe.
func ErrUnknownKind(kind string) error {
	return Errorf(Invalid, "kind", short(kind), "must be template, group, policy or keyspace")
}

// CheckApplied refuses more than [MaxApplied] resources.
func CheckApplied(n int) error {
	if n <= MaxApplied {
		return nil
	}
	return Errorf(TooLarge, "plan", "", "has %d resources, at most %d are allowed", n, MaxApplied).WithHint("apply the files in parts, and prune by name")
}

// applyStep writes a resource, or deletes it if put is nil.
type applyStep struct {
	Ref
	put write
}

// write is a command, or another change that is only made as a part of one.
type write interface {
	Apply(tx *Tx) (any, error)
}

// rank orders steps. Deletions come first and make room, except those of templates, which groups must leave first.
func (s applyStep) rank() int {
	rank := slices.Index(kinds, describedKind(s.Kind))
	switch {
	case s.put != nil:
		return rank
	case s.Kind == KindTemplate:
		return len(kinds)
	}
	return -rank
}

// applier takes the steps of one [ApplyDescriptions].
type applier struct {
	tx       *Tx
	reshards []BeginReshard
	scaled   map[string]bool // groups with a described policy that is not in shadow
	resized  map[string]bool // groups whose limits have changed
}

// isStored reports whether a template or policy is described exactly as it is. It is not checked
// again then: a secret may be gone since, and an export must still have an empty plan.
func (a applier) isStored(s applyStep) bool {
	switch old := a.tx.describedRow(s.Ref).(type) {
	case *Template:
		return old.sameSpec(new(s.put.(PutTemplate).Template))
	case *Policy:
		return reflect.DeepEqual(policyKind.describe(old), policyKind.describe(s.put.(PutPolicy).Policy.withDefaults()))
	}
	return false
}

func (a applier) take(s applyStep, i *PlanItem) error {
	switch put := s.put.(type) {
	case nil:
		return a.delete(i)
	case PutGroup:
		return a.writeGroup(put, i)
	case PutKeyspace:
		return a.writeKeyspace(put, i)
	case PutCron:
		if _, err := a.tx.livingGroup(s.Scope()); err != nil {
			return asError(err).WithHint("describe the group as well, or drop cron %s", s.Name)
		}
	case PutPolicy:
		if _, err := a.tx.livingGroup(s.Scope()); err != nil {
			return asError(err).WithHint("describe the group as well, or drop policy %s", s.Name)
		}
		if a.resized[s.Scope()] { // it must fit the new limits
			return a.write(put, i, "")
		}
	}
	if !a.tx.pending[s.Ref] {
		return nil
	}
	return a.write(s.put, i, "")
}

// write applies a command and notes what it has changed, except one ignored field. A
// write that changes nothing is undone, so that it leaves no revision and no event.
func (a applier) write(put write, i *PlanItem, ignored string) error {
	k := describedKind(i.Kind)
	old, mark, revision := a.tx.describedRow(i.Ref), len(a.tx.changes), a.tx.State.revision
	row, err := put.Apply(a.tx)
	if err != nil {
		return err
	}
	before, after := k.describe(old), k.describe(row)
	delete(before, ignored)
	delete(after, ignored)
	if reflect.DeepEqual(before, after) && !a.tx.changedVolumesSince(mark) {
		a.tx.rollback(mark, revision)
		return nil
	}
	i.noteWrite(old, row, before, after)
	return nil
}

// noteWrite records that row has replaced old, which is nil for a new resource. before and after describe them.
func (i *PlanItem) noteWrite(old, row any, before, after map[string]any) {
	i.Result, i.Changes, i.facts = PlanChanged, Compare(before, after), []any{before, after}
	if old == nil {
		i.Result = PlanCreated
	}
	describedKind(i.Kind).explainWrite(i, old, row)
}

// keepsDesired reports whether a group's description names no size, or one that its policies overrule.
func (a applier) keepsDesired(put PutGroup) bool {
	return put.KeepDesired || a.scaled[put.Group.Name] || a.tx.isAutoscaled(put.Group.Name, a.tx.pending)
}

func (a applier) writeGroup(put PutGroup, i *PlanItem) error {
	old, exists := a.tx.Groups.Get(i.Name)
	if exists && !put.KeepDesired && a.keepsDesired(put) {
		if put.KeepDesired = true; put.Group.Desired != old.Desired {
			i.say("desired %d is ignored: its policies choose the size", put.Group.Desired)
		}
	}
	volumes, _ := a.tx.VolumeSets.Get(i.Name)
	_, hadData := a.tx.DurableData(i.Name)
	last, ignored := a.tx.LastRollout(i.Name), ""
	if put.KeepDesired {
		ignored = "desired"
	}
	if err := a.write(put, i, ignored); err != nil {
		return err
	}
	g, _ := a.tx.Groups.Get(i.Name)
	a.resized[i.Name] = exists && (g.MinSize != old.MinSize || g.MaxSize != old.MaxSize)
	i.explainInternal(old, g, put.Group.Service)
	i.explainProject(old, g)
	if failed := a.tx.retryUnbegunRun(i.Name); failed != nil {
		i.explainRetry(failed)
		last = a.tx.LastRollout(i.Name)
	}
	i.explainRollout(a.tx.State, g, last)
	i.explainVolumes(a.tx.State, old, volumes)
	if i.Result != PlanUnchanged {
		i.explainDurable(a.tx.State, old, hadData)
		i.group = g
		i.template, _ = a.tx.TemplateAt(g.Template, g.Version) // the write has found it
	}
	return nil
}

// writeKeyspace also begins the keyspace's reshard, if the command has one.
func (a applier) writeKeyspace(put PutKeyspace, i *PlanItem) error {
	old, exists := a.tx.Keyspaces.Get(i.Name)
	if err := a.write(put, i, ""); err != nil {
		return err
	}

	at := slices.IndexFunc(a.reshards, func(r BeginReshard) bool { return r.Keyspace == i.Name })
	if at < 0 {
		return nil
	}

	begin := a.reshards[at]
	written, _ := a.tx.Keyspaces.Get(i.Name)
	if exists && begin.IfRevision == old.Revision { // the write has kept the layout
		begin.IfRevision = written.Revision
	}
	if _, err := begin.Apply(a.tx); err != nil {
		return err
	}
	if written.IsResharding() || written.hasLayout(begin.To) {
		return nil
	}

	before, after := keyspaceKind.describe(old), keyspaceKind.describe(written.WithLayout(begin.To))
	i.Result, i.Changes, i.facts = PlanChanged, Compare(before, after), []any{before, after}
	return nil
}

func (a applier) delete(i *PlanItem) error {
	k := describedKind(i.Kind)
	old, mark := a.tx.describedRow(i.Ref), len(a.tx.changes)
	_, err := k.deletion(i.Name).Apply(a.tx)
	if i.Kind == KindTemplate && KindOf(err) == Conflict { // a deleted group needs it until its instances have ended
		i.Result = PlanKept
		i.say("stays for now: it %s", asError(err).Message)
		return nil
	}
	if err != nil || len(a.tx.changes) == mark {
		return err
	}
	before := k.describe(old)
	delete(before, "desired")
	i.Result, i.facts = PlanDeleted, []any{before}
	k.explainDeletion(i, a.tx.State, old)
	return nil
}
