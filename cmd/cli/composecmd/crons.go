package composecmd

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/fsm"
)

// stop pauses the crons of a service, and lists them in labels of its group. start resumes only those, so a cron that a user
// has paused stays paused. The labels are written first and removed last, so an interrupted command can be repeated.

// pausedLabel is followed by a number. The cron's name is the label's value, because it may be too long for a key.
const pausedLabel = "compose.paused."

// pausedCrons returns the names of the crons that stop has paused, in order.
func (m *member) pausedCrons() (names []string) {
	for key, name := range m.Labels {
		if strings.HasPrefix(key, pausedLabel) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// recordPaused replaces a member's list of the crons that stop has paused.
func (p *project) recordPaused(ctx context.Context, m *member, names []string) error {
	labels := map[string]any{}
	for key := range m.Labels {
		if strings.HasPrefix(key, pausedLabel) {
			labels[key] = nil
		}
	}
	for k, name := range names {
		labels[pausedLabel+strconv.Itoa(k)] = name
	}

	_, err := p.client.PatchGroup(ctx, m.Name, map[string]any{"labels": labels})
	return err
}

// pauseCrons pauses the crons of a member that are not paused yet.
func (p *project) pauseCrons(ctx context.Context, m *member) error {
	crons, err := p.client.GroupCrons(ctx, m.Name, command.Strong)
	if err != nil {
		return command.IgnoreNotFound(err)
	}

	var active []string
	for _, cron := range crons.Items {
		if !cron.Paused {
			active = append(active, cron.Name)
		}
	}
	if len(active) == 0 || m.Deleting {
		return nil
	}

	all := slices.Concat(m.pausedCrons(), active)
	slices.Sort(all)
	if err := p.recordPaused(ctx, m, slices.Compact(all)); err != nil {
		return err
	}
	return p.setPaused(ctx, m, active, true)
}

// resumeCrons resumes the crons of a member that stop has paused.
func (p *project) resumeCrons(ctx context.Context, m *member) error {
	names := m.pausedCrons()
	if len(names) == 0 || m.Deleting {
		return nil
	}

	if err := p.setPaused(ctx, m, names, false); err != nil {
		return err
	}
	return p.recordPaused(ctx, m, nil)
}

// setPaused pauses or resumes crons of a member. It skips a cron that has been deleted.
func (p *project) setPaused(ctx context.Context, m *member, names []string, isPaused bool) error {
	word := "resumed"
	if isPaused {
		word = "paused"
	}

	for _, name := range names {
		_, err := p.client.PatchCron(ctx, m.Name, name, map[string]any{"paused": isPaused})
		if command.IgnoreNotFound(err) != nil {
			return err
		}
		if err == nil {
			p.out.Notef("%s: cron %s %s", m.service, name, word)
		}
	}
	return nil
}

// settleCrons deals with the paused crons of groups whose labels an apply has replaced. p is the project from before the apply.
// The apply has set the crons of the files; this resumes the others. A service in idle is not started, and gets its list back.
func (p *project) settleCrons(ctx context.Context, items []fsm.PlanItem, idle []string) error {
	isApplied := func(kind, name string) bool {
		return slices.ContainsFunc(items, func(i fsm.PlanItem) bool { return i.Kind == kind && i.Name == name && i.Result != fsm.PlanKept })
	}

	for _, m := range p.members {
		names := slices.DeleteFunc(m.pausedCrons(), func(name string) bool { return isApplied(fsm.KindCron, m.Name+"/"+name) })

		var err error
		switch {
		case len(names) == 0 || !isApplied(fsm.KindGroup, m.Name):
		case slices.Contains(idle, m.service):
			err = p.recordPaused(ctx, m, names)
		default:
			err = p.setPaused(ctx, m, names, false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
