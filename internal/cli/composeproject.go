package cli

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/compose"
)

// composeProject is a project whose artifacts are made. It is translated again when the nodes know more of its images.
type composeProject struct {
	files *compose.Project
	facts compose.Facts
	// digests are those of its uploads, by ID.
	digests map[string]string
	// base has what the flags ask for.
	base client.ApplyRequest

	result  *compose.Result
	request client.ApplyRequest
}

// translate sets the result and the request.
func (p *composeProject) translate() error {
	result, err := compose.Translate(p.files, p.facts)
	if err != nil {
		return errCompose(err)
	}

	req := p.base
	for _, u := range result.Uploads {
		result.SetArtifact(u.ID, p.digests[u.ID])
		req.Uploads = append(req.Uploads, p.digests[u.ID])
	}
	if req.Prune { // of this project only
		req.Prune, req.Delete = false, result.Leftovers
	}

	for _, r := range result.Resources {
		raw, err := json.Marshal(r.Fields)
		if err != nil {
			return err
		}
		req.Items = append(req.Items, client.Description{Kind: r.Kind, Name: r.Name, Source: r.Source.String(), Fields: raw})
	}

	p.result, p.request = result, req
	return nil
}

// addImageVolumes gives each service the volumes that the nodes have found in its image. It returns the groups that gain
// one, and the plan without them. If the nodes cannot be asked, nothing is lost: they refuse a container that lacks one.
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
			report, _ = c.GroupImage(ctx, i.Name, strong, client.Once())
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

// applyProject applies a project, and again whenever a node has refused an image for a VOLUME that only the pull has shown.
func (a *app) applyProject(ctx context.Context, c *client.Client, req client.ApplyRequest, f *fileFlags, wait time.Duration) error {
	deadline := time.Now().Add(wait)
	failure := a.apply(ctx, c, req, f, wait)

	for range f.project.result.Pulled { // each round settles at least one
		if failure == nil || !f.isApplied || req.Plan != "" || !f.prepareSecondApply(ctx, c) {
			break
		}
		if wait != noTimeLimit {
			wait = max(time.Until(deadline), time.Millisecond)
		}

		_, _ = printf(a.Err, "note: an image that the nodes have just pulled declares a VOLUME; applying again, with a volume for it\n")
		again := *a
		if a.forPrograms() { // they expect one document
			again.Out, again.output = a.Err, "table"
		}
		failure = again.apply(ctx, c, f.project.request, f, wait)
	}
	return failure
}

// prepareSecondApply translates an applied project for the cluster as it is now. It reports whether groups gain a volume,
// without a review, and nothing else would change: that would undo what somebody has done during the wait.
func (f *fileFlags) prepareSecondApply(ctx context.Context, c *client.Client) bool {
	f.isApplied, f.pull, f.secrets, f.programs = false, false, nil, nil

	p := f.project
	facts, err := f.factsOf(ctx, c, p.files)
	facts.ImageVolumes = p.facts.ImageVolumes // with those of the builds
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
