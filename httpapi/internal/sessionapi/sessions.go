package sessionapi

import (
	"context"
	"encoding/hex"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Sessions assigns sessions of groups whose strategy is "sticky".
type Sessions interface {
	// Assign returns where a session lives, after having it assigned when it
	// has no place yet or its instance has ended.
	Assign(ctx context.Context, group string, key [16]byte) (affinity.Assignment, error)
}

const (
	sessionTag  = "sessions"
	allSessions = "/v1/groups/{group}/sessions"
	oneSession  = allSessions + "/{session}"
)

// SessionRoutes are what applications ask that do not use our proxy.
func (h *Handlers) SessionRoutes() []*api.Route {
	return []*api.Route{
		{ID: "get-session-stats", Method: http.MethodGet, Path: allSessions, Tag: sessionTag, Summary: "Count a group's sessions",
			Access: api.Viewer, Read: true, Answer: client.SessionStats{}, Handle: sessionStats},
		{ID: "route-session", Method: http.MethodPost, Path: oneSession + "/route", Tag: sessionTag,
			Summary: "Get the instance that serves a session, assigning one if the session is new",
			Access:  api.Operator, Write: true, Answer: client.SessionRoute{}, Handle: h.routeSession},
		{ID: "get-session", Method: http.MethodGet, Path: oneSession, Tag: sessionTag, Summary: "Read a sticky session's assignment",
			Access: api.Viewer, Read: true, Answer: client.Session{}, Handle: getSession},
		{ID: "delete-session", Method: http.MethodDelete, Path: oneSession, Tag: sessionTag, Summary: "Delete a sticky session",
			Access: api.Operator, Write: true, Status: http.StatusNoContent, Handle: deleteSession},
	}
}

// oneByOne assigns each session with a command of its own.
type oneByOne struct{ cluster api.Cluster }

// Assign implements [Sessions].
func (o oneByOne) Assign(ctx context.Context, group string, key [16]byte) (affinity.Assignment, error) {
	res, err := o.cluster.Propose(ctx, fsm.OnSessions(affinity.AssignSessions{Group: group, Keys: key[:]}))
	if err != nil {
		return affinity.Assignment{}, err
	}
	if list, ok := res.Value.([]affinity.Assignment); ok && len(list) == 1 {
		return list[0], nil
	}
	v, ok := o.cluster.State().Session(group, key) // the command got a response before
	if !ok {
		return affinity.Assignment{}, fsm.Errorf(fsm.UnknownOutcome, "group", group, "the outcome of the session assignment is unknown").WithHint("try again")
	}
	return v.Assignment(), nil
}

// sessionID returns the session that the path names.
func sessionID(c *api.Call) (string, error) {
	id := c.Param("session")
	return id, affinity.CheckSessionID(id)
}

// strategyOf is how a group's service treats sessions.
func strategyOf(s *fsm.State, group string) (string, error) {
	g, err := s.Groups.Lookup(group)
	if err != nil {
		return "", err
	}
	if g.Service == nil {
		return "", fsm.Errorf(fsm.Conflict, "group", g.Name, "has no service, so it has no sessions").
			WithHint("give the group a service, such as {\"stickiness\":{\"strategy\":%q}}", fsm.StickyTable)
	}
	return g.Service.WithDefaults().Stickiness.Strategy, nil
}

func (h *Handlers) routeSession(c *api.Call) error {
	id, err := sessionID(c)
	if err != nil {
		return err
	}
	var s *fsm.State
	group, strategy := c.Param("group"), ""
	err = c.ConfirmRefusal(func(now *fsm.State) (err error) {
		s = now
		strategy, err = strategyOf(s, group)
		return err
	})
	if err != nil {
		return err
	}
	key := affinity.KeyOf(id)
	out := client.SessionRoute{Group: group, Session: id, Key: hex.EncodeToString(key[:]), Strategy: strategy}
	var i *fsm.Instance
	switch strategy {
	case fsm.StickyTable:
		i, err = h.assign(c, group, key, &out)
	case fsm.StickyHash:
		split := s.TrafficSplit(group)
		takers := s.SessionTakersIn(group, split.PoolAt(split.SessionPoint(key)))
		i = affinity.Rendezvous(key, takers, func(i *fsm.Instance) string { return i.ID })
	default:
		if list := s.SessionTakers(group); len(list) > 0 {
			i = list[(h.turn.Add(1)-1)%uint64(len(list))]
		}
	}
	if err != nil {
		return err
	}
	if i == nil {
		return fsm.Errorf(fsm.Unavailable, "group", group, "has no instance that can serve a session").
			WithHint("wait until an instance of the group is running and healthy, then try again")
	}
	h.renewData(c, s, group, id)
	out.Instance, out.Incarnation, out.Node, out.Zone, out.Address = i.ID, i.Incarnation, i.Node, i.Zone, s.DirectAddress(i)
	return c.JSON(http.StatusOK, &out)
}

// assign has the session assigned. An instance that has ended in the moment
// since gives the session up, so that the next attempt moves it.
func (h *Handlers) assign(c *api.Call, group string, key [16]byte, out *client.SessionRoute) (*fsm.Instance, error) {
	for range limits.RouteAttempts {
		a, err := h.deps.Sessions.Assign(c.Ctx, group, key)
		if err != nil {
			return nil, err
		}
		out.Created, out.Moved, out.Epoch = out.Created || a.Created, out.Moved || a.Moved, a.Epoch
		s := c.Cluster().State()
		c.Index, c.Stale = s.Index(), 0
		i, _ := s.Instances.Get(a.Instance)
		if e, serves := i.Endpoint(); serves && e.Incarnation == a.Incarnation {
			return i, nil
		}
	}
	return nil, nil
}

func getSession(c *api.Call) error {
	id, err := sessionID(c)
	if err != nil {
		return err
	}
	s, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	key := affinity.KeyOf(id)
	v, ok := s.Session(g.Name, key)
	if !ok {
		return affinity.ErrUnknownSession
	}
	out := client.Session{Group: g.Name, Session: id, Key: hex.EncodeToString(key[:]), SessionView: v}
	if i, ok := s.Instances.Get(v.Instance); ok {
		out.Node, out.Zone = i.Node, i.Zone
		if v.Lives {
			out.Address = s.DirectAddress(i)
		}
	}
	return c.JSON(http.StatusOK, &out)
}

func deleteSession(c *api.Call) error {
	id, err := sessionID(c)
	if err != nil {
		return err
	}
	key := affinity.KeyOf(id)
	return c.Remove(fsm.OnSessions(affinity.DeleteSessions{Group: c.Param("group"), Keys: key[:]}))
}

func sessionStats(c *api.Call) error {
	s, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	out := client.SessionStats{SessionStats: s.SessionStats(g.Name)}
	if g.Service != nil {
		out.Strategy = g.Service.WithDefaults().Stickiness.Strategy
	}
	if u, ok := s.Sessions.Usages.Get(g.Name); ok {
		out.DataEntries, out.DataBytes = u.Entries, u.Bytes
	}
	return c.JSON(http.StatusOK, &out)
}
