package deployapi

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// addImageVolumes gives the drafted version a volume for each VOLUME of its image. That may make a new version of the
// base, or the base of a new version.
func (h *Handlers) addImageVolumes(c *api.Call, s *fsm.State, d *deployDraft, change deploy.Template) (err error) {
	ctx, cancel := context.WithTimeout(c.Ctx, templateapi.InspectionTimeout)
	defer cancel()

	put, group := d.command.Template, &d.command.Group.Group
	if put == nil {
		put = &fsm.PutTemplate{Template: *change.Base, IfRevision: new(change.Current.Revision)}
	}
	t := &put.Template

	rule := deploy.ImageVolumes{State: s, Groups: []fsm.Group{*group}, MayDrop: d.command.Group.ChangeVolumes}
	rule.Declared = func() ([]string, bool) {
		if t.Artifact != "" && !c.Cluster().State().Artifacts.Has(t.Artifact) { // a plan only assumes its upload
			return nil, false
		}
		return h.deps.DeclaredVolumes(ctx, group.Name, t)
	}

	requested := t.MountPaths()
	if d.addedVolumes, err = rule.Add(t); err != nil {
		return err
	}

	// An attached volume that the request omits is restored. That is no error, because a request that names only its own
	// volumes must be repeatable.
	isRequestedOrNew := func(at string) bool { return slices.Contains(requested, at) || slices.Contains(d.addedVolumes, at) }
	restored := slices.DeleteFunc(t.MountPaths(), isRequestedOrNew)
	d.notes = append(d.notes, deploy.ImageVolumeNotes(group.Name, t, restored)...)

	if change.IsBase(t) {
		d.command.Template, group.Version = nil, d.baseVersion
	} else {
		d.command.Template, group.Version = put, 0
	}
	return nil
}

// NoteAddedVolumes adds to a group's item the VOLUME paths at which it gets a volume.
func NoteAddedVolumes(item *fsm.PlanItem, added []string) {
	item.Consequences = slices.Concat(item.Consequences, deploy.ImageVolumeNotes(item.Name, item.GroupTemplate(), added))
	if item.Image != nil {
		item.Image.AddedVolumes = added
	}
}
