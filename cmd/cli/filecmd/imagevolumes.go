package filecmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// applyFiles applies a request. If a node refuses an image because it finds a VOLUME only after the pull, applyFiles applies
// again, with a volume there.
func applyFiles(ctx context.Context, out *output.Printer, c *client.Client, req client.ApplyRequest, f *fileFlags, wait time.Duration) (failure error) {
	deadline := time.Now().Add(wait)
	for roundsLeft := len(req.Items); ; roundsLeft-- { // each round adds the volumes of at least one group
		failure = applyPlan(ctx, out, c, req, f, wait)
		if f.isCompose() {
			f.project.rememberRollouts(f.applied)
		}
		if failure == nil || !f.isApplied || req.Plan != "" || roundsLeft == 0 {
			return failure
		}

		f.isApplied, f.pull, f.artifacts = false, false, nil
		next, refusal := f.secondRequest(ctx, c, req)
		if refusal != nil {
			return refusal
		}
		if next == nil {
			return failure
		}

		out.Notef("note: an image that the nodes have just pulled declares a VOLUME; applying again, with a volume for it")
		req = *next
		if wait != await.NoTimeLimit {
			wait = max(time.Until(deadline), time.Millisecond)
		}
		if out.ForPrograms() { // standard output already has the one document that a program expects
			out = out.OnStderr()
		}
	}
}

// secondRequest returns the request that adds the volumes which an applied one lacked, or the refusal of such a volume. It
// returns neither unless a group gains a volume and nothing else changes, because that would undo another user's change.
func (f *fileFlags) secondRequest(ctx context.Context, c *client.Client, req client.ApplyRequest) (next *client.ApplyRequest, refusal error) {
	if f.isCompose() && len(f.project.result.Pulled) > 0 && f.prepareSecondApply(ctx, c) {
		return &f.project.request, nil
	}

	req.Delete, req.ChangeVolumes = nil, false
	plan, err := c.Plan(ctx, req)
	if RefusesImageVolume(err) {
		return nil, err
	}
	if err != nil {
		return nil, nil
	}

	var gained []string
	for _, i := range plan.Items {
		if AddsImageVolume(i) {
			gained = append(gained, i.Name)
		}
	}
	if len(gained) == 0 || !compose.IsAsApplied(slices.DeleteFunc(plan.Items, onlyGainsVolumes), gained) {
		return nil, nil
	}
	return &req, nil
}

// onlyGainsVolumes reports whether an item is a template that differs in its volumes alone.
func onlyGainsVolumes(i fsm.PlanItem) bool {
	isOther := func(d fsm.Difference) bool { return d.Field != "version" && !strings.HasPrefix(d.Field, "volumes") }
	return i.Kind == fsm.KindTemplate && i.Result == fsm.PlanChanged && !slices.ContainsFunc(i.Changes, isOther)
}

// AddsImageVolume reports whether an item is a group that gets a volume for a VOLUME of its image.
func AddsImageVolume(i fsm.PlanItem) bool { return i.Image != nil && len(i.Image.AddedVolumes) > 0 }

// RefusesImageVolume reports whether an error is about a VOLUME for which a group cannot get a volume.
func RefusesImageVolume(err error) bool {
	problem, isProblem := errors.AsType[*client.Problem](err)
	isIt := func(f fsm.FieldError) bool { return f.Field == deploy.TemporaryPathsField }
	return isProblem && problem.Code == fsm.Conflict && slices.ContainsFunc(problem.Errors, isIt)
}

// NoteUnknownImage says that the nodes may yet refuse a group's image, for a command that does not wait for the pull. verb is
// the command, deploy or apply.
func NoteUnknownImage(out *output.Printer, g *fsm.Group, verb string) {
	if g.KeepsImageVolumes && compose.HasSize(g) {
		out.Notef("note: group %s: its image is not pulled yet; if it declares a VOLUME that is not mounted, it cannot start until you %s again", g.Name, verb)
	}
}

// WarnOfImageVolumes warns of the VOLUME paths of a group's image that have no volume. verb is the command, deploy or apply.
func WarnOfImageVolumes(out *output.Printer, group, verb string, report *client.ImageReport) {
	if len(report.UnmountedVolumes) == 0 {
		return
	}

	paths := output.EscapeField(strings.Join(report.UnmountedVolumes, ", "))
	if report.BlocksLaunch {
		out.Notef("warning: group %s cannot start without a volume for its image's VOLUME %s; the next %s adds one, if the group can have it", group, paths, verb)
		return
	}
	out.Notef("warning: group %s: the image declares VOLUME %s, but no volume is mounted there, so its files are deleted with each instance", group, paths)
	out.Notef("to keep them, mount a volume there, which starts empty; if they need not last, use --temporary-path, or %s in a file", deploy.TemporaryPathsField)
}
