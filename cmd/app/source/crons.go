package source

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
)

// cron is a scheduled command of a program. dev starts it itself, because a command must not come from the API.
type cron struct {
	fsm.Cron
	times *calendar.Calendar
}

// addCron adds a cron of the project's group.
func (p *project) addCron(i filecmd.Item) (err error) {
	var c cron
	if err := i.Origin.DecodeLocally(&c.Cron, i.Fields, fsm.KindCron); err != nil {
		return err
	}
	if len(c.Command) == 0 {
		return exit.Usagef("%s: %s has no command", i.Origin, i)
	}

	c.times, err = calendar.Parse(c.At, c.TimeZone)
	if err != nil {
		return exit.Usagef("%s: the schedule of %s: %v", i.Origin.PlaceOf("at"), i, err)
	}
	p.crons = append(p.crons, c)
	return nil
}

// runCrons starts the crons that are due at each full minute, with the settings of that moment. No run is left when it returns.
func (p *Program) runCrons(ctx context.Context) {
	var runs async.Group
	defer runs.Wait()

	var running sync.Map
	for last := time.Now(); async.Sleep(ctx, time.Until(last.Truncate(time.Minute).Add(time.Minute))); {
		now, project := time.Now(), p.loaded.Load()
		for _, c := range project.crons {
			due := c.times.Next(last)
			if c.Paused || due.IsZero() || due.After(now) {
				continue
			}
			if _, isRunning := running.LoadOrStore(c.Name, true); isRunning && !c.Overlap {
				p.terminal.say("cron %s is skipped, because its last run has not ended", c.Name)
				continue
			}

			runs.Go(func() {
				defer running.Delete(c.Name)
				p.terminal.say("cron %s starts", c.Name)
				p.terminal.say("%s", describeFailure(p.runCron(ctx, project, c, due)))
			})
		}
		last = now
	}
}

// runCron runs a cron's command in the program's folder, with the program's variables and secrets. Its error says how the run has ended.
func (p *Program) runCron(ctx context.Context, project *project, c cron, due time.Time) error {
	i, _ := p.driver.current(p.group)
	if i == nil {
		return exit.Usagef("cron %s is skipped, because group %s has no instance", c.Name, p.group)
	}

	secrets, err := os.MkdirTemp(p.cluster.Scratch, secretsDir)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(secrets) }()
	variables, err := project.provideSecrets(secrets)
	if err != nil {
		return err
	}

	l := &launch{Program: p, project: project, offset: p.terminal.offset()}
	maps.Copy(variables, l.variablesOf(i))
	variables["PACELINE_CRON"], variables["PACELINE_SCHEDULED_AT"] = c.Name, due.UTC().Format(time.RFC3339)
	env, err := project.environment(os.Environ(), variables, 0)
	if err != nil {
		return err
	}

	executable := c.Command[0]
	if !filepath.IsAbs(executable) {
		executable = filepath.Join(project.dir, executable)
	}

	ctx, cancel := context.WithTimeout(ctx, c.TimeoutOrDefault())
	defer cancel()
	err = l.execute(ctx, "cron "+c.Name, slices.Concat(interpreterOf(executable), []string{executable}, c.Command[1:]), env, nil)
	if errors.Is(err, ctx.Err()) {
		return exit.Usagef("cron %s was stopped: %v", c.Name, err)
	}
	return err
}
