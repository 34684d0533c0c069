package volumes

import (
	"context"
	"errors"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// quietAttempts is how often a fetch may fail for a reason that can pass before the failure is reported.
const quietAttempts = 3

// addPreparation adds the tasks that fetch the programs of a set's owner and guests, unless they are here.
func (m *Manager) addPreparation(s *fsm.State, vs *fsm.VolumeSet, tasks map[string]step) {
	for _, group := range append(s.GuestsOf(vs.Group), vs.Group) {
		if r, _, isNeeded := m.toPrepare(s, group); isNeeded {
			tasks[fmt.Sprintf("fetch %s of rollout %d for %s", r, r.Rollout, group)] = m.preparation(group, r)
		}
	}
}

// toPrepare returns the release of a group, this node's last report, and whether it has yet to report that it has the program.
func (m *Manager) toPrepare(s *fsm.State, group string) (_ fsm.Release, reported fsm.VolumePreparation, isNeeded bool) {
	g, exists := s.Groups.Get(group)
	if !exists || g.Deleting {
		return fsm.Release{}, reported, false
	}
	sets := s.MountedSets(group, g.Release())
	if len(sets) == 0 || sets[0].Node != m.cfg.Node {
		return fsm.Release{}, reported, false
	}

	reported = sets[0].PreparedOf(group)
	return g.Release(), reported, reported != fsm.VolumePreparation{Release: g.Release()}
}

// preparation goes on after it has reported a failure, so that a registry which returns needs no new deploy.
func (m *Manager) preparation(group string, r fsm.Release) step {
	attempts := 0
	return func(ctx context.Context) error {
		wanted, reported, isNeeded := m.toPrepare(m.cfg.Cluster.State(), group)
		if !isNeeded || wanted != r {
			return nil
		}

		attempts++
		failure := m.Prefetch(ctx, group, r)
		outcome := fsm.VolumePreparation{Release: r}
		if failure != nil {
			outcome.Error = failure.Error()
		}

		mayPass := fsm.KindOf(failure) == fsm.Unavailable && attempts < quietAttempts
		isReported := reported.Release == r
		if failure != nil && (mayPass || isReported || ctx.Err() != nil) {
			return failure
		}

		err := m.propose(ctx, fsm.ReportPrepared{Node: m.cfg.Node, NodeIncarnation: m.cfg.Incarnation, Group: group, VolumePreparation: outcome})
		return errors.Join(failure, err)
	}
}
