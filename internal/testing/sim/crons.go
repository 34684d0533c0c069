package sim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	cronGroup   = "jobs"
	cronCommand = "/cron"
	// cronSettleTime is how long a converged cluster gets to handle the starts that were due before.
	cronSettleTime = 15 * time.Second
)

// cronTask is a cron of the load, with what the simulation knows about it without the product's calendar.
type cronTask struct {
	cron fsm.Cron
	// every divides the Unix time of each start.
	every time.Duration
	// takes is how long its command runs.
	takes time.Duration
}

func cronTasks() []cronTask {
	return []cronTask{
		{fsm.Cron{Name: "overlapping", At: "* * * * *", Overlap: true}, time.Minute, 4 * time.Second},
		{fsm.Cron{Name: "punctual", At: "* * * * *", Deadline: fsm.Duration(10 * time.Second)}, time.Minute, time.Second},
		{fsm.Cron{Name: "slow", At: "* * * * *"}, time.Minute, 65 * time.Second},
		// The zone is 5:45 ahead, so its odd minutes are the even ones of UTC.
		{fsm.Cron{Name: "zoned", At: "1-59/2 * * * *", TimeZone: "Asia/Kathmandu"}, 2 * time.Minute, 8 * time.Second},
	}
}

func cronTaskNamed(name string) cronTask {
	list := cronTasks()
	return list[slices.IndexFunc(list, func(t cronTask) bool { return t.cron.Name == name })]
}

// cronStart is one scheduled time of one cron.
type cronStart struct {
	cron string
	unix int64
}

// String names the start.
func (s cronStart) String() string {
	return s.cron + " at " + time.Unix(s.unix, 0).UTC().Format(time.TimeOnly)
}

// cronLedger has what the machines have launched for crons, and what the log has told their users.
type cronLedger struct {
	mu       sync.Mutex
	created  map[string]time.Time
	launched map[cronStart]string // the node
	reported map[cronStart]fsm.CronOutcome
}

func newCronLedger() *cronLedger {
	return &cronLedger{created: map[string]time.Time{}, launched: map[cronStart]string{}, reported: map[cronStart]fsm.CronOutcome{}}
}

// CronStats count the scheduled times of crons. Each due time is either started or has one of the other outcomes.
type CronStats struct {
	Due, Started int
	// Missed, Skipped and Lost were not launched, and were reported as missed, as skipped, or as unknown or failed.
	Missed, Skipped, Lost int
}

func (s *CronStats) add(o CronStats) {
	s.Due += o.Due
	s.Started += o.Started
	s.Missed += o.Missed
	s.Skipped += o.Skipped
	s.Lost += o.Lost
}

func (w *World) createCrons(ctx context.Context) error {
	for _, task := range cronTasks() {
		c := task.cron
		c.Group, c.Command = cronGroup, []string{cronCommand, c.Name}
		if err := w.proposeUntilApplied(ctx, "setup-cron-"+c.Name, fsm.PutCron{Cron: c}); err != nil {
			return err
		}
	}
	return nil
}

// drawFaultsAtStarts draws a fault for each full minute of a load that begins now. Random faults seldom hit the
// milliseconds in which a start is proposed, committed, placed and claimed. Some outages last for several starts.
func (w *World) drawFaultsAtStarts() (list []Fault) {
	rng := w.newRand(4)
	kinds := []FaultKind{KillLeader, KillLeader, IsolateLeader, PowerNode}

	first := time.Until(time.Now().Truncate(time.Minute).Add(time.Minute))
	for at := first; at < w.opt.Load; at += time.Minute {
		f := Fault{Kind: kinds[rng.IntN(len(kinds))], OnLeader: true, Variant: uint64(rng.Uint32())}
		f.At = at + time.Duration(rng.Int64N(int64(time.Millisecond)<<rng.IntN(7)))
		f.For = drawDuration(f.Kind, rng)
		if rng.IntN(20) == 0 {
			f.Kind, f.For = PowerAll, 130*time.Second
		}
		list = append(list, f)
	}
	return list
}

// launchCron records the launch of a cron's command, and ends the command when its time is over.
func (m *machine) launchCron(s driver.Spec) {
	if s.Command != cronCommand {
		return
	}
	task := cronTaskNamed(s.Args[0])
	time.AfterFunc(task.takes, func() { m.driver.End(s.ID, driver.Exit{Known: true}, "") })

	at, err := time.Parse(time.RFC3339, s.Environment["PACELINE_SCHEDULED_AT"])
	start := cronStart{task.cron.Name, at.Unix()}
	if err != nil || !at.Truncate(task.every).Equal(at) || time.Until(at) > maxClockLead {
		m.w.violate("cron starts when due", "%s is launched on %s, and is not due", start, m.name)
	}

	l := m.w.crons
	l.mu.Lock()
	defer l.mu.Unlock()
	if node, twice := l.launched[start]; twice {
		m.w.violate("cron starts once", "%s is launched on %s, and was launched on %s before", start, m.name, node)
	}
	l.launched[start] = m.name
}

// noteChange records the result that a change of a cron has added, for each start that it stands for.
func (l *cronLedger) noteChange(c fsm.Change) {
	old, _ := c.Old().(*fsm.Cron)
	row, _ := c.New().(*fsm.Cron)
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case row == nil:
	case old == nil:
		l.created[row.Name] = row.CreatedAt
	case row.Status.Totals != old.Status.Totals:
		result, every := row.Status.Results[0], cronTaskNamed(row.Name).every
		for k := range countResults(row.Status.Totals) - countResults(old.Status.Totals) {
			l.reported[cronStart{row.Name, result.ScheduledAt.Add(-time.Duration(k) * every).Unix()}] = result.Outcome
		}
	}
}

func countResults(t fsm.CronTotals) int {
	return t.Succeeded + t.Failed + t.Unknown + t.Missed + t.Skipped + t.Canceled
}

// checkCrons checks, after convergence, that each time that was due has been launched or reported.
func (w *World) checkCrons(ctx context.Context) {
	until := time.Now()
	_ = pause(ctx, cronSettleTime)

	var stats CronStats
	for _, task := range cronTasks() {
		stats.add(w.checkCron(task, until))
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Crons = stats
}

func (w *World) checkCron(task cronTask, until time.Time) (stats CronStats) {
	l := w.crons
	l.mu.Lock()
	defer l.mu.Unlock()

	first := l.created[task.cron.Name].Truncate(task.every).Add(task.every)
	for at := first; at.Before(until); at = at.Add(task.every) {
		start := cronStart{task.cron.Name, at.Unix()}
		node, outcome := l.launched[start], l.reported[start]

		stats.Due++
		switch {
		case node != "" && (outcome == fsm.CronMissed || outcome == fsm.CronSkipped):
			w.violate("cron reports the truth", "%s was launched on %s, and is reported as %s", start, node, outcome)
		case node != "":
			stats.Started++
		case outcome == fsm.CronMissed:
			stats.Missed++
		case outcome == fsm.CronSkipped:
			stats.Skipped++
		case outcome.IsFailure():
			stats.Lost++
		default:
			w.violate("cron skips nothing silently", "%s was not launched, and its reported outcome is %q", start, outcome)
		}
	}
	return stats
}
