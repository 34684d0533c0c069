package volumes

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// adoptionWindow is for how long, in the time of the log, an adoption overrides a marker. The state keeps its
// time for ever, and a directory that loses its marker later must not pass for the adopted one.
const adoptionWindow = 10 * time.Minute

// Reconcile has the directories compared with the state, and returns at once. The agent calls it
// after each change that may concern volumes, and at each of its sweeps.
func (m *Manager) Reconcile() {
	m.changed.Fire()
	m.startPass()
}

func (m *Manager) startPass() {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.hasPassed.Load() && len(m.tasks) == 0 && len(m.progress) == 0 && !m.hasDirectoriesIn(m.cfg.Cluster.State()) {
		return
	}

	m.dirty = true
	if !m.reconciling {
		m.reconciling = m.work.Go(m.passWhileDirty)
	}
}

// hasDirectoriesIn reports whether a state has a volume or a copy on this node.
func (m *Manager) hasDirectoriesIn(s *fsm.State) bool {
	isHere := func(c fsm.VolumeCopy) bool { return c.Node == m.cfg.Node }
	for _, vs := range s.VolumeSets.All() {
		if vs.Node == m.cfg.Node || slices.ContainsFunc(vs.Copies, isHere) {
			return true
		}
	}
	return false
}

func (m *Manager) passWhileDirty() {
	for m.takeDirty() {
		m.pass()
	}
}

func (m *Manager) takeDirty() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.reconciling = m.dirty && m.life.Err() == nil
	m.dirty = false
	return m.reconciling
}

// pass does the quick work on all directories, and leaves what may take long to tasks. Only passes
// activate and retire directories, so that happens in the order of the log.
func (m *Manager) pass() {
	s, trusted := m.Trusted()
	if !trusted {
		m.setTasks(nil)
		return
	}

	if !m.hasPassed.Swap(true) {
		m.inherited = maps.Collect(s.VolumeSets.All())
	}
	if err := m.store.finishHold(m.expectedDirectories(s)); err != nil {
		m.log.Debug("cannot mark all volumes as held; the next pass tries again", "error", err)
	}

	var reports []fsm.VolumeReport
	tasks := map[string]step{}
	for _, vs := range s.VolumeSets.All() {
		m.retireCopies(vs, tasks)
		if vs.Node == m.cfg.Node {
			reports = append(reports, m.checkVolumes(s, vs, tasks)...)
			m.addPreparation(s, vs, tasks)
			m.addWriteChecks(s, vs, tasks)
			m.addEviction(s, vs.Group, tasks)
		}
	}
	m.setTasks(tasks)
	m.dropEndedProgress(s)
	m.changed.Fire()

	if len(reports) > 0 {
		if err := m.report(m.life, reports...); err != nil {
			m.log.Debug("cannot report volumes; the next pass tries again", "error", err)
		}
	}
}

// checkVolumes returns what the state does not know yet about the volumes of a set on this node.
func (m *Manager) checkVolumes(s *fsm.State, vs *fsm.VolumeSet, tasks map[string]step) (reports []fsm.VolumeReport) {
	for _, v := range vs.Volumes {
		id := IdentityOf(vs.Group, v)
		if v.State == fsm.VolumeCreating {
			tasks[creationKey(id)] = m.creation(id)
		}
		if !v.MayHaveData() || v.Unconfirmed {
			continue
		}

		report := reportOf(id)
		err := m.activateAndCheck(s, id, v)
		if shortage.Is(err) {
			m.log.Debug("cannot check a volume; the next pass tries again", "volume", id.Title(), "error", err)
			continue
		}
		if err != nil {
			report.Problem = err.Error()
		} else {
			m.measureIfOld(id, m.measureAge(id))
		}

		wasMissing := v.State == fsm.VolumeMissing
		switch {
		case err == nil && wasMissing:
			m.log.Info("found a missing volume", "volume", id.Title())
			reports = append(reports, report)
		case err != nil && !wasMissing:
			m.log.Error("a volume is missing, and nothing is launched on it", "volume", id.Title(), "reason", err)
			reports = append(reports, report)
		case errors.Is(err, errAbsent) && strings.HasPrefix(v.Reason, notCreated): // that says more than "absent"
		case err != nil && !isStoredAs(v.Reason, report.Problem):
			reports = append(reports, report)
		}
	}
	return reports
}

// isStoredAs reports whether a reason in the state is a problem, or as much of it as the state keeps.
func isStoredAs(reason, problem string) bool {
	return reason != "" && len(reason) <= len(problem) && problem[:len(reason)] == reason
}

func (m *Manager) activateAndCheck(s *fsm.State, id Identity, v fsm.Volume) error {
	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}

	// An earlier process may have carried the adoption out, on another directory than the one that is here now.
	n, _ := s.Nodes.Get(m.cfg.Node)
	adoptedAt := v.AdoptedAt
	mayMeanAnotherDisk := dir.State == Held && !m.isAdoptionOfThisDisk(id.Group, v)
	if s.Time().Sub(adoptedAt) > adoptionWindow || adoptedAt.Before(n.Since) || mayMeanAnotherDisk {
		adoptedAt = time.Time{}
	}

	err = m.store.Activate(id, adoptedAt, m.enabledDrivers())
	if err == nil && v.Reinstated {
		err = m.store.reinstate(id)
	}
	if err == nil {
		m.followMayBeEmpty(s, id)
		err = m.check(id)
	}

	switch {
	case errors.Is(err, errAbsent):
		return m.store.explainAbsence(id, err)
	case errors.Is(err, errEmpty), errors.Is(err, errEmptiedInUse):
		m.judgeEmptied(id, err)
		return m.check(id)
	}
	return err
}

// check is [Store.Check], and also fails if a driver that may have an instance on the directory is disabled.
func (m *Manager) check(id Identity) error {
	if err := m.store.Check(id); err != nil {
		return err
	}

	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}
	for _, name := range dir.drivers {
		if m.driver(name) == nil {
			return errDisabled(name)
		}
	}
	return nil
}

func errDisabled(driverName string) error {
	return fmt.Errorf("driver %s may still have an instance on it, and is disabled; enable the driver, or stop the instance and adopt the volume", driverName)
}

// retireCopies ends the use of the copies on this node, and adds tasks for those that are to be deleted.
func (m *Manager) retireCopies(vs *fsm.VolumeSet, tasks map[string]step) {
	for _, c := range vs.Copies {
		id := identityOfCopy(vs.Group, c)
		if c.Node != m.cfg.Node || m.isCurrent(vs, id) {
			continue
		}

		if err := m.retireIfIdle(id); err != nil {
			m.log.Warn("cannot mark a copy as retired", "volume", id.Title(), "error", err)
		}
		if c.Deleting {
			tasks["delete "+id.String()] = m.deletion(id)
		}
	}
}

// isCurrent reports whether a directory on this node is one of a set's volumes, or the target of its move.
func (m *Manager) isCurrent(vs *fsm.VolumeSet, id Identity) bool {
	v, exists := vs.Volume(id.Name)
	if !exists || v.ID != id.ID {
		return false
	}

	isTarget := vs.Move != nil && vs.Move.To == m.cfg.Node && vs.Move.Generation == id.Generation
	return isTarget || (vs.Node == m.cfg.Node && v.Generation == id.Generation)
}

func (m *Manager) dropEndedProgress(s *fsm.State) {
	m.mu.Lock()
	defer m.mu.Unlock()

	maps.DeleteFunc(m.progress, func(group string, _ client.VolumeProgress) bool {
		vs, exists := s.VolumeSets.Get(group)
		return !exists || vs.Move == nil || vs.Move.To != m.cfg.Node
	})
}
