package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
)

var appliedView = view[fsm.PlanItem]{
	name: (*fsm.PlanItem).String,
	columns: []column[fsm.PlanItem]{
		{title: "KIND", cell: func(i *fsm.PlanItem) string { return i.Kind }},
		{title: "NAME", cell: func(i *fsm.PlanItem) string { return i.Name }},
		{title: "RESULT", cell: func(i *fsm.PlanItem) string { return i.Result }},
		{title: "CHANGES", cell: func(i *fsm.PlanItem) string {
			if i.Result != fsm.PlanChanged {
				return "-"
			}
			return strings.Join(changeTexts(i), ", ")
		}},
	},
}

func applyCommand(a *app) *cobra.Command {
	var f fileFlags
	var hash string
	var wait *time.Duration
	var cmd *cobra.Command
	cmd = a.verb("apply -f FILE", "Create or update resources from files",
		"paceline apply -f web.yaml\npaceline apply -f compose.yaml --wait\npaceline apply -f fleet/ --wait=10m\npaceline apply -f fleet/ --prune=policy/web/night\n"+
			"paceline template get web -o yaml | sed s/v1/v2/ | paceline apply -f -", f.noArgs,
		func(ctx context.Context, c *client.Client, _ []string) error {
			if strings.Trim(hash, "0123456789abcdef") != "" {
				return usagef("--plan %q is not a hash; use the hash from the last line of `paceline plan`", hash)
			}
			if hash == "" && cmd.Flags().Changed("plan") { // an unset variable must not switch the check off
				return usagef("--plan is empty; use the hash from the last line of `paceline plan`")
			}
			defer f.stage.close()
			req, err := f.request(ctx, a, c)
			if err != nil {
				return err
			}
			req.Plan = hash
			if a.waitsForWatch && *wait == 0 {
				*wait = noTimeLimit
			}
			if f.isCompose() {
				return f.fleet.locate(cmd, a.applyProject(ctx, c, req, &f, *wait))
			}
			return f.fleet.locate(cmd, a.apply(ctx, c, req, &f, *wait))
		})
	cmd.Long = `Create or update the resources defined in files. Either all changes are applied or none are.

A file contains one or more YAML documents, or a JSON object or array. Each document has a kind,
a name and the resource's API fields; a policy or cron also names its group, and the ACME settings
have no name. The kinds are:

  ` + strings.Join(fleetfile.KindNames(), ", ") + `

Omitted fields are reset to their defaults, except a group's desired size, a policy's
evaluationPeriods and a backup schedule's keep, which keep their current values. Nothing is deleted
without --prune, which requires either --plan or a list of names. Notifiers, pools and backup
schedules are pruned only by name, or if the files define at least one of their kind; the ACME
settings never are. For example:

  kind: template
  name: web
  command: "@sample"
  healthCheck: {type: http, path: /healthz}
  ---
  kind: group
  name: web
  template: web
  minSize: 2
  maxSize: 5

A template with "extends: NAME" inherits the fields of another template in the files; null removes
one. Its artifact may be a path inside the file's directory, such as ./app, which is uploaded.

A Docker Compose file becomes a template and a group for each service; further files override it.
Its images are built with your Docker, its missing secrets are created, and --prune deletes only
within its project. See "paceline convert".

A keyspace with another layout than in the cluster is rejected without --reshard.

Keys that begin with x- are ignored, so they can hold anchors for the rest of their file. In a
directory, hidden files and those not named .yaml, .yml or .json are skipped.`
	f.add(cmd)
	cmd.Flags().StringVar(&hash, "plan", "", "apply only the plan with this `hash`; exit with code 5 if the changes would differ")
	wait = waitFlag(cmd, "the groups have finished their rollouts and are healthy")
	cmd.Flags().Lookup("wait").NoOptDefVal = waitToEnd
	a.waitWatchFlag(cmd)
	return cmd
}

// apply makes a plan and applies exactly that one, so it knows what was done even if the first answer is lost.
func (a *app) apply(ctx context.Context, c *client.Client, req client.ApplyRequest, f *fileFlags, wait time.Duration) error {
	var meta client.Meta
	plan, err := f.plan(ctx, c, req, client.Capture(&meta))
	if err != nil {
		return err
	}

	planned := plan // only it has the images
	a.warnOfPlannedImages(planned)
	if why := f.reasonToReview(plan); why != "" && req.Plan == "" {
		if err := a.showPlan(plan); err != nil {
			return err
		}
		return &usageError{text: "nothing was changed: " + why, hint: "to apply this plan, add --plan " + plan.Hash}
	}
	if !req.Reshard && slices.ContainsFunc(plan.Items, func(i fsm.PlanItem) bool { return i.Reshards }) {
		f.programs = nil // the node is going to reject the request
	}
	if err := a.uploadPrograms(ctx, c, f.programs); err != nil {
		return err
	}
	if err := createSecrets(ctx, c, f.secrets); err != nil {
		return err
	}
	if req.Plan = plan.Hash; plan.Hash != "" {
		done, err := f.shown(c.Apply(ctx, req, client.Capture(&meta)))
		if err != nil {
			dropSecrets(ctx, c, f.secrets)
			return err
		}
		if len(done.Items) > 0 {
			plan = done
		}
	}
	f.isApplied = true

	if err := showList(a, a.Out, appliedView, plan.Items, ""); err != nil {
		return err
	}
	for _, i := range plan.Items {
		for _, text := range i.Consequences {
			_, _ = printf(a.Err, "%s %s: %s\n", i.Kind, i.Name, text)
		}
	}
	a.warnUntold(a.checkAppliedCertificates(ctx, c, plan))

	items := plan.Items
	if f.isCompose() {
		items = inOrderOf(req, items)
	}
	deadline := time.Now().Add(wait)
	for _, i := range items {
		if wait > 0 && i.Kind == fsm.KindGroup {
			err = cmp.Or(err, a.awaitApplied(ctx, c, i, deadline, wait, meta.Index))
		}
		if err != nil && f.isCompose() { // later services may be waiting for this one
			break
		}
	}

	var guarded []string
	if f.isCompose() {
		guarded = f.project.result.Pulled
	}
	a.warnOfAppliedImages(ctx, c, planned, guarded)
	return err
}

// inOrderOf sorts the items of a plan as its request has them, after the deletions.
func inOrderOf(req client.ApplyRequest, items []fsm.PlanItem) []fsm.PlanItem {
	position := func(i fsm.PlanItem) int {
		return slices.IndexFunc(req.Items, func(d client.Description) bool { return d.Ref() == i.Ref })
	}
	return slices.SortedStableFunc(slices.Values(items), func(x, y fsm.PlanItem) int { return position(x) - position(y) })
}

// reasonToReview says why a plan may only be applied with its hash; "" if it needs none.
func reasonToReview(plan *fsm.Plan, prunesAll bool) string {
	for _, i := range plan.Items {
		if prunesAll && i.Result == fsm.PlanDeleted {
			return "--prune requires a reviewed plan or a list of names"
		}
		if why := deploy.ReasonToReview(i); why != "" {
			return why
		}
	}
	return ""
}

// awaitApplied follows a group's rollout on standard error, and waits until the group is healthy or gone.
func (a *app) awaitApplied(ctx context.Context, c *client.Client, i fsm.PlanItem, deadline time.Time, wait time.Duration, index uint64) error {
	left := func() time.Duration {
		if wait == noTimeLimit { // a rollout ends or stalls by itself, but a group may stay unhealthy
			return time.Minute
		}
		return max(time.Until(deadline).Round(time.Millisecond), time.Millisecond)
	}
	if i.Result == fsm.PlanDeleted {
		return awaitGone(ctx, a, left(), "group "+i.Name, index, readerOf(c.GetGroup, i.Name))
	}
	if i.Rollout == 0 {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if err := a.awaitCurrentWatch(ctx, c, i.Name); err != nil {
			return err
		}
	} else {
		r, err := c.GetRollout(ctx, i.Name, i.Rollout, strong)
		if err != nil {
			return err
		}
		want, teller := fsm.RolloutSucceeded, *a
		if i.RollsBack {
			want = fsm.RolloutRolledBack
		}
		teller.Out, teller.output = a.Err, "table"
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if err := teller.followRollout(ctx, c, r, index, want); err != nil {
			return err
		}
	}
	return a.awaitGroup(ctx, c, i.Name, fsm.Release{}, left(), index)
}
