package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

func applyRoutes() []*route {
	const tag = "files"
	return []*route{
		// Not for viewers: a plan tells whether a guessed value of the environment is right.
		{id: "plan", method: http.MethodPost, path: "/v1/plan", tag: tag, summary: "Show what applying resource definitions would change",
			access: Operator, anyGroup: true, body: client.ApplyRequest{}, answer: fsm.Plan{}, handle: planDescriptions},
		{id: "apply", method: http.MethodPost, path: "/v1/apply", tag: tag, summary: "Apply resource definitions atomically; each requires the permissions of its own PUT or DELETE",
			access: Operator, anyGroup: true, write: true, body: client.ApplyRequest{}, answer: fsm.Plan{}, handle: applyDescriptions,
			query: []param{rolloutReason}},
		{id: "export", method: http.MethodGet, path: "/v1/export", tag: tag, summary: "Export the resources that the token covers, as files describe them",
			access: Viewer, read: true, answer: client.ApplyRequest{}, handle: exportDescriptions},
	}
}

func planDescriptions(c *call) error {
	b, err := c.applyRequest()
	if err != nil {
		return err
	}
	if err := b.draft(c); err != nil {
		return err
	}
	if err := b.state.CheckLevel(b.command); err != nil {
		return err
	}
	assumed, err := b.state.AssumingUploads(c.caller.Actor(), b.request.Uploads)
	if err != nil {
		return err
	}
	plan, err := b.command.Preview(assumed.AssumingSecrets(b.request.Secrets), c.caller.Actor())
	if err != nil {
		return b.locate(err)
	}
	if err := b.checkBlanks(plan); err != nil {
		return err
	}

	c.inspectPlannedImages(plan)
	c.noteUnlaunchable(plan)
	return c.json(http.StatusOK, b.withNotes(plan))
}

func applyDescriptions(c *call) error {
	asked, err := c.applyRequest()
	if err != nil {
		return err
	}

	for range replaceAttempts {
		b := asked
		if err := b.draft(c); err != nil {
			return err
		}
		if b.request.Plan != "" {
			return b.apply(c)
		}
		if err := b.applyUnreviewed(c); !isOvertaken(err) {
			return err
		}
	}
	return errAlwaysOvertaken("resource", "")
}

// apply proposes the command, and responds.
func (b *batch) apply(c *call) error {
	res, err := c.write(b.command)
	if err != nil {
		return b.locate(err)
	}
	plan, _ := res.Value.(*fsm.Plan) // a repeated request has none
	return c.json(http.StatusOK, b.withNotes(cmp.Or(plan, &fsm.Plan{Hash: b.request.Plan})))
}

// applyUnreviewed applies a request without the hash of a plan. It makes the plan itself, refuses what needs a
// review, and applies exactly that plan. Otherwise it could undo a rollback, or another client's write of a newer field.
func (b *batch) applyUnreviewed(c *call) error {
	id, answered, err := patchRequest(c.ctx, b.state, b.command.Name(), true)
	if err != nil {
		return err
	}
	if answered {
		return c.json(http.StatusOK, &fsm.Plan{})
	}

	// A command whose preview fails is proposed as well, so that its refusal is audited.
	plan, err := b.command.Preview(b.state, c.caller.Actor())
	hash := "unchanged" // only an empty plan, which has no hash, passes this one
	if err == nil && plan.Hash != "" {
		hash = plan.Hash
		if err := cmp.Or(b.checkBlanks(plan), b.checkNeedsNoReview(plan)); err != nil {
			c.note(err)
			return err
		}
	}
	// Nodes of level 11 do not look for further attempts of an apply, and would give its retry the refusal of the first.
	if len(b.newer) > 0 || b.state.Level() >= fsm.LevelSafeguards {
		b.command.Plan = hash
	}

	attempt := *c
	attempt.ctx = fsm.WithRequestID(c.ctx, id)
	return b.apply(&attempt)
}

// checkNeedsNoReview refuses the changes that the CLI refuses without --plan, except a version that the request names.
func (b *batch) checkNeedsNoReview(plan *fsm.Plan) error {
	fields := map[fsm.Ref]json.RawMessage{}
	for _, d := range b.request.Items {
		fields[d.Ref()] = d.Fields
	}

	for _, item := range plan.Items {
		item.Retries = item.Retries && followsTemplate(fields[item.Ref])
		if why := deploy.ReasonToReview(item); why != "" {
			return fsm.Errorf(fsm.Conflict, "", "", "nothing was changed: %s", why).
				WithHint("to apply it anyway, review it with POST /v1/plan, and send its hash as \"plan\"")
		}
	}
	return nil
}

// withNotes returns a copy of a plan with the consequences that the command does not know.
func (b *batch) withNotes(plan *fsm.Plan) *fsm.Plan {
	noted := *b.withReshardNotes(plan)
	noted.Items = slices.Clone(noted.Items)
	for k, item := range noted.Items {
		notes := slices.Concat(item.Consequences, b.blanks[item.Ref].Warnings())
		if warning, has := b.passwordsWarnings[item.Ref]; has {
			notes = append(notes, warning)
		}
		if newer := b.newer[item.Ref]; newer != nil && len(newer.kept) > 0 {
			notes = append(notes, newer.note())
		}
		noted.Items[k].Consequences = notes
	}
	return &noted
}

func exportDescriptions(c *call) error {
	s, err := c.state()
	if err != nil {
		return err
	}
	if !c.complete { // what an export lacks may be pruned later
		return c.unconfirmed()
	}
	out := client.ApplyRequest{Items: []client.Description{}}
	for _, r := range s.Describable(c.caller) {
		// An export must be one that its client can read, and that this cluster can plan. Kinds up to level 11 were always in it.
		if k, err := describedKind(r.Kind); err != nil || k.Level > max(min(c.level, s.Level()), fsm.LevelOperations) {
			continue
		}

		fields := s.Export(r)
		if !c.reveals(r.Kind, r.Name) {
			hideValues(fields)
		}
		raw, err := json.Marshal(fields)
		if err != nil {
			return err
		}
		out.Items = append(out.Items, client.Description{Kind: r.Kind, Name: r.Name, Fields: raw})
	}
	return c.json(http.StatusOK, out)
}

// batch is a request with descriptions, and the command that was made of it on a strongly read state.
type batch struct {
	request client.ApplyRequest
	command fsm.ApplyDescriptions
	state   *fsm.State
	// blanks are the fields without a value in the documents of the request's text.
	blanks map[fsm.Ref]fleetfile.Blanks
	// passwordsWarnings are about the secrets that groups newly check passwords against.
	passwordsWarnings map[fsm.Ref]string
	// reshardNotes has the consequences of layouts, by keyspace.
	reshardNotes map[string][]string
	// reshardBytes is the memory that a node needs for all reshards of the command.
	reshardBytes int64
	// newer has an entry for each item that may omit fields which the client does not know.
	newer map[fsm.Ref]*newerFields
}

// draft makes the command of the request.
func (b *batch) draft(c *call) (err error) {
	req := &b.request
	switch {
	case req.Prune && (len(req.Items) == 0 || len(req.Delete) > 0):
		return invalidField("body", "", "prune", "requires items and cannot be combined with delete")
	case len(req.Uploads) > fsm.MaxApplied || slices.ContainsFunc(req.Uploads, func(d string) bool { return !fsm.ValidDigest(d) }):
		return invalidField("body", "", "uploads", fmt.Sprintf("must be digests of artifacts, at most %d", fsm.MaxApplied))
	case len(req.Secrets) > fsm.MaxApplied || slices.ContainsFunc(req.Secrets, func(name string) bool { return !fsm.ValidName(name) }):
		return invalidField("body", "", "secrets", fmt.Sprintf("must be names of secrets, at most %d", fsm.MaxApplied))
	case req.Prune && req.Plan == "" && c.route.write:
		return invalidField("body", "", "plan", "is required with prune, so that only reviewed deletions are applied")
	}
	if b.state, err = c.fresh(c.s.cfg.Cluster.StrongState); err != nil {
		return err
	}
	b.passwordsWarnings = map[fsm.Ref]string{}
	b.reshardNotes = map[string][]string{}
	b.newer = map[fsm.Ref]*newerFields{}
	described := map[fsm.Ref]bool{}
	hasKind := map[string]bool{}
	for _, d := range req.Items {
		described[d.Ref()] = true
		hasKind[d.Kind] = true
	}
	b.command = fsm.ApplyDescriptions{Plan: req.Plan, Delete: req.Delete}
	if req.Prune {
		// Files without a kind for admins do not manage it: pruning would silence the cluster, delete its machines, or end
		// its backups. Nor do they manage a kind that is newer than their client.
		stays := func(r fsm.Ref) bool {
			k, err := describedKind(r.Kind)
			if err != nil || !k.Prunable || described[r] {
				return true
			}
			isOptional := k.Role == fsm.RoleAdmin || k.Level > max(c.level, fsm.LevelCanaries)
			return isOptional && !hasKind[r.Kind]
		}
		b.command.Delete = slices.DeleteFunc(b.state.Describable(c.caller), stays)
	}
	if err := fsm.CheckApplied(len(req.Items) + len(b.command.Delete)); err != nil {
		return err
	}
	for _, r := range b.command.Delete {
		if _, err := c.admitItem(r, http.MethodDelete); err != nil {
			return err
		}
	}
	for _, d := range req.Items {
		if err := b.add(c, d); err != nil {
			return inSource(d, err)
		}
	}
	for k := range b.command.Groups {
		b.command.Groups[k].ChangeVolumes = req.ChangeVolumes
	}
	return b.checkReshardsFit(c)
}

// add reads a description as the PUT of its resource does.
func (b *batch) add(c *call, d client.Description) error {
	k, err := c.admitItem(d.Ref(), http.MethodPut)
	if err != nil {
		return err
	}

	put := *c
	put.params = k.params(d.Name)
	return k.add(b, &put, d)
}

func appendPut[C fsm.Command, T any](list *[]C, r resource[T], c *call, b *batch, d client.Description) error {
	command, newer, err := r.readKeepingNewer(c, b.state, d.Fields)
	if err != nil {
		return err
	}

	*list = append(*list, command(nil).(C))
	if c.passwordsWarning != "" {
		b.passwordsWarnings[d.Ref()] = "warning: " + c.passwordsWarning
	}
	if r.mayOmitNewer(c, b.state.Level()) {
		b.newer[d.Ref()] = newer
	}
	return nil
}

// locate adds to an error of the command where the description stands that caused it.
func (b *batch) locate(err error) error {
	var e *fsm.Error
	for _, d := range b.request.Items {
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
func (c *call) admitItem(r fsm.Ref, method string) (*servedKind, error) {
	k, err := describedKind(r.Kind)
	if err != nil {
		return nil, err
	}

	lacksRole := !Access(c.caller.Role).allows(Access(k.Role))
	errRole := fsm.Errorf(fsm.Forbidden, r.Kind, r.Name, "requires role %s, but the token has role %s", k.Role, c.caller.Role)
	errReach := c.checkReach(r.Kind, r.Name)
	switch {
	case lacksRole && k.Role == fsm.RoleAdmin:
		err = errRole.WithHint("keep resources of kind %s in files of their own, and apply those with an admin's token", r.Kind)
	case errReach != nil:
		err = errReach
	case !c.route.write:
	case lacksRole:
		err = errRole.WithHint("use a token with role %s", k.Role)
	case r.Kind == fsm.KindKeyspace && method == http.MethodDelete && !c.caller.MayUseData(r.Name, true):
		err = errNoData(r.Name, Access(k.Role), true)
	}
	if err != nil {
		c.note(err)
	}
	return k, err
}
