package httpapi

import (
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func activityRoutes() []*route {
	return []*route{{
		id: "list-all-activities", method: http.MethodGet, path: "/v1/activities", tag: "why", access: Viewer, read: true, paged: true,
		summary: "List the activities of all groups, newest first",
		query:   []param{sinceParam},
		answer:  client.List[fsm.Activity]{}, handle: listAllActivities,
	}}
}

// listAllActivities merges the groups' activities. The state keeps a bounded number of
// them for each group.
func listAllActivities(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	timeOf := func(a *fsm.Activity) time.Time { return a.At }
	items, next, err := newestFirst(p, timeOf, func(before time.Time, limit int) ([]*fsm.Activity, error) {
		return newestActivities(s, c.since(), before, limit), nil
	})
	if err != nil {
		return err
	}
	if err := c.found(len(items)); err != nil {
		return err
	}
	return c.json(http.StatusOK, client.List[*fsm.Activity]{Items: items, Next: next})
}

// newestActivities returns the newest ones between two times. A zero time is no bound.
func newestActivities(s *fsm.State, since, before time.Time, limit int) []*fsm.Activity {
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
