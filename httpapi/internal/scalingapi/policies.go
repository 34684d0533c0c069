package scalingapi

import (
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Kind returns the API of policies.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindPolicy, Routes: h.policyRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Policies, policyResource, c, b, d)
		},
		Events: api.OneEvent(policyEvent),
	}
}

func (h *Handlers) policyRoutes() []*api.Route {
	const tag, all = "policies", "/v1/groups/{group}/policies"
	const one = all + "/{policy}"
	return []*api.Route{
		{ID: "list-policies", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List a group's policies",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Policy]{}, Handle: listPolicies},
		{ID: "get-policy", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a policy",
			Access: api.Viewer, Read: true, Answer: fsm.Policy{}, ETag: api.ETagOfRow, Handle: getPolicy},
		{ID: "put-policy", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a policy",
			Access: api.Operator, Write: true, Conditional: true, Body: fsm.Policy{}, Answer: fsm.Policy{}, ETag: api.ETagOfRow, Handle: policyResource.Put},
		{ID: "patch-policy", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a policy (JSON merge patch)",
			Access: api.Operator, Write: true, Conditional: true, Body: fsm.Policy{}, Media: api.MergePatch, Answer: fsm.Policy{}, ETag: api.ETagOfRow, Handle: policyResource.Patch},
		{ID: "delete-policy", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a policy",
			Access: api.Operator, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deletePolicy},
	}
}

func policies(s *fsm.State) *fsm.Table[fsm.Policy] { return &s.Policies }

func policyKey(c *api.Call) string { return c.Param("group") + "/" + c.Param("policy") }

func listPolicies(c *api.Call) error {
	p, s, group, err := c.GroupPage()
	if err != nil {
		return err
	}
	skip := func(key string) bool { return key <= p.After }
	return api.ListPage(c, p, s.Policies.Prefix(group.Name+"/"), skip, nil)
}

func getPolicy(c *api.Call) error {
	find := func(c *api.Call, s *fsm.State) (*fsm.Policy, error) {
		if _, err := api.FindGroup(c, s); err != nil {
			return nil, err
		}
		return s.Policies.Lookup(policyKey(c))
	}
	return api.Show(c, find)
}

// policyResource is how policies are written. It is never changed.
var policyResource = api.Resource[fsm.Policy]{
	Noun: "policy", Command: fsm.PutPolicy{}.Name(), Table: policies, Key: policyKey,
	Read: func(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
		const absent = math.MinInt64
		p := fsm.Policy{Cooldown: absent}
		var sent, sentGroup string
		usual := false
		err := body(&p, func() {
			sent, sentGroup = p.Name, p.Group
			p.Group, p.Name = c.Param("group"), c.Param("policy")
			p.Revision, p.LastTriggeredAt = 0, time.Time{}
			if usual = p.Cooldown == absent; usual {
				p.Cooldown = 0
			}
			if p.Schedule != nil {
				p.Schedule.Cron = calendar.Expand(p.Schedule.Cron)
			}
		})
		if err == nil {
			err = checkPolicy(c, &p)
		}
		err = api.SameName("policy", "name", c.Param("policy"), sent, err)
		return func(revision *uint64) fsm.Command {
			return fsm.PutPolicy{Policy: p, IfRevision: revision, UsualCooldown: usual}
		}, api.SameName("policy", "group", c.Param("group"), sentGroup, err)
	},
	OnInvalid: replyIfStored,
}

// replyIfStored responds with the stored policy if a refused put describes exactly that
// one, as apply judges it. Otherwise it returns the refusal. A stored policy may break a rule that
// is newer than itself, and putting it again unchanged must still succeed. The exception is made
// here and not in fsm, where all versions must give one log entry the same result.
func replyIfStored(c *api.Call, cmd fsm.Command, refusal error) error {
	put := cmd.(fsm.PutPolicy)
	s, err := c.StrongState() // this node may be behind
	if err != nil {
		return err
	}
	stored, exists := s.Policies.Get(policyKey(c))
	if !exists {
		return refusal
	}

	plan, err := fsm.ApplyDescriptions{Policies: []fsm.PutPolicy{put}}.Preview(s, c.Caller.Actor())
	if err != nil || plan.Items[0].Result != fsm.PlanUnchanged {
		return refusal
	}
	if err := s.CheckRevision("policy", policyKey(c), put.IfRevision, stored.Revision); err != nil {
		return err
	}
	return api.Reply(c, api.Written[fsm.Policy]{Row: stored, Index: s.Index()}, func(row *fsm.Policy) any { return row })
}

// checkPolicy checks what the state machine cannot.
func checkPolicy(c *api.Call, p *fsm.Policy) error {
	problems := policy.CheckFormula(p)
	if p.Schedule != nil {
		problems = policy.CheckSchedule(p.Schedule, c.Cluster().Now())
	}
	if len(problems) > 0 {
		return &fsm.Error{Kind: fsm.Invalid, Noun: "policy", Key: policyKey(c), Message: "is not valid", Fields: problems}
	}
	return nil
}

func deletePolicy(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeletePolicy{Group: c.Param("group"), Policy: c.Param("policy"), IfRevision: revision})
}

func policyEvent(c fsm.Change, p *fsm.Policy) (client.Event, bool) {
	e := client.Event{Group: p.Group, Policy: p.Name}
	old, _ := c.Old().(*fsm.Policy)
	switch {
	case c.Removed():
		e.Type, e.Message = "policy.deleted", fmt.Sprintf("policy %s of group %s was deleted", p.Name, p.Group)
	case old == nil:
		e.Type, e.Message = "policy.created", fmt.Sprintf("policy %s of group %s was created", p.Name, p.Group)
	case !old.LastTriggeredAt.Equal(p.LastTriggeredAt):
		return e, false // the group's activity reports it
	default:
		e.Type, e.Message = "policy.updated", fmt.Sprintf("policy %s of group %s was updated", p.Name, p.Group)
	}
	return e, true
}
