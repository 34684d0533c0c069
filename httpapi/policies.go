package httpapi

import (
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cron/calendar"
	"github.com/pacelinehq/paceline/scaling/policy"
)

var policyAPI = kindAPI{
	name: fsm.KindPolicy, routes: policyRoutes,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Policies, policyResource, c, b, d)
	},
	events: oneEvent(policyEvent),
}

func policyRoutes() []*route {
	const tag, all = "policies", "/v1/groups/{group}/policies"
	const one = all + "/{policy}"
	return []*route{
		{id: "list-policies", method: http.MethodGet, path: all, tag: tag, summary: "List a group's policies",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Policy]{}, handle: listPolicies},
		{id: "get-policy", method: http.MethodGet, path: one, tag: tag, summary: "Read a policy",
			access: Viewer, read: true, answer: fsm.Policy{}, etag: etagOfRow, handle: getPolicy},
		{id: "put-policy", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a policy",
			access: Operator, write: true, conditional: true, body: fsm.Policy{}, answer: fsm.Policy{}, etag: etagOfRow, handle: policyResource.put},
		{id: "patch-policy", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a policy (JSON merge patch)",
			access: Operator, write: true, conditional: true, body: fsm.Policy{}, media: mergePatch, answer: fsm.Policy{}, etag: etagOfRow, handle: policyResource.patch},
		{id: "delete-policy", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a policy",
			access: Operator, write: true, conditional: true, status: http.StatusNoContent, handle: deletePolicy},
	}
}

func policies(s *fsm.State) *fsm.Table[fsm.Policy] { return &s.Policies }

func (c *call) policyKey() string { return c.param("group") + "/" + c.param("policy") }

func listPolicies(c *call) error {
	p, s, group, err := c.groupPage()
	if err != nil {
		return err
	}
	skip := func(key string) bool { return key <= p.after }
	return list(c, p, s.Policies.Prefix(group.Name+"/"), skip, nil)
}

func getPolicy(c *call) error {
	find := func(s *fsm.State) (*fsm.Policy, error) {
		if _, err := c.group(s); err != nil {
			return nil, err
		}
		return s.Policies.Lookup(c.policyKey())
	}
	return show(c, find)
}

// policyResource is how policies are written. It is never changed.
var policyResource = resource[fsm.Policy]{
	noun: "policy", command: fsm.PutPolicy{}.Name(), table: policies, key: (*call).policyKey,
	read: func(c *call, body decoder) (func(*uint64) fsm.Command, error) {
		const absent = math.MinInt64
		p := fsm.Policy{Cooldown: absent}
		var sent, sentGroup string
		usual := false
		err := body(&p, func() {
			sent, sentGroup = p.Name, p.Group
			p.Group, p.Name = c.param("group"), c.param("policy")
			p.Revision, p.LastTriggeredAt = 0, time.Time{}
			if usual = p.Cooldown == absent; usual {
				p.Cooldown = 0
			}
			if p.Schedule != nil {
				p.Schedule.Cron = calendar.Expand(p.Schedule.Cron)
			}
		})
		if err == nil {
			err = c.checkPolicy(&p)
		}
		err = sameName("policy", "name", c.param("policy"), sent, err)
		return func(revision *uint64) fsm.Command {
			return fsm.PutPolicy{Policy: p, IfRevision: revision, UsualCooldown: usual}
		}, sameName("policy", "group", c.param("group"), sentGroup, err)
	},
	inherit: inheritPolicy,
}

// inheritPolicy returns the fields that an older client's policy may keep. With another type or metric it
// loses the fields that described the old one.
func inheritPolicy(_ *call, _ *fsm.State, old *fsm.Policy, sent map[string]any) map[string]any {
	row := objectOf(old)
	kind, _ := sent["type"].(string)
	next := fsm.Policy{Type: fsm.PolicyType(kind)}
	if next.Type != old.Type && (!next.IsStep() || !old.IsStep()) {
		for _, field := range []string{"target", "above", "schedule", "steps"} {
			delete(row, field)
		}
	}
	if sent["metric"] != old.Metric {
		delete(row, "query")
		delete(row, "formula")
	}
	return row
}

// replyIfStored responds with the stored policy if a refused put describes exactly that
// one, as apply judges it. Otherwise it returns the refusal. A stored policy may break a rule that
// is newer than itself, and putting it again unchanged must still succeed. The exception is made
// here and not in fsm, where all versions must give one log entry the same result.
func replyIfStored(c *call, put fsm.PutPolicy, refusal error) error {
	s, err := c.fresh(c.s.cfg.Cluster.StrongState) // this node may be behind
	if err != nil {
		return err
	}
	stored, exists := s.Policies.Get(c.policyKey())
	if !exists {
		return refusal
	}

	plan, err := fsm.ApplyDescriptions{Policies: []fsm.PutPolicy{put}}.Preview(s, c.caller.Actor())
	if err != nil || plan.Items[0].Result != fsm.PlanUnchanged {
		return refusal
	}
	if err := s.CheckRevision("policy", c.policyKey(), put.IfRevision, stored.Revision); err != nil {
		return err
	}
	return reply(c, Written[fsm.Policy]{Row: stored, Index: s.Index()}, func(row *fsm.Policy) any { return row })
}

// requiredOfPolicy names the fields that a policy of its type must have.
func requiredOfPolicy(noun any) []string {
	switch p := noun.(*fsm.Policy); {
	case p.Type == "" && (p.Target != 0 || p.Schedule != nil):
		return nil // the type is missing, which its own rules say
	case p.IsStep():
		return []string{"metric", "operator", "threshold", "direction", "adjustment"}
	case p.TracksLoad():
		return []string{"metric", "target"}
	}
	return nil
}

// checkPolicy checks what the state machine cannot.
func (c *call) checkPolicy(p *fsm.Policy) error {
	problems := policy.CheckFormula(p)
	if p.Schedule != nil {
		problems = policy.CheckSchedule(p.Schedule, c.s.cfg.Cluster.Now())
	}
	if len(problems) > 0 {
		return &fsm.Error{Kind: fsm.Invalid, Noun: "policy", Key: c.policyKey(), Message: "is not valid", Fields: problems}
	}

	// Apply does not parse cron expressions, so the state's own gate cannot see this.
	level := c.s.cfg.Cluster.State().Level()
	if p.Schedule != nil && level >= fsm.LevelAutoscaling && level < policy.LevelOfSchedule(p.Schedule) {
		return fsm.Errorf(fsm.Unavailable, "cluster", "", "is at feature level %d, but Sunday as 7 or at the end of a range needs level %d", level, policy.LevelOfSchedule(p.Schedule)).
			WithHint("write Sunday as 0, as in 6,0, or upgrade every node first")
	}
	return nil
}

func deletePolicy(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeletePolicy{Group: c.param("group"), Policy: c.param("policy"), IfRevision: revision})
}

func historyRoutes() []*route {
	const tag = "why"
	return []*route{
		{id: "list-activities", method: http.MethodGet, path: "/v1/groups/{group}/activities", tag: tag,
			summary: "List a group's activities, newest first", access: Viewer, read: true, paged: true,
			query:  []param{{name: "type", kind: "string", doc: "Only activities of this type, such as scaled."}},
			answer: client.List[fsm.Activity]{}, handle: listActivities},
	}
}

func listActivities(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	want := c.query.Get("type")
	keep := func(a *fsm.Activity) bool { return want == "" || strings.EqualFold(a.Type, want) }
	return list(c, p, s.Activities.Backward(g.Name+"/"), p.beyond(), keep)
}

// beyond skips the rows of earlier pages of a listing that goes backward.
func (p page) beyond() func(string) bool { return func(key string) bool { return key >= p.after } }
