package httpapi

import (
	"context"
	"encoding/hex"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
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

// sessionRoutes are what applications ask that do not use our proxy.
func sessionRoutes() []*route {
	return []*route{
		{id: "get-session-stats", method: http.MethodGet, path: allSessions, tag: sessionTag, summary: "Count a group's sessions",
			access: Viewer, read: true, answer: client.SessionStats{}, handle: sessionStats},
		{id: "route-session", method: http.MethodPost, path: oneSession + "/route", tag: sessionTag,
			summary: "Get the instance that serves a session, assigning one if the session is new",
			access:  Operator, write: true, answer: client.SessionRoute{}, handle: routeSession},
		{id: "get-session", method: http.MethodGet, path: oneSession, tag: sessionTag, summary: "Read a sticky session's assignment",
			access: Viewer, read: true, answer: client.Session{}, handle: getSession},
		{id: "delete-session", method: http.MethodDelete, path: oneSession, tag: sessionTag, summary: "Delete a sticky session",
			access: Operator, write: true, status: http.StatusNoContent, handle: deleteSession},
	}
}

// sessionDefaults does without what the node does not give.
func (cfg *Config) sessionDefaults() {
	if cfg.Sessions == nil {
		cfg.Sessions = oneByOne{cfg.Cluster}
	}
	if cfg.SessionData == nil {
		cfg.SessionData = replicatedData{cfg.Cluster}
	}
}

// oneByOne assigns each session with a command of its own.
type oneByOne struct{ cluster Cluster }

// Assign implements [Sessions].
func (o oneByOne) Assign(ctx context.Context, group string, key [16]byte) (affinity.Assignment, error) {
	res, err := o.cluster.Propose(ctx, fsm.OnSessions(affinity.AssignSessions{Group: group, Keys: key[:]}))
	if err != nil {
		return affinity.Assignment{}, err
	}
	if list, ok := res.Value.([]affinity.Assignment); ok && len(list) == 1 {
		return list[0], nil
	}
	v, ok := o.cluster.State().Session(group, key) // the command was answered before
	if !ok {
		return affinity.Assignment{}, fsm.Errorf(fsm.UnknownOutcome, "group", group, "the outcome of the session assignment is unknown").WithHint("try again")
	}
	return v.Assignment(), nil
}

// session returns the session that the path names.
func (c *call) session() (string, error) {
	id := c.param("session")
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

func routeSession(c *call) error {
	id, err := c.session()
	if err != nil {
		return err
	}
	var s *fsm.State
	group, strategy := c.param("group"), ""
	err = c.confirmRefusal(func(now *fsm.State) (err error) {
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
		i, err = c.assigned(group, key, &out)
	case fsm.StickyHash:
		split := s.TrafficSplit(group)
		takers := s.SessionTakersIn(group, split.PoolAt(split.SessionPoint(key)))
		i = affinity.Rendezvous(key, takers, func(i *fsm.Instance) string { return i.ID })
	default:
		if list := s.SessionTakers(group); len(list) > 0 {
			i = list[(c.s.turn.Add(1)-1)%uint64(len(list))]
		}
	}
	if err != nil {
		return err
	}
	if i == nil {
		return fsm.Errorf(fsm.Unavailable, "group", group, "has no instance that can serve a session").
			WithHint("wait until an instance of the group is running and healthy, then try again")
	}
	c.renewData(s, group, id)
	out.Instance, out.Incarnation, out.Node, out.Zone, out.Address = i.ID, i.Incarnation, i.Node, i.Zone, i.Address
	return c.json(http.StatusOK, &out)
}

// assigned has the session assigned. An instance that has ended in the moment
// since gives the session up, so that the next attempt moves it.
func (c *call) assigned(group string, key [16]byte, out *client.SessionRoute) (*fsm.Instance, error) {
	for range routeAttempts {
		a, err := c.s.cfg.Sessions.Assign(c.ctx, group, key)
		if err != nil {
			return nil, err
		}
		out.Created, out.Moved, out.Epoch = out.Created || a.Created, out.Moved || a.Moved, a.Epoch
		s := c.s.cfg.Cluster.State()
		c.index, c.stale = s.Index(), 0
		i, _ := s.Instances.Get(a.Instance)
		if e, serves := i.Endpoint(); serves && e.Incarnation == a.Incarnation {
			return i, nil
		}
	}
	return nil, nil
}

func getSession(c *call) error {
	id, err := c.session()
	if err != nil {
		return err
	}
	s, g, err := stateWith(c, c.group)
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
			out.Address = i.Address
		}
	}
	return c.json(http.StatusOK, &out)
}

func deleteSession(c *call) error {
	id, err := c.session()
	if err != nil {
		return err
	}
	key := affinity.KeyOf(id)
	return c.remove(fsm.OnSessions(affinity.DeleteSessions{Group: c.param("group"), Keys: key[:]}))
}

func sessionStats(c *call) error {
	s, g, err := stateWith(c, c.group)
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
	return c.json(http.StatusOK, &out)
}
