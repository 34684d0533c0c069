package volumes

import (
	"context"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// notCreated begins the reason of a volume whose creation was refused.
const notCreated = "it was not created"

func creationKey(id Identity) string { return "create " + id.String() }

// creation makes the directory of a new volume and reports it, unless the volume may have data elsewhere.
func (m *Manager) creation(id Identity) step {
	return func(ctx context.Context) error {
		vs, v := m.toCreate(id)
		if vs == nil {
			return nil
		}

		report := reportOf(id)
		if v.Replaces == "" {
			found, err := m.survey(ctx)
			if err != nil {
				return err
			}
			report.Problem = unlistedDirectory(vs, id.Name, found)
		}
		if report.Problem != "" {
			m.log.Error("refusing to create a volume", "volume", id.Title(), "reason", report.Problem)
			return m.report(ctx, report)
		}

		if err := m.store.Create(id); err != nil {
			return err
		}
		return m.report(ctx, report)
	}
}

// toCreate returns a volume and its set if a trusted state asks this node to create it.
func (m *Manager) toCreate(id Identity) (*fsm.VolumeSet, fsm.Volume) {
	s, trusted := m.Trusted()
	vs, v, err := s.LookupVolume(id.Group, id.Name)
	if !trusted || err != nil || vs.Node != m.cfg.Node || v.State != fsm.VolumeCreating || IdentityOf(id.Group, v) != id {
		return nil, fsm.Volume{}
	}
	return vs, v
}

// survey returns the directories of this node, which must be known, and of the others that respond.
func (m *Manager) survey(ctx context.Context) ([]client.VolumeDirectory, error) {
	own, err := m.store.List()
	if err != nil {
		return nil, err
	}

	var found []client.VolumeDirectory
	for _, d := range own {
		found = append(found, m.viewOf(d))
	}
	if m.cfg.Survey != nil {
		for _, node := range m.cfg.Survey(ctx) {
			found = append(found, node.Directories...)
		}
	}
	return found, ctx.Err() // a canceled survey has asked nobody
}

// unlistedDirectory describes a directory with a volume's name of which its set does not know, or returns "".
// It is what is left of the volume after a recovery or in a new cluster.
func unlistedDirectory(vs *fsm.VolumeSet, name string, found []client.VolumeDirectory) string {
	v, _ := vs.Volume(name)
	for _, d := range found {
		isCopy := func(c fsm.VolumeCopy) bool { return c.ID == d.ID && c.Generation == d.Generation }
		if d.Group == vs.Group && d.Name == name && d.ID != v.ID && !slices.ContainsFunc(vs.Copies, isCopy) {
			return fmt.Sprintf("%s, because node %s has data of an earlier volume with this name in %s", notCreated, d.Node, d.Path)
		}
	}
	return ""
}
