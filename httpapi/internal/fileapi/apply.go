package fileapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/deployapi"
	"github.com/pacelinehq/paceline/httpapi/internal/groupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// Routes returns the routes of plan, apply and export.
func (h *Handlers) Routes() []*api.Route {
	const tag = "files"
	return []*api.Route{
		// Not for viewers: a plan tells whether a guessed value of the environment is right.
		{ID: "plan", Method: http.MethodPost, Path: "/v1/plan", Tag: tag, Summary: "Show what applying resource definitions would change",
			Access: api.Operator, AnyGroup: true, Body: client.ApplyRequest{}, Answer: fsm.Plan{}, Handle: h.planDescriptions},
		{ID: "apply", Method: http.MethodPost, Path: "/v1/apply", Tag: tag, Summary: "Apply resource definitions atomically; each requires the permissions of its own PUT or DELETE",
			Access: api.Operator, AnyGroup: true, Write: true, Body: client.ApplyRequest{}, Answer: fsm.Plan{}, Handle: h.applyDescriptions,
			Query: []api.Param{api.RolloutReason}},
		{ID: "export", Method: http.MethodGet, Path: "/v1/export", Tag: tag, Summary: "Export the resources that the token covers, as files describe them",
			Access: api.Viewer, Read: true, Answer: client.ApplyRequest{}, Handle: h.exportDescriptions},
	}
}

func (h *Handlers) planDescriptions(c *api.Call) error {
	b, err := applyRequest(c)
	if err != nil {
		return err
	}
	if err := h.draft(c, &b); err != nil {
		return err
	}
	if err := b.State.CheckLevel(b.Command); err != nil {
		return err
	}
	assumed, err := b.State.AssumingUploads(c.Caller.Actor(), b.Request.Uploads)
	if err != nil {
		return err
	}
	plan, err := b.Command.Preview(assumed.AssumingSecrets(b.Request.Secrets), c.Caller.Actor())
	if err != nil {
		return b.locate(err)
	}
	if err := b.checkBlanks(plan); err != nil {
		return err
	}

	b.noteReviews(plan)
	h.deps.InspectPlannedImages(c, plan)
	deployapi.NoteUnlaunchable(c, plan)
	return c.JSON(http.StatusOK, b.withNotes(c.Cluster().State(), plan))
}

func (h *Handlers) applyDescriptions(c *api.Call) error {
	asked, err := applyRequest(c)
	if err != nil {
		return err
	}
	if asked.Request.Plan != "" { // the hash confirms every dangerous change
		if err := c.RefuseOldClient("confirm a plan"); err != nil {
			return err
		}
	}

	for range limits.ReplaceAttempts {
		b := asked
		if err := h.draft(c, &b); err != nil {
			return err
		}
		if b.Request.Plan != "" {
			return b.apply(c)
		}
		if err := b.applyUnreviewed(c); !api.IsOvertaken(err) {
			return err
		}
	}
	return api.ErrAlwaysOvertaken("resource", "")
}

// apply proposes the command, and responds.
func (b *batch) apply(c *api.Call) error {
	before := c.Cluster().State()
	res, err := c.Write(b.Command)
	if err != nil {
		return b.locate(err)
	}
	plan, _ := res.Value.(*fsm.Plan) // a repeated request has none
	return c.JSON(http.StatusOK, b.withNotes(before, cmp.Or(plan, &fsm.Plan{Hash: b.Request.Plan})))
}

// noteReviews adds to a previewed plan what its groups lose, and why its items need confirmation.
func (b *batch) noteReviews(plan *fsm.Plan) {
	for k := range plan.Items {
		item := &plan.Items[k]
		item.Drops = deploy.Drops(b.State, item)
		item.Review = deploy.ReasonToReview(*item)
	}
}

// applyUnreviewed applies a request without the hash of a plan. It makes the plan itself, refuses what needs a
// review, and applies exactly that plan. Otherwise it could undo a rollback, or remove a protection that was just added.
func (b *batch) applyUnreviewed(c *api.Call) error {
	id, answered, err := api.AttemptID(c.Ctx, b.State, b.Command.Name(), true)
	if err != nil {
		return err
	}
	if answered {
		return c.JSON(http.StatusOK, &fsm.Plan{})
	}

	// A command whose preview fails is proposed as well, so that its refusal is audited.
	plan, err := b.Command.Preview(b.State, c.Caller.Actor())
	hash := "unchanged" // only an empty plan, which has no hash, passes this one
	if err == nil && plan.Hash != "" {
		hash = plan.Hash
		if err := cmp.Or(b.checkBlanks(plan), b.checkNeedsNoReview(plan)); err != nil {
			c.Note(err)
			return err
		}
	}
	b.Command.Plan = hash

	attempt := *c
	attempt.Ctx = fsm.WithRequestID(c.Ctx, id)
	return b.apply(&attempt)
}

// checkNeedsNoReview refuses the changes that the CLI refuses without --plan, except a version that the request names.
func (b *batch) checkNeedsNoReview(plan *fsm.Plan) error {
	fields := map[fsm.Ref]json.RawMessage{}
	for _, d := range b.Request.Items {
		fields[d.Ref()] = d.Fields
	}

	b.noteReviews(plan)
	var reasons []string
	for _, item := range plan.Items {
		item.Retries = item.Retries && groupapi.FollowsTemplate(fields[item.Ref])
		if why := deploy.ReasonToReview(item); why != "" {
			reasons = append(reasons, why)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "", "", "nothing was changed: %s", strings.Join(reasons, "; ")).
		WithHint("to apply it anyway, review it with POST /v1/plan, and send its hash as \"plan\"")
}

// withNotes returns a copy of a plan with the consequences that the command does not know.
func (b *batch) withNotes(before *fsm.State, plan *fsm.Plan) *fsm.Plan {
	noted := *b.withReshardNotes(plan)
	noted.Items = b.withSecretNotes(noted.Items)
	for k, item := range noted.Items {
		notes := slices.Concat(item.Consequences, b.blanks[item.Ref].Warnings(), deployapi.GroupNotes(before, &item))
		if warning, has := b.PasswordsWarnings[item.Ref]; has {
			notes = append(notes, warning)
		}
		noted.Items[k].Consequences = notes
		if item.Kind == fsm.KindGroup {
			deployapi.NoteAddedVolumes(&noted.Items[k], b.addedVolumes[item.Name])
		}
	}
	return &noted
}

// withSecretNotes returns a copy of a plan's items with the notes on secrets, also on those that the command leaves as they are.
func (b *batch) withSecretNotes(items []fsm.PlanItem) []fsm.PlanItem {
	if len(items) == 0 { // the response to a repeated request
		return items
	}

	items = slices.Clone(items)
	for _, name := range slices.Sorted(maps.Keys(b.SecretNotes)) {
		ref := fsm.Ref{Kind: fsm.KindSecret, Name: name}
		k := slices.IndexFunc(items, func(i fsm.PlanItem) bool { return i.Ref == ref })
		if k < 0 {
			k = len(items)
			items = append(items, fsm.PlanItem{Ref: ref, Result: fsm.PlanUnchanged})
		}
		items[k].Consequences = append(slices.Clip(items[k].Consequences), b.SecretNotes[name])
	}
	return items
}

func (h *Handlers) exportDescriptions(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}
	if !c.Complete { // what an export lacks may be pruned later
		return c.Unconfirmed()
	}
	out := client.ApplyRequest{Items: []client.Description{}}
	for _, r := range s.Describable(c.Caller) {
		// An export must be one that this cluster can plan. Kinds up to level 11 were always in it.
		if k, err := h.deps.Kinds.Described(r.Kind); err != nil || k.Level > max(s.Level(), fsm.LevelOperations) {
			continue
		}

		fields := s.Export(r)
		if !c.Reveals(r.Kind, r.Name) {
			templateapi.HideValues(fields)
		}
		raw, err := json.Marshal(fields)
		if err != nil {
			return err
		}
		out.Items = append(out.Items, client.Description{Kind: r.Kind, Name: r.Name, Fields: raw})
	}
	return c.JSON(http.StatusOK, out)
}

// batch is a plan or an apply that is being prepared.
type batch struct {
	api.Batch
	// blanks are the fields without a value in the documents of the request's text.
	blanks map[fsm.Ref]fleetfile.Blanks
	// addedVolumes has, by group, the VOLUME paths that get a volume.
	addedVolumes map[string][]string
}

// draft makes the command of the request.
func (h *Handlers) draft(c *api.Call, b *batch) (err error) {
	req := &b.Request
	switch {
	case req.Prune && (len(req.Items) == 0 || len(req.Delete) > 0):
		return api.InvalidField("body", "", "prune", "requires items and cannot be combined with delete")
	case len(req.Uploads) > fsm.MaxApplied || slices.ContainsFunc(req.Uploads, func(d string) bool { return !fsm.ValidDigest(d) }):
		return api.InvalidField("body", "", "uploads", fmt.Sprintf("must be digests of artifacts, at most %d", fsm.MaxApplied))
	case len(req.Secrets) > fsm.MaxApplied || slices.ContainsFunc(req.Secrets, func(name string) bool { return !fsm.ValidName(name) }):
		return api.InvalidField("body", "", "secrets", fmt.Sprintf("must be names of secrets, at most %d", fsm.MaxApplied))
	case req.Prune && req.Plan == "" && c.Route.Write:
		return api.InvalidField("body", "", "plan", "is required with prune, so that only reviewed deletions are applied")
	}
	if b.State, err = c.StrongState(); err != nil {
		return err
	}
	b.PasswordsWarnings = map[fsm.Ref]string{}
	b.ReshardNotes = map[string][]string{}
	described := map[fsm.Ref]bool{}
	hasKind := map[string]bool{}
	for _, d := range req.Items {
		described[d.Ref()] = true
		hasKind[d.Kind] = true
	}
	b.Command = fsm.ApplyDescriptions{Plan: req.Plan, Delete: req.Delete}
	if req.Prune {
		// Files without a kind for admins do not manage it: pruning would silence the cluster, delete its machines, or end
		// its backups.
		stays := func(r fsm.Ref) bool {
			k, err := h.deps.Kinds.Described(r.Kind)
			if err != nil || !k.Prunable || described[r] {
				return true
			}
			if keyspace, exists := b.State.Keyspaces.Get(r.Name); exists && r.Kind == fsm.KindKeyspace && keyspace.IsDurable() {
				return true // its group has created it, so files need not describe it
			}
			isOptional := k.Role == fsm.RoleAdmin
			return isOptional && !hasKind[r.Kind]
		}
		b.Command.Delete = slices.DeleteFunc(b.State.Describable(c.Caller), stays)
	}
	if err := fsm.CheckApplied(len(req.Items) + len(b.Command.Delete)); err != nil {
		return err
	}
	for _, r := range b.Command.Delete {
		if _, err := h.admitItem(c, r, http.MethodDelete); err != nil {
			return err
		}
	}
	for _, d := range req.Items {
		if err := h.add(c, b, d); err != nil {
			return inSource(d, err)
		}
	}
	for k := range b.Command.Groups {
		b.Command.Groups[k].ChangeVolumes = req.ChangeVolumes
		b.Command.Groups[k].AdoptData = req.AdoptData
	}
	if err := h.addImageVolumes(c, b); err != nil {
		return err
	}
	if err := h.deps.AddSecretValues(&b.Batch, c); err != nil {
		return err
	}
	return h.deps.CheckBatchFits(&b.Batch, c)
}

// add reads a description as the PUT of its resource does.
func (h *Handlers) add(c *api.Call, b *batch, d client.Description) error {
	k, err := h.admitItem(c, d.Ref(), http.MethodPut)
	if err != nil {
		return err
	}

	put := *c
	put.Params = k.PathParams(d.Name)
	put.SecretValues = b.Request.SecretValues
	return k.API.Add(&b.Batch, &put, d)
}

// locate adds to an error of the command where the description stands that caused it.
func (b *batch) locate(err error) error {
	var e *fsm.Error
	for _, d := range b.Request.Items {
		if errors.As(err, &e) && e.Op == d.Ref().String() {
			return inSource(d, err)
		}
	}
	return err
}

func inSource(d client.Description, err error) error {
	var e *fsm.Error
	if !errors.As(err, &e) {
		return err
	}
	plain := errtext.Reword(*e)
	plain.Fields = nil
	if plain.Noun == "body" { // a file has none
		plain.Noun, plain.Key = d.Kind, d.Name
	}
	return &fsm.Error{Kind: e.Kind, Noun: cmp.Or(d.Source, d.Ref().String()), Message: plain.Error(), Hint: e.Hint, Fields: e.Fields}
}

// admitItem returns the kind of a resource, and asks for the rights that its own route asks for. A plan needs only
// the reach, except for the kinds of admins.
func (h *Handlers) admitItem(c *api.Call, r fsm.Ref, method string) (*api.ServedKind, error) {
	k, err := h.deps.Kinds.Described(r.Kind)
	if err != nil {
		return nil, err
	}

	lacksRole := !c.HasRole(api.Access(k.Role))
	errRole := fsm.Errorf(fsm.Forbidden, r.Kind, r.Name, "requires role %s, but the token has role %s", k.Role, c.Caller.Role)
	errReach := c.CheckReach(r.Kind, r.Name)
	switch {
	case lacksRole && k.Role == fsm.RoleAdmin:
		err = errRole.WithHint("keep resources of kind %s in files of their own, and apply those with an admin's token", r.Kind)
	case errReach != nil:
		err = errReach
	case !c.Route.Write:
	case lacksRole:
		err = errRole.WithHint("use a token with role %s", k.Role)
	case r.Kind == fsm.KindKeyspace && method == http.MethodDelete && !c.Caller.MayUseData(r.Name, true):
		err = api.ErrNoData(r.Name, api.Access(k.Role), true)
	}
	if err != nil {
		c.Note(err)
	}
	return k, err
}

// withReshardNotes returns a copy of a plan with what only the stores know.
func (b *batch) withReshardNotes(plan *fsm.Plan) *fsm.Plan {
	noted := &fsm.Plan{Hash: plan.Hash, Items: slices.Clone(plan.Items)}
	for n, i := range noted.Items {
		if notes, has := b.ReshardNotes[i.Name]; has && i.Kind == fsm.KindKeyspace {
			noted.Items[n].Consequences = append(slices.Clip(i.Consequences), notes...)
			noted.Items[n].Reshards = slices.ContainsFunc(b.Command.Reshards, func(r fsm.BeginReshard) bool { return r.Keyspace == i.Name })
		}
	}
	return noted
}
