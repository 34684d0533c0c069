package sim

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	migrateCommand = "/migrate"
	migrationTime  = 6 * time.Second
	// migrationVariable names the migration that a version needs.
	migrationVariable = "MIGRATION"
)

// migrations is what the machines know of the runFirst commands, whatever the state says.
type migrations struct {
	mu sync.Mutex
	// begun has the name of each migration that has begun, by the id on its node.
	begun map[string]string
	// open migrations have begun and may not begin again; done ones have ended well or were accepted.
	open, done map[string]bool
	answered   map[string]bool
}

func newMigrations() *migrations {
	return &migrations{begun: map[string]string{}, open: map[string]bool{}, done: map[string]bool{}, answered: map[string]bool{}}
}

// addMigration gives a template a runFirst.
func addMigration(t *fsm.Template, name string) {
	t.RunFirst, t.Environment = &fsm.RunSpec{Command: []string{migrateCommand, name}}, map[string]string{migrationVariable: name}
}

// checkMigration checks that a migration begins once, and before the instances that need it.
func (w *World) checkMigration(s driver.Spec) {
	g := w.migrations
	g.mu.Lock()
	defer g.mu.Unlock()
	switch name := s.Environment[migrationVariable]; {
	case s.Command == migrateCommand && g.open[name]:
		w.violate("runFirst once", "migration %s begins again as %s on %s", name, s.ID, s.Node)
	case s.Command == migrateCommand:
		g.begun[s.ID], g.open[name] = name, true
	case name != "" && !g.done[name]:
		w.violate("runFirst first", "instance %s starts before migration %s is done", s.ID, name)
	}
}

// attendMigrations ends migrations when their time is over, and plays the person whom rollouts ask.
func (w *World) attendMigrations(ctx context.Context) {
	for pause(ctx, time.Second) == nil {
		for _, m := range w.allMachines() {
			w.endMigrations(ctx, m)
		}
		if m := w.leader(); m != nil {
			s := m.stateOrEmpty()
			for _, r := range s.Runs.All() {
				if s.LastRollout(r.Group).AsksAbout == r.ID {
					w.answer(ctx, r)
				}
			}
		}
	}
}

func (w *World) endMigrations(ctx context.Context, m *machine) {
	g := w.migrations
	g.mu.Lock()
	defer g.mu.Unlock()
	list, _ := m.driver.List(ctx)
	for _, st := range list {
		exit := driver.Exit{Known: !st.Adopted && w.opt.Bug != BugRepeatedRun} // as with a process that is no child of its node
		if name := g.begun[st.ID]; name != "" && time.Since(st.StartedAt) >= migrationTime && m.driver.End(st.ID, exit, "") {
			g.done[name] = true
		}
	}
}

// answer retries every second run that a rollout asks about, and accepts the others.
func (w *World) answer(ctx context.Context, r *fsm.Run) {
	g, name, request := w.migrations, r.Command[1], fmt.Sprintf("answer-%s-%d", r.Group, r.ID)
	c := fsm.AnswerRun{Group: r.Group, Run: r.ID, Answer: fsm.RetryRun}
	g.mu.Lock()
	switch {
	case w.opt.Bug == BugRepeatedRun: // nobody has allowed it
	case r.ID%2 == 0:
		c.Answer, g.done[name] = fsm.AcceptRun, true
	case !g.answered[request]:
		g.open[name] = false
	}
	g.answered[request] = true
	g.mu.Unlock()
	_ = w.proposeUntilApplied(ctx, fmt.Sprint(request, "-", time.Since(w.began)), c) // it is asked again if this fails
}
