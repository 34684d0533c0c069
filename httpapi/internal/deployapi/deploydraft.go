package deployapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// SetByDeploy are the fields of a group that the body of a deploy must not have.
var SetByDeploy = []string{"template", "version"}

// deployBody is a [client.DeployRequest] whose patches have not been read yet.
type deployBody struct {
	Template json.RawMessage `json:"template"`
	Group    json.RawMessage `json:"group"`
}

// patches reads the patches of a deploy. Their fields are checked after the merge, as those of a PUT are.
func (body deployBody) patches() (patches client.DeployRequest, err error) {
	patches.Template, err = readPatch[fsm.Template]("template", body.Template)
	if err != nil {
		return patches, err
	}
	patches.Group, err = readPatch[fsm.Group]("group", body.Group)
	if err != nil {
		return patches, err
	}

	for _, field := range SetByDeploy {
		if _, isNamed := patches.Group[field]; isNamed {
			return patches, api.InvalidField("body", "", "group."+field, "is set by the deploy").
				WithHint("to move a group to another template or version, use PATCH /v1/groups/{group}")
		}
	}

	// A whole template with null values was read by a token that may not see them. Merging it would delete them.
	environment, _ := patches.Template["environment"].(map[string]any)
	if patches.Template["driver"] != nil && slices.Contains(slices.Collect(maps.Values(environment)), nil) {
		return patches, api.InvalidField("body", "", "template.environment", "has null, which marks values hidden from the token that read them").
			WithHint("to delete a variable with null, omit template.driver")
	}
	return patches, nil
}

// readPatch reads the merge patch of a T. One that is absent is empty.
func readPatch[T any](field string, raw json.RawMessage) (map[string]any, error) {
	patch := map[string]any{}
	if len(raw) == 0 {
		return patch, nil
	}

	f := &jsonbody.Faults{}
	if err := f.Read(raw, new(T)); err != nil {
		return nil, err
	}
	if len(f.Twice) > 0 {
		return nil, &fsm.Error{Kind: fsm.Invalid, Noun: field, Message: "is not valid", Fields: f.Twice}
	}

	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(&patch); err != nil {
		return nil, api.InvalidField("body", "", field, "must be an object with the fields to change")
	}
	return patch, nil
}

// deployDraft is the command that a deploy has made of one state.
type deployDraft struct {
	command fsm.Deploy
	// before is the group in that state; nil for a new one.
	before      *fsm.Group
	baseVersion int
	notes       []string
	// namesTurns is true if the template's patch has the field turns, and so confirms their removal.
	namesTurns bool
	// addedVolumes are the VOLUME paths of the image that get a volume.
	addedVolumes []string
}

// preview returns the plan of the command, or refuses side effects that the request does not confirm.
func (d *deployDraft) preview(c *api.Call, s *fsm.State) (*fsm.Plan, error) {
	plan, err := d.command.Preview(s, c.Caller.Actor())
	if err != nil {
		return nil, err
	}

	group := plan.Items[1]
	group.Drops = deploy.Drops(s, &group)
	isNamed := func(danger deploy.Danger) bool { return danger.Field == deploy.FieldTurns && d.namesTurns }
	return plan, c.CheckConfirmed(group.Ref, slices.DeleteFunc(deploy.SideEffects(group), isNamed))
}

// draftDeploy merges the patches into a state's rows, and reads the results as the PUTs of a template and a group do.
func (h *Handlers) draftDeploy(c *api.Call, s *fsm.State, patches client.DeployRequest, want *uint64) (*deployDraft, error) {
	name := c.Param("group")
	d := &deployDraft{}
	_, d.namesTurns = patches.Template["turns"]
	old := &fsm.Group{Name: name, Template: name}
	if g, exists := s.Groups.Get(name); exists {
		d.before, old = g, g
	}
	if err := s.CheckRevision("group", name, want, old.Revision); err != nil {
		return nil, err
	}

	change, err := templateChange(c, s, old, patches.Template)
	if err != nil {
		return nil, err
	}
	if change.Base != nil {
		d.baseVersion = change.Base.Version
	}
	if err := d.addTemplate(c, h.deps.TemplateResource, change); err != nil {
		return nil, inNoun("template", old.Template, err)
	}
	if err := d.addGroup(c, h.deps.GroupResource, old, maps.Clone(patches.Group)); err != nil {
		return nil, inNoun("group", name, err)
	}
	if err := h.addImageVolumes(c, s, d, change); err != nil {
		return nil, err
	}
	return d, nil
}

// templateChange looks up what the patch of a group's template refers to. The token's reach is checked
// first: a merge shows whether a guessed value is right, and an error lists an artifact's files.
func templateChange(c *api.Call, s *fsm.State, g *fsm.Group, patch map[string]any) (change deploy.Template, err error) {
	if err := c.CheckReach(fsm.KindTemplate, g.Template); err != nil && len(patch) > 0 {
		c.Note(err)
		return change, err
	}

	change = deploy.Template{Name: g.Template}
	change.Current, _ = s.Templates.Get(g.Template)
	change.Base = change.Current
	if g.Version != 0 {
		change.Base, err = s.TemplateAt(g.Template, g.Version)
		if err != nil {
			return change, err
		}
	}
	change.Patch = jsonbody.ObjectOf(patch) // a copy, because the next attempt must see it as it was sent

	digest, _ := patch["artifact"].(string)
	if !fsm.ValidDigest(digest) { // the template's validation reports a malformed one
		return change, nil
	}
	artifact, exists := s.Artifacts.Get(digest)
	if !exists || !s.MayUseArtifact(c.Caller, artifact) {
		return change, fsm.ErrNoArtifact(digest)
	}
	change.Artifact = artifact
	return change, nil
}

// addTemplate adds the write of a new version, unless the base is what the deploy asks for.
func (d *deployDraft) addTemplate(c *api.Call, templates api.Resource[fsm.Template], change deploy.Template) error {
	raw, notes, err := change.Merge()
	if err != nil {
		return err
	}
	d.notes = notes

	// An unchanged version is not validated again: the rules may be stricter than when it was stored.
	var next fsm.Template
	f := &jsonbody.Faults{}
	if err := f.Read(raw, &next); err != nil {
		return err
	}
	change.DropDefaults(&next)
	if f.Err() == nil && change.IsBase(&next) {
		return nil
	}

	asPut := *c
	asPut.Params = map[string]string{"template": change.Name}
	command, err := templates.Read(&asPut, func(v any, prepare func()) error {
		return jsonbody.Decode(raw, v, func() {
			prepare()
			change.DropDefaults(v.(*fsm.Template))
		})
	})
	if err != nil {
		return err
	}

	var revision uint64
	if change.Current != nil {
		revision = change.Current.Revision
	}
	put := command(&revision).(fsm.PutTemplate)
	if !change.IsBase(&put.Template) { // the image's tag may have the same digest as before
		d.command.Template = &put
	}
	return nil
}

// addGroup adds the write of the group.
func (d *deployDraft) addGroup(c *api.Call, groups api.Resource[fsm.Group], old *fsm.Group, patch map[string]any) error {
	deploy.CompleteSizes(d.before, patch)
	patch["version"] = d.baseVersion
	if d.command.Template != nil {
		patch["version"] = 0
	}

	raw, err := groups.Merged(old, patch)
	if err != nil {
		return err
	}
	command, err := groups.Read(c, api.DecoderOf(raw))
	if err != nil {
		return err
	}

	if c.PasswordsWarning != "" {
		d.notes = append(d.notes, c.PasswordsWarning)
	}
	d.command.Group = command(new(old.Revision)).(fsm.PutGroup)
	d.command.Group.Reason = cmp.Or(d.command.Group.Reason, "deploy")
	return nil
}

// inNoun says which of a deploy's two resources an error about "the body" concerns.
func inNoun(noun, name string, err error) error {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok || e.Noun != "body" {
		return err
	}

	named := *e
	named.Noun, named.Key = noun, name
	return &named
}
