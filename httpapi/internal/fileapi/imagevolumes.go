package fileapi

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// addImageVolumes gives the templates of a batch volumes for the VOLUME paths of their images.
func (h *Handlers) addImageVolumes(c *api.Call, b *batch) error {
	ctx, cancel := context.WithTimeout(c.Ctx, templateapi.InspectionTimeout)
	defer cancel()

	b.addedVolumes = map[string][]string{}
	for k := range b.Command.Templates {
		t := &b.Command.Templates[k].Template
		rule := deploy.ImageVolumes{State: b.State, Groups: b.groupsOf(t.Name), MayDrop: b.Request.ChangeVolumes}
		rule.Declared = func() ([]string, bool) {
			// A plan precedes the upload of an archive, and the apply must have the same hash.
			stored, exists := b.State.Templates.Get(t.Name)
			if t.Artifact != "" && (!exists || stored.Artifact != t.Artifact) {
				return nil, false
			}
			return h.deps.DeclaredVolumes(ctx, rule.Groups[0].Name, t)
		}

		added, err := rule.Add(t)
		if err != nil {
			return b.inSourceOf(fsm.Ref{Kind: fsm.KindTemplate, Name: t.Name}, err)
		}
		for _, g := range rule.Groups {
			b.addedVolumes[g.Name] = added
		}
	}
	return nil
}

// groupsOf returns the groups that the batch moves to a template's newest version. If it describes none of the template's
// groups, it returns the stored ones, so that their next version keeps its volumes.
func (b *batch) groupsOf(template string) (groups []fsm.Group) {
	described := map[string]bool{}
	for _, put := range b.Command.Groups {
		described[put.Group.Name] = true
		if put.Group.Template == template && put.Group.Version == 0 {
			groups = append(groups, put.Group)
		}
	}
	if len(groups) > 0 {
		return groups
	}

	for name, g := range b.State.Groups.All() {
		isDeleted := g.Deleting || slices.Contains(b.Command.Delete, fsm.Ref{Kind: fsm.KindGroup, Name: name})
		if g.Template == template && g.KeepsImageVolumes && !isDeleted && !described[name] {
			groups = append(groups, *g)
		}
	}
	return groups
}

// inSourceOf adds to an error where the description of a resource stands.
func (b *batch) inSourceOf(r fsm.Ref, err error) error {
	for _, d := range b.Request.Items {
		if d.Ref() == r {
			return inSource(d, err)
		}
	}
	return err
}
