package sessionapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// SessionStore keeps the data of groups whose strategy is "sticky" or "shared".
type SessionStore interface {
	// Get returns a session's data, which may have expired. at is the state
	// that the read asks for: the store finds the data there, or where it is.
	Get(ctx context.Context, at *fsm.State, group, session string) (*affinity.SessionData, error)
	// Put writes data, if the group's sessions have data.
	Put(ctx context.Context, c affinity.PutSessionData) (api.Written[affinity.SessionData], error)
	// Delete removes data and returns the index of that.
	Delete(ctx context.Context, c affinity.DeleteSessionData) (uint64, error)
}

// renewTimeout bounds how long a request waits to renew a session's data.
const renewTimeout = time.Second

// replicatedData is the store in the replicated state.
type replicatedData struct{ cluster api.Cluster }

// Get implements [SessionStore].
func (replicatedData) Get(_ context.Context, at *fsm.State, group, session string) (*affinity.SessionData, error) {
	d, ok := at.Sessions.Data.Get(group + "/" + session)
	if !ok {
		return nil, unknownData()
	}
	return d, nil
}

// Put implements [SessionStore].
func (r replicatedData) Put(ctx context.Context, c affinity.PutSessionData) (api.Written[affinity.SessionData], error) {
	table := func(s *fsm.State) *fsm.Table[affinity.SessionData] { return &s.Sessions.Data }
	return api.Propose(ctx, r.cluster, fsm.OnSessions(c), table, c.Group+"/"+c.Session)
}

// Delete implements [SessionStore].
func (r replicatedData) Delete(ctx context.Context, c affinity.DeleteSessionData) (uint64, error) {
	res, err := r.cluster.Propose(ctx, fsm.OnSessions(c))
	return res.Index, err
}

// SessionDataRoutes returns the routes of session data.
func (h *Handlers) SessionDataRoutes() []*api.Route {
	const one = oneSession + "/data"
	return []*api.Route{
		// What a session holds is its client's, and no business of a dashboard.
		{ID: "get-session-data", Method: http.MethodGet, Path: one, Tag: sessionTag, Summary: "Read the data of a sticky or shared session",
			Access: api.Operator, Own: "group", Read: true, StrongByDefault: true, Produces: "*/*", Headers: []string{client.HeaderExpiresAt}, ETag: api.ETagOfRow, Handle: h.getSessionData},
		{ID: "put-session-data", Method: http.MethodPut, Path: one, Tag: sessionTag, Summary: "Write the data of a sticky or shared session, up to 4 KiB of any type",
			Access: api.Operator, Own: "group", Write: true, Conditional: true, Media: api.Octets, Answer: client.SessionDataInfo{}, ETag: api.ETagOfRow, Handle: h.putSessionData,
			Query: []api.Param{{Name: "ttl", Kind: "string", Doc: "How long the data is kept, 1s to 720h, whether the session is used or not. By default, the data lasts while the session is used."}}},
		{ID: "delete-session-data", Method: http.MethodDelete, Path: one, Tag: sessionTag, Summary: "Delete the data of a sticky or shared session",
			Access: api.Operator, Own: "group", Write: true, Conditional: true, Status: http.StatusNoContent, Handle: h.deleteSessionData},
	}
}

func unknownData() error {
	return fsm.Errorf(fsm.NotFound, "session data", "", "does not exist")
}

// findData returns the data of the path's session as of a state; what has expired
// is absent, be it removed already or not.
func (h *Handlers) findData(c *api.Call, s *fsm.State, id string) (*affinity.SessionData, error) {
	group := c.Param("group")
	if _, err := s.SessionTTL(group, fsm.StickyShared); err != nil && !isSticky(s, group) {
		return nil, err
	}
	d, err := h.deps.SessionData.Get(c.Ctx, s, group, id)
	if err == nil && d.Expired(c.Cluster().Now()) {
		return nil, unknownData()
	}
	return d, err
}

func isSticky(s *fsm.State, group string) bool {
	_, err := s.SessionTTL(group, fsm.StickyTable)
	return err == nil
}

// renewData records a use of a session that the proxies do not see, if its data needs that. A failure is not the
// caller's concern: the next use tries again.
func (h *Handlers) renewData(c *api.Call, s *fsm.State, group, id string) {
	d, err := h.findData(c, s, id)
	ttl, _ := s.SessionTTL(group, "") // the group exists
	if err == nil && d.NeedsRenewal(c.Cluster().Now(), ttl) {
		ctx, cancel := context.WithTimeout(fsm.WithRequestID(c.Ctx, ""), renewTimeout) // the caller's key is for the assignment
		defer cancel()
		_, _ = c.Cluster().Propose(ctx, fsm.OnSessions(affinity.RenewSessions{Group: group, Sessions: []string{id}}))
	}
}

func (h *Handlers) getSessionData(c *api.Call) error {
	id, err := sessionID(c)
	if err != nil {
		return err
	}
	find := func(c *api.Call, s *fsm.State) (*affinity.SessionData, error) { return h.findData(c, s, id) }
	return api.ShowAs(c, find, func(d *affinity.SessionData) error {
		header := c.Writer().Header()
		header.Set(client.HeaderExpiresAt, d.ExpiresAt.UTC().Format(time.RFC3339Nano))
		api.MarkAsUserData(c)
		c.Send(http.StatusOK, []string{cmp.Or(d.ContentType, api.Octets)}, d.Data)
		return nil
	})
}

// requestedTTL returns the time to live that a write asks for; 0 when it does not.
func requestedTTL(c *api.Call) (fsm.Duration, error) {
	v := c.Query.Get("ttl")
	if v == "" && !c.Query.Has("ttl") {
		return 0, nil
	}
	d, err := time.ParseDuration(v)
	if err != nil || d < time.Second {
		return 0, api.InvalidField("query", "", "ttl", "must be a duration such as 30m, between 1s and 720h")
	}
	return fsm.Duration(d), nil // its end is checked with the rest
}

func (h *Handlers) putSessionData(c *api.Call) error {
	cmd := affinity.PutSessionData{Group: c.Param("group"), ContentType: c.Request().Header.Get("Content-Type")}
	var err error
	if cmd.Session, err = sessionID(c); err != nil {
		return err
	}
	if cmd.TTL, err = requestedTTL(c); err != nil {
		return err
	}
	if cmd.Data, err = c.SmallBody(affinity.MaxSessionDataBytes, "session data"); err != nil {
		return err
	}
	if err := cmd.Validate(); err != nil {
		return err
	}
	if cmd.IfRevision, err = c.WantedRevision(); err != nil {
		return err
	}
	w, err := h.deps.SessionData.Put(c.Ctx, cmd)
	if err != nil {
		return err
	}
	return api.Reply(c, w, func(d *affinity.SessionData) any {
		return &client.SessionDataInfo{
			Group: d.Group, Session: d.Session, Bytes: len(d.Data), ContentType: d.ContentType,
			ExpiresAt: d.ExpiresAt, UpdatedAt: d.UpdatedAt, Revision: d.Revision, Renews: d.Renews,
		}
	})
}

func (h *Handlers) deleteSessionData(c *api.Call) error {
	id, err := sessionID(c)
	if err != nil {
		return err
	}
	cmd := affinity.DeleteSessionData{Group: c.Param("group"), Session: id}
	if cmd.IfRevision, err = c.Condition(); err != nil {
		return err
	}
	if c.Index, err = h.deps.SessionData.Delete(c.Ctx, cmd); err != nil {
		return err
	}
	c.Stale = 0
	return c.Empty(http.StatusNoContent)
}
