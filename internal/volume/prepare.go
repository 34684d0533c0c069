package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// quietAttempts is how often a fetch may fail for a reason that can pass before the failure is reported.
const quietAttempts = 3

// addPreparation adds the task that fetches the program of a group's release, unless it is here.
func (m *Manager) addPreparation(s *fsm.State, vs *fsm.VolumeSet, tasks map[string]step) {
	r, isNeeded := m.toPrepare(s, vs.Group)
	if isNeeded {
		tasks[fmt.Sprintf("fetch %s of rollout %d for %s", r, r.Rollout, vs.Group)] = m.preparation(vs.Group, r)
	}
}

// toPrepare returns the release of a group, and whether this node has yet to report that it has its program.
func (m *Manager) toPrepare(s *fsm.State, group string) (fsm.Release, bool) {
	g, exists := s.Groups.Get(group)
	vs := s.AttachedVolumes(group)
	if !exists || g.Deleting || vs == nil || vs.Node != m.cfg.Node {
		return fsm.Release{}, false
	}
	return g.Release(), vs.Prepared != fsm.VolumePreparation{Release: g.Release()}
}

// preparation goes on after it has reported a failure, so that a registry which returns needs no new deploy.
func (m *Manager) preparation(group string, r fsm.Release) step {
	attempts := 0
	return func(ctx context.Context) error {
		s := m.cfg.Cluster.State()
		wanted, isNeeded := m.toPrepare(s, group)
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
		isReported := s.AttachedVolumes(group).Prepared.Release == r
		if failure != nil && (mayPass || isReported || ctx.Err() != nil) {
			return failure
		}

		err := m.propose(ctx, fsm.ReportPrepared{Node: m.cfg.Node, NodeIncarnation: m.cfg.Incarnation, Group: group, VolumePreparation: outcome})
		return errors.Join(failure, err)
	}
}
