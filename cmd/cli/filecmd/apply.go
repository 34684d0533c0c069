// Package filecmd has the commands for declarative files: apply, plan, export and convert.
package filecmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

var appliedView = output.View[fsm.PlanItem]{
	Name: (*fsm.PlanItem).String,
	Columns: []output.Column[fsm.PlanItem]{
		{Title: "KIND", Cell: func(i *fsm.PlanItem) string { return i.Kind }},
		{Title: "NAME", Cell: func(i *fsm.PlanItem) string { return i.Name }},
		{Title: "RESULT", Cell: func(i *fsm.PlanItem) string { return i.Result }},
		{Title: "CHANGES", Cell: func(i *fsm.PlanItem) string {
			if i.Result != fsm.PlanChanged {
				return "-"
			}
			return strings.Join(changeTexts(i), ", ")
		}},
	},
}

// ApplyCommand makes `paceline apply`.
func ApplyCommand(env *command.Env) *cobra.Command {
	f := fileFlags{isApply: true}
	var hash string
	var wait *time.Duration
	var cmd *cobra.Command
	cmd = env.Verb("apply -f FILE", "Create or update resources from files",
		"paceline apply -f web.yaml\npaceline apply -f compose.yaml --wait\npaceline apply -f fleet/ --wait=10m\npaceline apply -f fleet/ --prune=policy/web/night\n"+
			"paceline template get web -o yaml | sed s/v1/v2/ | paceline apply -f -", f.noArgs,
		func(ctx context.Context, c *client.Client, _ []string) error {
			if err := checkHash(hash); err != nil {
				return err
			}
			if hash == "" && cmd.Flags().Changed("plan") { // an unset variable must not switch the check off
				return exit.Usagef("--plan is empty; use the hash from the last line of `paceline plan`")
			}
			defer f.stage.close()
			req, err := f.request(ctx, env, c)
			if err != nil {
				return err
			}
			req.Plan = hash
			f.waitsForWatch, _ = cmd.Flags().GetBool("wait-watch")
			if f.waitsForWatch && *wait == 0 {
				*wait = await.NoTimeLimit
			}
			err = applyFiles(ctx, env.Out, c, req, &f, *wait)
			if err != nil && f.isCompose() {
				f.composeApplied().PrintVersions(ctx, env.Out, c)
			}
			return f.fleet.locate(cmd, err)
		})
	cmd.Long = `Create or update the resources defined in files. Either all changes are applied or none are.

A file contains one or more YAML documents, or a JSON object or array. Each document has a kind,
a name and the resource's API fields; a policy or cron also names its group, and the ACME settings
have no name. The kinds are:

  ` + strings.Join(fleetfile.KindNames(), ", ") + `

A change that removes a protection or a route, such as a password, HTTPS or a host, requires --plan.

Omitted fields are reset to their defaults. These keep their current values instead: a group's
desired size and internal port, a policy's evaluationPeriods, a backup schedule's keep, and a
keyspace's replicas, replication, inMemory, owners, transactions and shard layout. Nothing is deleted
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
Its "build: {command: make, output: [bin]}" first runs in that folder, but only with --build.

A Docker Compose file becomes a template and a group for each service; further files override it.
Its images are built with your Docker, and --prune deletes only within its project. Its secrets,
and the passwords from its env files or the shell, are stored as secrets; a changed one requires
--plan. See "paceline compose" and "paceline convert".

A keyspace with another layout than in the cluster is rejected without --reshard.

Keys that begin with x- are ignored, so they can hold anchors for the rest of their file. In a
directory, hidden files and those not named .yaml, .yml or .json are skipped.`
	f.add(cmd)
	cmd.Flags().StringVar(&hash, "plan", "", "apply only the plan with this `hash`; exit with code 5 if the changes would differ")
	wait = await.Flag(cmd, "the groups have finished their rollouts and are healthy")
	cmd.Flags().Lookup("wait").NoOptDefVal = await.ToEnd
	follow.WaitWatchFlag(cmd)
	return cmd
}

// checkHash refuses a value of --plan that no plan can have.
func checkHash(hash string) error {
	if strings.Trim(hash, "0123456789abcdef") != "" {
		return exit.Usagef("--plan %q is not a hash; use the hash from the last line of `paceline plan`", hash)
	}
	return nil
}

// applyPlan gets a plan, uploads its artifacts, applies exactly that plan, prints the result, and waits for the groups
// if wait is not 0. It refuses a plan that needs a review, unless --plan has its hash. Planning first means that the command knows
// the changes even if the apply's response is lost.
func applyPlan(ctx context.Context, out *output.Printer, c *client.Client, req client.ApplyRequest, f *fileFlags, wait time.Duration) error {
	var meta client.Meta
	plan, err := f.plan(ctx, c, req, client.Capture(&meta))
	if err != nil {
		return err
	}

	planned := plan // the response to the apply lacks the reports on images
	warnOfPlannedImages(out, planned)
	if err := f.review(ctx, out, plan, req.Plan != ""); err != nil {
		return err
	}
	if !req.Reshard && slices.ContainsFunc(plan.Items, func(i fsm.PlanItem) bool { return i.Reshards }) {
		f.artifacts = nil // skip the uploads: without --reshard, the node will reject the request
	}
	if err := uploadArtifacts(ctx, out, c, f.artifacts); err != nil {
		return err
	}
	if f.beforeApply != nil {
		if err := f.beforeApply(); err != nil {
			return err
		}
	}

	req.Plan = plan.Hash
	if plan.Hash != "" { // a plan without changes has no hash
		applied, err := f.redacted(c.Apply(ctx, req, client.Capture(&meta)))
		if err != nil {
			return err
		}
		if len(applied.Items) > 0 {
			plan = applied
		}
	}
	f.isApplied, f.applied = true, plan.Items

	if err := f.showApplied(out, plan.Items); err != nil {
		return err
	}
	out.WarnUnchecked(trafficcmd.CheckAppliedCertificates(ctx, out, c, plan))

	if beforeWait := f.beforeWait; beforeWait != nil {
		f.beforeWait = nil // a second apply of the same command must repeat nothing
		if err := beforeWait(ctx, plan.Items); err != nil {
			return err
		}
	}
	err = f.awaitGroups(ctx, out, c, req, plan.Items, wait, meta.Index)
	warnOfAppliedImages(ctx, out, c, planned, wait > 0)
	return err
}

// review shows a plan if it needs a review or is that of a folder. Unless the user has named its hash, it fails for a plan that needs
// a review and is not confirmed.
func (f *fileFlags) review(ctx context.Context, out *output.Printer, plan *fsm.Plan, hasHash bool) error {
	if err := f.checkKeepsLayouts(plan); err != nil {
		return err
	}
	why := f.reasonToReview(plan)
	needsReview := why != "" && !hasHash

	if f.isFolder && !out.ForPeople() { // standard output gets the results
		out = out.OnStderr()
	}
	if needsReview || f.isFolder {
		if err := showPlan(out, plan); err != nil {
			return err
		}
	}

	if f.isFolder && why != "" && hasHash {
		out.Notef("confirmed by --plan: %s", why)
	}
	if !needsReview {
		return nil
	}
	if f.confirm == nil {
		return &exit.UsageError{Text: "nothing was changed: " + why, Hint: "to apply this plan, add --plan " + plan.Hash}
	}

	out.Notef("this plan needs your review: %s", why)
	return f.confirm(ctx)
}

// showApplied prints the results of an apply and their consequences, unless the user has just read them as a folder's plan.
func (f *fileFlags) showApplied(out *output.Printer, items []fsm.PlanItem) error {
	if f.isFolder && out.ForPeople() {
		return nil
	}

	listed := slices.DeleteFunc(slices.Clone(items), func(i fsm.PlanItem) bool { return f.isQuiet && i.Result == fsm.PlanUnchanged })
	if len(listed) > 0 || !f.isQuiet {
		if err := output.WriteList(out, out.Stdout, appliedView, listed, ""); err != nil {
			return err
		}
	}

	for _, i := range items {
		for _, text := range i.Consequences {
			out.Notef("%s %s: %s", i.Kind, i.Name, text)
		}
	}
	return nil
}

// awaitGroups waits for the groups among the applied items, for at most wait in all, and returns the first failure.
func (f *fileFlags) awaitGroups(ctx context.Context, out *output.Printer, c *client.Client, req client.ApplyRequest, items []fsm.PlanItem, wait time.Duration, index uint64) (err error) {
	if f.isCompose() {
		isHeld := func(i fsm.PlanItem) bool { return slices.Contains(f.project.result.Held, i.Name) }
		items = slices.DeleteFunc(inOrderOf(req, items), isHeld) // their rollouts cannot be judged before they are started
	}
	deadline := time.Now().Add(wait)
	rollouts := follow.Follower{Out: out.OnStderr(), Client: c, WaitsForWatch: f.waitsForWatch}
	for _, i := range items {
		if wait > 0 && i.Kind == fsm.KindGroup {
			err = cmp.Or(err, awaitApplied(ctx, out, c, rollouts, i, deadline, wait, index))
		}
		if err != nil && f.isCompose() { // later services may be waiting for this one
			break
		}
	}
	return err
}

// inOrderOf sorts the items of a plan into the order of the request. Deletions, which the request does not list, come first.
func inOrderOf(req client.ApplyRequest, items []fsm.PlanItem) []fsm.PlanItem {
	position := func(i fsm.PlanItem) int {
		return slices.IndexFunc(req.Items, func(d client.Description) bool { return d.Ref() == i.Ref })
	}
	return slices.SortedStableFunc(slices.Values(items), func(x, y fsm.PlanItem) int { return position(x) - position(y) })
}

// reasonToReview returns why a plan may only be applied with its hash, or "". It names every reason, because one hash
// confirms them all.
func (f *fileFlags) reasonToReview(plan *fsm.Plan) string {
	reasonOf := deploy.ReasonToReview
	if f.isFolder {
		reasonOf = deploy.ReasonToReviewFolder
	}

	var reasons []string
	if f.prunesAll() && slices.ContainsFunc(plan.Items, func(i fsm.PlanItem) bool { return i.Result == fsm.PlanDeleted }) {
		reasons = append(reasons, "--prune requires a reviewed plan or a list of names")
	}
	for _, i := range plan.Items {
		reasons = append(reasons, reasonOf(i))
	}
	reasons = append(reasons, f.reasonToReviewOverlay(plan), f.reasonToReviewProject(plan))
	return strings.Join(slices.DeleteFunc(reasons, func(why string) bool { return why == "" }), "; ")
}

// awaitApplied follows a group's rollout on standard error, and waits until the group is healthy or gone.
func awaitApplied(ctx context.Context, out *output.Printer, c *client.Client, rollouts follow.Follower, i fsm.PlanItem, deadline time.Time, wait time.Duration, index uint64) error {
	timeLeft := func() time.Duration {
		if wait == await.NoTimeLimit { // a rollout ends or stalls by itself, but a group may stay unhealthy
			return time.Minute
		}
		return max(time.Until(deadline).Round(time.Millisecond), time.Millisecond)
	}
	if i.Result == fsm.PlanDeleted {
		return await.Gone(ctx, out, timeLeft(), "group "+i.Name, index, command.ReaderOf(c.GetGroup, i.Name))
	}
	untilDeadline, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if i.Rollout == 0 {
		if err := rollouts.AwaitCurrentWatch(untilDeadline, i.Name); err != nil {
			return err
		}
	} else {
		r, err := c.GetRollout(ctx, i.Name, i.Rollout, command.Strong)
		if err != nil {
			return err
		}
		want := fsm.RolloutSucceeded
		if i.RollsBack {
			want = fsm.RolloutRolledBack
		}
		if err := rollouts.Follow(untilDeadline, r, index, want); err != nil {
			return err
		}
	}
	return await.Group(ctx, out, c, i.Name, fsm.Release{}, timeLeft(), index)
}
