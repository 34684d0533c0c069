package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// holdFile has the finding that some markers may still lack. It lies beside the root, which may be a disk that is not mounted.
func (s *Store) holdFile() string { return s.root + ".hold" }

// Hold keeps all directories from being used until a user adopts them, because the disk may be an old copy.
// finding describes the evidence, and must differ from all earlier ones. The hold is synced when Hold returns nil.
func (s *Store) Hold(finding string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := durable.WriteFile(s.holdFile(), []byte(finding)); err != nil {
		return err
	}

	_ = s.markHeld(nil) // the file holds them until a pass succeeds
	return nil
}

// pendingFinding returns what the hold file says, or "" if there is none.
func (s *Store) pendingFinding() (string, error) {
	raw, err := readAtMost(s.holdFile(), maxMarker)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(raw), err
}

// after returns a marker as a finding leaves it. One that was written since the finding stays as it is.
func (m marker) after(finding string) marker {
	if finding == "" || m.Finding == finding {
		return m
	}

	m.Finding = finding
	if m.State == Active || m.State == Complete {
		m.State = Held
	}
	return m
}

// markHeld writes a pending finding to all markers. It fails if an expected directory has none, and needs the store's mutex.
func (s *Store) markHeld(expected []Identity) error {
	finding, err := s.pendingFinding()
	if err != nil {
		return err
	}
	dirs, err := s.List()
	if err != nil {
		return err
	}

	ids := slices.Clone(expected)
	for _, d := range dirs {
		if d.State != "" {
			ids = append(ids, d.Identity)
		}
	}

	var failures []error
	for _, id := range ids {
		m, err := readMarkerIn(s.dirOf(id), id)
		if err == nil && m.Finding != finding {
			err = s.writeMarker(m.after(finding))
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// finishHold removes the hold file once the markers have its finding, including those of all expected directories.
func (s *Store) finishHold(expected []Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	finding, err := s.pendingFinding()
	if finding == "" {
		return err
	}
	if err := s.markHeld(expected); err != nil {
		return err
	}
	return os.Remove(s.holdFile())
}

// isHeld reports whether a directory is known to be held.
func (s *Store) isHeld(id Identity) bool {
	dir, err := s.describe(id)
	return err == nil && dir.State == Held
}

func errHeld(m marker) error { return fmt.Errorf("%s (%s)", client.ReasonOldDisk, m.Finding) }

// expectedDirectories returns the volumes with data that a state places on this node. Copies do not count:
// they stay listed when their directories are gone.
func (m *Manager) expectedDirectories(s *fsm.State) (ids []Identity) {
	for _, vs := range s.VolumeSets.All() {
		for _, v := range vs.Volumes {
			if vs.Node == m.cfg.Node && v.MayHaveData() {
				ids = append(ids, IdentityOf(vs.Group, v))
			}
		}
	}
	return ids
}

// isAdoptionOfThisDisk reports whether a volume was adopted after this process had registered, and after its last report.
// An earlier adoption may have meant another disk with this node's name.
func (m *Manager) isAdoptionOfThisDisk(group string, v fsm.Volume) bool {
	inherited, _ := m.inherited[group].Volume(v.Name)
	return v.State == fsm.VolumeReady && v.AdoptedAt.After(inherited.AdoptedAt)
}

// isDeletionOfThisDisk reports whether the deletion of a copy was ordered after this process had registered.
func (m *Manager) isDeletionOfThisDisk(id Identity) bool {
	return !m.listsAsDeleting(m.inherited[id.Group], id)
}

// addEviction adds a task that stops what runs on a group's held volumes. A VM snapshot with memory brings processes back too.
func (m *Manager) addEviction(s *fsm.State, group string, tasks map[string]step) {
	if len(m.evictions(s, group)) == 0 {
		return
	}

	tasks["evict "+group] = func(ctx context.Context) error {
		for _, c := range m.evictions(m.cfg.Cluster.State(), group) {
			if err := m.propose(ctx, c); err != nil {
				return err
			}
		}
		return nil
	}
}

// evictions returns the commands that stop the users of a group's volumes if one of them is held. It waits until
// the volume is missing, so that nothing replaces them.
func (m *Manager) evictions(s *fsm.State, group string) (commands []fsm.Command) {
	const cause = "its volume is held, because " + client.ReasonOldDisk

	vs := s.AttachedVolumes(group)
	isHeld := func(v fsm.Volume) bool { return v.State == fsm.VolumeMissing && m.store.isHeld(IdentityOf(group, v)) }
	if !slices.ContainsFunc(vs.Attached(), isHeld) || vs.Node != m.cfg.Node {
		return nil
	}

	instances, runs := s.VolumeUsers(group)
	for _, i := range instances {
		if i.State.Active() {
			commands = append(commands, fsm.StopInstances{Instances: []string{i.ID}, Cause: cause})
		}
	}
	for _, r := range runs {
		if r.State != fsm.RunStopping {
			commands = append(commands, fsm.StopRun{Group: r.Group, Run: r.ID, Cause: cause})
		}
	}
	return commands
}
