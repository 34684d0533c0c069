package httpapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionStore keeps the data of groups whose strategy is "sticky" or "shared".
type SessionStore interface {
	// Get returns a session's data, which may have expired. at is the state
	// that the read asks for: the store finds the data there, or where it is.
	Get(ctx context.Context, at *fsm.State, group, session string) (*affinity.SessionData, error)
	// Put writes data, if the group's sessions have data.
	Put(ctx context.Context, c affinity.PutSessionData) (Written[affinity.SessionData], error)
	// Delete removes data and returns the index of that.
	Delete(ctx context.Context, c affinity.DeleteSessionData) (uint64, error)
}

// renewTimeout bounds how long a request waits to renew a session's data.
const renewTimeout = time.Second

// replicatedData is the store in the replicated state.
type replicatedData struct{ cluster Cluster }

// Get implements [SessionStore].
func (replicatedData) Get(_ context.Context, at *fsm.State, group, session string) (*affinity.SessionData, error) {
	d, ok := at.Sessions.Data.Get(group + "/" + session)
	if !ok {
		return nil, unknownData()
	}
	return d, nil
}

// Put implements [SessionStore].
func (r replicatedData) Put(ctx context.Context, c affinity.PutSessionData) (Written[affinity.SessionData], error) {
	table := func(s *fsm.State) *fsm.Table[affinity.SessionData] { return &s.Sessions.Data }
	return propose(ctx, r.cluster, fsm.OnSessions(c), table, c.Group+"/"+c.Session)
}

// Delete implements [SessionStore].
func (r replicatedData) Delete(ctx context.Context, c affinity.DeleteSessionData) (uint64, error) {
	res, err := r.cluster.Propose(ctx, fsm.OnSessions(c))
	return res.Index, err
}

func sessionDataRoutes() []*route {
	const one = oneSession + "/data"
	return []*route{
		// What a session holds is its client's, and no business of a dashboard.
		{id: "get-session-data", method: http.MethodGet, path: one, tag: sessionTag, summary: "Read the data of a sticky or shared session",
			access: Operator, own: "group", read: true, produces: "*/*", headers: []string{client.HeaderExpiresAt}, etag: etagOfRow, handle: getSessionData},
		{id: "put-session-data", method: http.MethodPut, path: one, tag: sessionTag, summary: "Write the data of a sticky or shared session, up to 4 KiB of any type",
			access: Operator, own: "group", write: true, conditional: true, media: octets, answer: client.SessionDataInfo{}, etag: etagOfRow, handle: putSessionData,
			query: []param{{name: "ttl", kind: "string", doc: "How long the data is kept, 1s to 720h, whether the session is used or not. By default, the data lasts while the session is used."}}},
		{id: "delete-session-data", method: http.MethodDelete, path: one, tag: sessionTag, summary: "Delete the data of a sticky or shared session",
			access: Operator, own: "group", write: true, conditional: true, status: http.StatusNoContent, handle: deleteSessionData},
	}
}

func unknownData() error {
	return fsm.Errorf(fsm.NotFound, "session data", "", "does not exist")
}

// data returns the data of the path's session as of a state; what has expired
// is absent, be it removed already or not.
func (c *call) data(s *fsm.State, id string) (*affinity.SessionData, error) {
	group := c.param("group")
	if _, err := s.SessionTTL(group, fsm.StickyShared); err != nil && !isSticky(s, group) {
		return nil, err
	}
	d, err := c.s.cfg.SessionData.Get(c.ctx, s, group, id)
	if err == nil && d.Expired(c.s.cfg.Cluster.Now()) {
		return nil, unknownData()
	}
	return d, err
}

func isSticky(s *fsm.State, group string) bool {
	_, err := s.SessionTTL(group, fsm.StickyTable)
	return err == nil
}

// checkStickyData refuses data for a sticky group while some node may not know it. The command would refuse it too,
// but with the advice to change the strategy.
func checkStickyData(s *fsm.State, group string) error {
	if s.Level() >= fsm.LevelApplications || !isSticky(s, group) {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "group", group, "has sticky sessions, which can have data only from feature level %d", fsm.LevelApplications).
		WithHint("upgrade every node first; `paceline node list -o wide` shows their versions")
}

// renewData records a use of a session that the proxies do not see, if its data needs that. A failure is not the
// caller's concern: the next use tries again.
func (c *call) renewData(s *fsm.State, group, id string) {
	d, err := c.data(s, id)
	ttl, _ := s.SessionTTL(group, "") // the group exists
	if err == nil && d.NeedsRenewal(c.s.cfg.Cluster.Now(), ttl) {
		ctx, cancel := context.WithTimeout(fsm.WithRequestID(c.ctx, ""), renewTimeout) // the caller's key is for the assignment
		defer cancel()
		_, _ = c.s.cfg.Cluster.Propose(ctx, fsm.OnSessions(affinity.RenewSessions{Group: group, Sessions: []string{id}}))
	}
}

func getSessionData(c *call) error {
	id, err := c.session()
	if err != nil {
		return err
	}
	find := func(s *fsm.State) (*affinity.SessionData, error) { return c.data(s, id) }
	return showAs(c, find, func(d *affinity.SessionData) error {
		h := c.gin.Writer.Header()
		h.Set(client.HeaderExpiresAt, d.ExpiresAt.UTC().Format(time.RFC3339Nano))
		c.foreign()
		c.send(http.StatusOK, []string{cmp.Or(d.ContentType, octets)}, d.Data)
		return nil
	})
}

// foreign says that the answer is anybody's bytes: no browser may take them for a page of ours.
func (c *call) foreign() {
	h := c.gin.Writer.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
}

// ttl returns the time to live that a write asks for; 0 when it does not.
func (c *call) ttl() (fsm.Duration, error) {
	v := c.query.Get("ttl")
	if v == "" && !c.query.Has("ttl") {
		return 0, nil
	}
	d, err := time.ParseDuration(v)
	if err != nil || d < time.Second {
		return 0, invalidField("query", "", "ttl", "must be a duration such as 30m, between 1s and 720h")
	}
	return fsm.Duration(d), nil // its end is checked with the rest
}

func putSessionData(c *call) error {
	cmd := affinity.PutSessionData{Group: c.param("group"), ContentType: c.gin.Request.Header.Get("Content-Type")}
	var err error
	if cmd.Session, err = c.session(); err != nil {
		return err
	}
	if cmd.TTL, err = c.ttl(); err != nil {
		return err
	}
	if cmd.Data, err = c.smallBody(affinity.MaxSessionDataBytes, "session data"); err != nil {
		return err
	}
	if err := cmd.Validate(); err != nil {
		return err
	}
	if err := c.confirmRefusal(func(s *fsm.State) error { return checkStickyData(s, cmd.Group) }); err != nil {
		return err
	}
	cmd.IfRevision, err = c.condition(func(s *fsm.State) bool {
		_, err := c.data(s, cmd.Session)
		return err == nil
	})
	if err != nil {
		return err
	}
	w, err := c.s.cfg.SessionData.Put(c.ctx, cmd)
	if err != nil {
		return err
	}
	return reply(c, w, func(d *affinity.SessionData) any {
		return &client.SessionDataInfo{
			Group: d.Group, Session: d.Session, Bytes: len(d.Data), ContentType: d.ContentType,
			ExpiresAt: d.ExpiresAt, UpdatedAt: d.UpdatedAt, Revision: d.Revision, Renews: d.Renews,
		}
	})
}

// smallBody reads a body of any type. noun is what it holds.
func (c *call) smallBody(most int64, noun string) ([]byte, error) {
	r := c.gin.Request
	if r.ContentLength > most {
		return nil, dataTooLarge(most, noun)
	}
	if r.Body == nil {
		return nil, nil
	}
	b, err := io.ReadAll(io.LimitReader(r.Body, most+1))
	switch {
	case int64(len(b)) > most:
		return nil, dataTooLarge(most, noun)
	case err != nil && !errors.Is(err, io.EOF):
		return nil, fsm.Errorf(fsm.Invalid, "body", "", "is truncated: %v", err)
	}
	c.fingerprint(b)
	return b, nil
}

func dataTooLarge(most int64, noun string) error {
	return fsm.Errorf(fsm.TooLarge, noun, "", "is larger than %d bytes", most).
		WithHint("store large data elsewhere and keep only a reference to it here")
}

func deleteSessionData(c *call) error {
	id, err := c.session()
	if err != nil {
		return err
	}
	cmd := affinity.DeleteSessionData{Group: c.param("group"), Session: id}
	if cmd.IfRevision, err = c.condition(nil); err != nil {
		return err
	}
	if c.index, err = c.s.cfg.SessionData.Delete(c.ctx, cmd); err != nil {
		return err
	}
	c.stale = 0
	return c.empty(http.StatusNoContent)
}
