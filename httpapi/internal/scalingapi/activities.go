package scalingapi

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// ActivityRoutes returns the route that lists the activities of all groups.
func (h *Handlers) ActivityRoutes() []*api.Route {
	return []*api.Route{{
		ID: "list-all-activities", Method: http.MethodGet, Path: "/v1/activities", Tag: "why", Access: api.Viewer, Read: true, Paged: true,
		Summary: "List the activities of all groups, newest first",
		Query:   []api.Param{api.SinceParam},
		Answer:  client.List[fsm.Activity]{}, Handle: listAllActivities,
	}}
}

// listAllActivities merges the groups' activities. The state keeps a bounded number of
// them for each group.
func listAllActivities(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	timeOf := func(a *fsm.Activity) time.Time { return a.At }
	items, next, err := api.NewestFirst(p, timeOf, func(before time.Time, limit int) ([]*fsm.Activity, error) {
		return NewestActivities(s, c.Query.Since(), before, limit), nil
	})
	if err != nil {
		return err
	}
	if err := c.Found(len(items)); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.List[*fsm.Activity]{Items: items, Next: next})
}

// NewestActivities returns the newest ones between two times. A zero time is no bound.
func NewestActivities(s *fsm.State, since, before time.Time, limit int) []*fsm.Activity {
	items := []*fsm.Activity{}
	for name := range s.Groups.All() {
		n := 0
		for _, a := range s.Activities.Backward(name + "/") {
			if !before.IsZero() && !a.At.Before(before) {
				continue
			}
			if n++; n > limit || !a.At.After(since) {
				break
			}
			items = append(items, a)
		}
	}
	slices.SortStableFunc(items, func(a, b *fsm.Activity) int { return b.At.Compare(a.At) })
	return items[:min(limit, len(items))]
}

// GroupActivityRoutes returns the route that lists one group's activities.
func (h *Handlers) GroupActivityRoutes() []*api.Route {
	const tag = "why"
	return []*api.Route{
		{ID: "list-activities", Method: http.MethodGet, Path: "/v1/groups/{group}/activities", Tag: tag,
			Summary: "List a group's activities, newest first", Access: api.Viewer, Read: true, Paged: true,
			Query:  []api.Param{{Name: "type", Kind: "string", Doc: "Only activities of this type, such as scaled."}},
			Answer: client.List[fsm.Activity]{}, Handle: listActivities},
	}
}

func listActivities(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	want := c.Query.Get("type")
	keep := func(a *fsm.Activity) bool { return want == "" || strings.EqualFold(a.Type, want) }
	return api.ListPage(c, p, s.Activities.Backward(g.Name+"/"), p.Beyond(), keep)
}
