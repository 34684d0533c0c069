package fsm

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Cron runs a command of a group on a schedule. Each start is an ordinary run of the group's last good version.
type Cron struct {
	Group string `json:"group"`
	Name  string `json:"name"`
	// At is a cron expression: minute, hour, day of month, month and day of week, such as "0 3 * * *". A name such
	// as "@daily" is stored as its five fields.
	At string `json:"at"`
	// TimeZone is the time zone of At, such as "Europe/Berlin"; UTC by default.
	TimeZone string `json:"timeZone,omitempty"`
	// Command is the executable, specified as in a template, and its arguments. It runs without a shell.
	Command []string `json:"command"`
	// Timeout is how long the command may run before it is stopped; 1h by default, 24h at most.
	Timeout Duration `json:"timeout,omitzero"`
	// Resources are the limits of each run, which it also reserves on its node. Omitted ones are the template's.
	Resources Resources `json:"resources,omitzero"`
	// Deadline is how late a run may start, from 10s to 24h; 1h by default. After that the start is missed.
	Deadline Duration `json:"deadline,omitzero"`
	// Overlap lets a run start while an earlier one is still running. By default such a start is skipped.
	Overlap bool `json:"overlap,omitempty"`
	// Paused stops scheduled starts. They are not made up when the cron is resumed.
	Paused bool `json:"paused,omitempty"`

	// Status is what the cluster has recorded about the cron's starts.
	Status    CronStatus `json:"status,omitzero"`
	CreatedAt time.Time  `json:"createdAt,omitzero"`
	Revision  uint64     `json:"revision,omitempty"`
}

// CronStatus is what the cluster has recorded about a cron.
type CronStatus struct {
	// ScheduledUntil is the time up to which all starts have been handled. No start at or before it is made again.
	ScheduledUntil time.Time `json:"scheduledUntil,omitzero"`
	// RestoredAt is when the state was last restored or recovered. Earlier starts may have run, and are not made up.
	RestoredAt time.Time `json:"restoredAt,omitzero"`
	// BlockedSince is when the leader found ScheduledUntil or RestoredAt ahead of the nodes' clocks; omitted if they are not.
	BlockedSince time.Time `json:"blockedSince,omitzero"`
	// Unparsable is true while the leader cannot parse the expression or the time zone, although the API accepted them.
	Unparsable bool `json:"unparsable,omitempty"`

	// Results are the last 10 results, newest first. A run has none until it ends.
	Results []CronResult `json:"results,omitempty"`
	// Totals counts all results.
	Totals CronTotals `json:"totals,omitzero"`
	// LastSuccessAt is when a run last succeeded.
	LastSuccessAt time.Time `json:"lastSuccessAt,omitzero"`
	// LastFailure is the newest scheduled start that failed, was missed or has an unknown outcome.
	LastFailure CronResult `json:"lastFailure,omitzero"`
	// FirstFailureAt is when the problem began that LastFailure continues; omitted below feature level 12.
	FirstFailureAt time.Time `json:"firstFailureAt,omitzero"`
	// FirstSkipAt is when the newest results began to be skipped starts; omitted if they are not, and below feature level 12.
	FirstSkipAt time.Time `json:"firstSkipAt,omitzero"`
	// ResolvedAt is when LastFailure stops being a problem; omitted until a run succeeds or the cron is paused.
	ResolvedAt time.Time `json:"resolvedAt,omitzero"`

	// Author is the name of the token that wrote the command. Below feature level 12, it is recorded only for a token
	// that is limited to some groups.
	Author string `json:"author,omitempty"`
	// Scope has that token's name patterns. The command only runs with templates and secrets that they cover.
	Scope []string `json:"scope,omitempty"`
}

// TableCrons is the name of [State.Crons] in a [Change].
const TableCrons = "crons"

const (
	defaultCronDeadline = time.Hour
	minCronDeadline     = 10 * time.Second
	maxCronDeadline     = 24 * time.Hour

	maxCronExpression = 256
	maxTimeZone       = 64
	maxCronsPerGroup  = 32
	maxCrons          = 500
)

var cronTable = tableSpec[Cron]{Name: TableCrons, Noun: "cron", Key: (*Cron).Key}

var cronKind = declare(kindSpec[Cron]{
	name: KindCron, path: "/v1/groups/{group}/crons/{cron}", role: RoleDeployer, level: LevelOperations,
	status:   []string{"status", "createdAt", "revision"},
	volatile: []string{"status"},
	table:    &cronTable,
	rows:     func(s *State) *Table[Cron] { return &s.Crons },
	commands: []commandEntry{entry[PutCron](), entry[DeleteCron]()},
	restore:  restoreRule{order: 7, merge: func(tx *Tx, _ *State) { tx.distrustCrons() }, quiet: (*Tx).pauseCrons},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Crons, func(p PutCron) string { return p.Cron.Key() })
	},
	deletion: func(key string) Command {
		group, name, _ := strings.Cut(key, "/")
		return DeleteCron{Group: group, Cron: name}
	},
	explainDeletion: func(i *PlanItem, _ *State, c *Cron) {
		i.facts = append(i.facts, c.CreatedAt)
		i.say("its command no longer runs; a run that has begun continues")
	},
})

// Key returns GROUP/NAME, the cron's key in [State.Crons].
func (c *Cron) Key() string { return c.Group + "/" + c.Name }

func (c *Cron) revision() *uint64 { return &c.Revision }

// DeadlineOrDefault returns how late a run may start.
func (c *Cron) DeadlineOrDefault() time.Duration { return c.Deadline.Or(defaultCronDeadline).Std() }

// TimeoutOrDefault returns how long the command may run.
func (c *Cron) TimeoutOrDefault() time.Duration { return c.Timeout.Or(defaultRunTimeout).Std() }

func (c *Cron) runSpec() RunSpec {
	return RunSpec{Command: c.Command, Timeout: c.Timeout, Resources: c.Resources}
}

// NotBefore returns the time after which the cron's next run can be scheduled.
func (s *CronStatus) NotBefore() time.Time { return later(s.ScheduledUntil, s.RestoredAt) }

// Validate checks what needs no other row. It does not parse At or TimeZone: replicas may have
// different versions of the parser and of the time zone data, so the API checks those.
func (c *Cron) Validate() error {
	var f fieldErrors
	f.name("group", c.Group)
	f.name("name", c.Name)
	f.check(c.At != "", "at", "is required")
	f.check(len(c.At) <= maxCronExpression, "at", "must be at most %d bytes", maxCronExpression)
	f.check(len(c.TimeZone) <= maxTimeZone, "timeZone", "must be at most %d bytes", maxTimeZone)

	deadline := c.DeadlineOrDefault()
	isInRange := c.Deadline >= 0 && deadline >= minCronDeadline && deadline <= maxCronDeadline
	f.check(isInRange, "deadline", "must be between %s and %s", minCronDeadline, maxCronDeadline)
	return f.err("cron", c.Key())
}

// HasSpecOf reports whether two crons agree in all that users declare.
func (c *Cron) HasSpecOf(other *Cron) bool {
	same := *c
	same.Status, same.CreatedAt, same.Revision = other.Status, other.CreatedAt, other.Revision
	return reflect.DeepEqual(&same, other)
}

// LookupCron returns a cron of a group.
func (s *State) LookupCron(group, name string) (*Cron, error) {
	if _, err := s.Groups.Lookup(group); err != nil {
		return nil, err
	}

	c, exists := s.Crons.Get(group + "/" + name)
	if !exists {
		return nil, Errorf(NotFound, "cron", short(group+"/"+name), "does not exist").WithHint("see: paceline cron list %s", group)
	}
	return c, nil
}

// LivingCronRuns lists the runs of a cron that have not ended, including those of a deleted cron of the same name.
func (s *State) LivingCronRuns(c *Cron) []*Run {
	return slices.DeleteFunc(s.LivingRuns(c.Group), func(r *Run) bool { return r.Cron != c.Name })
}

// PutCron creates or replaces a cron. It needs the rights of [StartRun].
type PutCron struct {
	Cron       Cron    `json:"cron"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutCron) Name() string { return "PutCron" }

// Apply implements [Command]; its value is the [*Cron].
func (c PutCron) Apply(tx *Tx) (any, error) {
	next := &c.Cron
	if err := next.Validate(); err != nil {
		return nil, err
	}
	g, err := tx.livingGroup(next.Group)
	if err != nil {
		return nil, err
	}

	old, exists := tx.Crons.Get(next.Key())
	if !exists {
		old = &Cron{CreatedAt: tx.Meta.Time}
	}
	if err := tx.checkRevision("cron", next.Key(), c.IfRevision, old.Revision); err != nil {
		return nil, err
	}
	if next.HasSpecOf(old) {
		return old, nil
	}
	if err := tx.checkCronWrite(g, next, old); err != nil {
		return nil, err
	}

	next.CreatedAt = old.CreatedAt
	next.Status = tx.statusAfterWrite(next, old)
	tx.created = !exists
	row := tx.put(&tx.State.Crons, next)
	if row.Paused {
		tx.cancelScheduledRuns(row, tx.byActor("paused", ""))
	}
	return row, nil
}

// checkCronWrite checks the limits, and that the caller could start the command now. Pausing is always possible.
func (tx *Tx) checkCronWrite(g *Group, next, old *Cron) error {
	paused := *old
	paused.Paused = true
	if next.HasSpecOf(&paused) {
		return nil
	}

	switch isNew := old.Revision == 0; {
	case isNew && len(tx.Crons.Keys(g.Name+"/")) >= maxCronsPerGroup:
		return Errorf(Exhausted, "group", g.Name, "has %d crons, the most that are allowed", maxCronsPerGroup).WithHint("see: paceline cron list %s", g.Name)
	case isNew && tx.Crons.Len() >= maxCrons:
		return Errorf(Exhausted, "cluster", "", "has %d crons, the most that are allowed", maxCrons).WithHint("see: paceline cron list")
	}

	// The command may exist only in the version that is being rolled out, but the good one runs it until then.
	if good := tx.LastGood(g); !good.IsZero() {
		if err := tx.mayTouch("template", good.Template); err != nil {
			return err
		}
	}
	return tx.checkCronRun(next, g.Release())
}

// checkCronRun applies the checks of [StartRun] to a cron's command and a release.
func (tx *Tx) checkCronRun(c *Cron, release Release) error {
	if err := tx.mayTouch("template", release.Template); err != nil {
		return err
	}
	t, err := tx.TemplateAt(release.Template, release.Version)
	if err != nil {
		return errVersionGone(release)
	}

	var f fieldErrors
	c.runSpec().validate(&f, "", t)
	if err := cmp.Or(f.err("cron", c.Key()), tx.mayJoin(t.SecurityGroups), tx.secretsExist(t), tx.checkLinks(t), tx.CheckMounts(c.Group, release)); err != nil {
		return err
	}
	return tx.useArtifact(c.runSpec().Template(t))
}

// statusAfterWrite returns the status of a cron that replaces old. A new or resumed schedule begins at the
// present. Any other change leaves ScheduledUntil alone, so that it cannot swallow a start that is just due.
func (tx *Tx) statusAfterWrite(next, old *Cron) CronStatus {
	status := old.Status
	if next.At != old.At || next.TimeZone != old.TimeZone || next.Paused != old.Paused {
		status.ScheduledUntil = later(status.ScheduledUntil, tx.Meta.Time)
		status.BlockedSince = time.Time{}
		status.Unparsable = false
	}
	if next.Paused {
		status.resolve(tx.Meta.Time)
	}

	if !slices.Equal(next.Command, old.Command) {
		status.Author, status.Scope = "", nil
		if tx.caller != nil && (len(tx.caller.Groups) > 0 || tx.Level() >= LevelSafeguards) {
			status.Author, status.Scope = tx.caller.Name, tx.caller.Groups
		}
	}
	return status
}

// cancelScheduledRuns cancels the scheduled runs of a cron that no node has claimed yet.
func (tx *Tx) cancelScheduledRuns(c *Cron, reason string) {
	for _, r := range tx.LivingCronRuns(c) {
		if r.IsScheduled() && r.State.Unclaimed() {
			tx.moveRun(r, RunCanceled, reason)
		}
	}
}

// DeleteCron removes a cron. Its runs that have begun continue.
type DeleteCron struct {
	Group      string  `json:"group"`
	Cron       string  `json:"cron"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteCron) Name() string { return "DeleteCron" }

// Apply implements [Command]; its value is the removed [*Cron].
func (c DeleteCron) Apply(tx *Tx) (any, error) {
	cron, err := tx.LookupCron(c.Group, c.Cron)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("cron", cron.Key(), c.IfRevision, cron.Revision); err != nil {
		return nil, err
	}

	tx.del(&tx.State.Crons, cron.Key())
	tx.cancelScheduledRuns(cron, "its cron was deleted")
	return cron, nil
}
