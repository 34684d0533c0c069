package filecmd

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// composeProject is a Compose project whose artifacts are built and hashed. It is translated again when the nodes report more about
// its images.
type composeProject struct {
	files   *compose.Project
	overlay overlayStamp
	facts   compose.Facts
	// digests are those of its uploads, by ID.
	digests map[string]string
	// secrets are the values to send, by name.
	secrets map[string][]byte
	// base has what the flags ask for.
	base client.ApplyRequest

	result  *compose.Result
	request client.ApplyRequest
	// rollouts has, by group, the newest rollout that was under way after an apply.
	rollouts map[string]int
}

// rememberRollouts adds the rollouts of applied items. A second apply does not report those that have ended meanwhile.
func (p *composeProject) rememberRollouts(items []fsm.PlanItem) {
	for _, i := range items {
		if i.Kind == fsm.KindGroup && i.Rollout != 0 {
			p.rollouts[i.Name] = i.Rollout
		}
	}
}

// translate translates the project with its present facts, and sets result and request.
func (p *composeProject) translate() error {
	result, err := compose.Translate(p.files, p.facts)
	if err != nil {
		return errCompose(err)
	}

	req := p.base
	req.SecretValues = p.secrets
	for _, u := range result.Uploads {
		result.SetArtifact(u.ID, p.digests[u.ID])
		req.Uploads = append(req.Uploads, p.digests[u.ID])
	}
	if req.Prune { // a Compose project prunes only its own resources
		req.Prune, req.Delete = false, result.Leftovers
	}

	for _, r := range result.Resources {
		p.overlay.addTo(r.Kind, r.Fields)
		raw, err := json.Marshal(r.Fields)
		if err != nil {
			return err
		}
		req.Items = append(req.Items, client.Description{Kind: r.Kind, Name: r.Name, Source: r.Source.String(), Fields: raw})
	}

	p.result, p.request = result, req
	return nil
}

// addImageVolumes asks the nodes for the VOLUME paths of the pulled images, and translates the project again with volumes for them.
// It returns the groups that gain a volume, and the plan from before that. It ignores a failed request, which is safe: a node
// refuses to start a container that lacks a volume.
func (p *composeProject) addImageVolumes(ctx context.Context, c *client.Client) (gained []string, planned []fsm.PlanItem, _ error) {
	if len(p.result.Pulled) == 0 {
		return nil, nil, nil
	}

	probe := p.request
	probe.ChangeVolumes = true // a deleted group may have left the very volume that is yet to be found
	if plan, err := c.Plan(ctx, probe); err == nil {
		planned = plan.Items
	}

	for _, i := range planned {
		if i.Kind != fsm.KindGroup || !slices.Contains(p.result.Pulled, i.Name) {
			continue
		}

		report := i.Image
		if i.Result == fsm.PlanUnchanged {
			report, _ = c.GroupImage(ctx, i.Name, command.Strong, client.Once())
		}
		if report == nil || !report.Known {
			continue
		}

		p.facts.UnmountedVolumes[i.Name] = report.UnmountedVolumes
		if len(report.UnmountedVolumes) > 0 {
			gained = append(gained, i.Name)
		}
	}
	return gained, planned, p.translate()
}

// prepareSecondApply translates an applied project again, for the cluster as it is now. It reports whether to apply the result: a
// group must gain a volume, no review may be needed, and nothing else may change, because that would undo another user's change.
func (f *fileFlags) prepareSecondApply(ctx context.Context, c *client.Client) bool {
	p := f.project
	facts, err := f.factsOf(ctx, c, p.files)
	facts.ImageVolumes = p.facts.ImageVolumes // keep the volumes of the built images
	facts.Created = slices.DeleteFunc(slices.Clone(p.result.Pulled), func(group string) bool {
		existed := p.facts.Groups[group] != nil || len(p.facts.Volumes[group]) > 0
		return existed && !slices.Contains(p.facts.Created, group)
	})
	p.facts, p.base = facts, client.ApplyRequest{}
	if err != nil || p.translate() != nil {
		return false
	}

	gained, planned, err := p.addImageVolumes(ctx, c)
	return err == nil && len(gained) > 0 && len(p.result.Reviews) == 0 && compose.IsAsApplied(planned, gained)
}
