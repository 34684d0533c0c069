package fsm

import (
	"slices"
	"time"
)

// ConfirmBackup records that a client has stored a backup, which the node that streamed it cannot know.
type ConfirmBackup struct {
	// Volumes are the IDs of those of which the backup has a good copy. Unknown ones are skipped.
	Volumes []string `json:"volumes"`
	// Empty are the IDs of those volumes whose copy has no data.
	Empty []string `json:"empty,omitempty"`
	// StartedAt is when the backup began.
	StartedAt time.Time `json:"startedAt"`
}

// Name implements [Command].
func (ConfirmBackup) Name() string { return "ConfirmBackup" }

// Apply implements [Command]; it has no value. [Volume.SavedAt] never goes back, or into the future.
func (c ConfirmBackup) Apply(tx *Tx) (any, error) {
	at := c.StartedAt.UTC()
	if at.After(tx.Meta.Time) {
		at = tx.Meta.Time
	}
	isNewlySaved := func(v Volume) bool { return slices.Contains(c.Volumes, v.ID) && at.After(v.SavedAt) }

	for _, vs := range collect(tx.VolumeSets.All()) {
		if !slices.ContainsFunc(vs.Volumes, isNewlySaved) {
			continue
		}

		vs = vs.clone()
		for k, v := range vs.Volumes {
			if isNewlySaved(v) {
				vs.Volumes[k].SavedAt = at
				vs.Volumes[k].SavedEmpty = slices.Contains(c.Empty, v.ID)
			}
		}
		tx.storeVolumes(vs)
	}
	return nil, nil
}

// WithServingVersions returns the state for a backup. A group whose volumes are used by another version than its own, as
// during a stalled deploy, has that version in it: it makes the dump, and a restore loads the dump with it.
func (s *State) WithServingVersions() *State {
	for group := range s.VolumeSets.All() {
		g, err := s.livingGroup(group)
		users, _ := s.VolumeUsers(group)
		if err != nil || len(users) != 1 || users[0].State != Running || users[0].Release().SameVersion(g.Release()) {
			continue
		}

		tx := &Tx{State: s.fork(), Meta: Meta{Time: s.Time()}}
		if tx.returnToServing(g, users[0].Release()) == nil {
			s = tx.State
		}
	}
	return s
}

// returnToServing rolls a group's rollout back if it can, because the earlier release then keeps its values of secrets.
func (tx *Tx) returnToServing(g *Group, serving Release) error {
	cause := g.Release().String() + " did not serve yet when the backup was saved"

	r := tx.ActiveRollout(g.Name)
	if r == nil || r.From != serving {
		t, _ := tx.TemplateAt(serving.Template, serving.Version)
		return tx.returnToVersion(g, t, cause)
	}

	if err := tx.attachVolumes(g, serving, true); err != nil {
		return err
	}
	tx.giveRelease(g, serving)
	tx.moveRollout(r, RolloutRollingBack, cause)
	return nil
}
