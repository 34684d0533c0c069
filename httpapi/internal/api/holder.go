package api

import (
	"context"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
)

// DataPatience is how long a node may be without a leader and still let tokens read and
// change data, which needs none: one of them may have been revoked meanwhile.
const DataPatience = 10 * time.Second

// bearer returns the token of a request, "" when it has none.
func bearer(h http.Header) (string, error) {
	sent := h.Get("Authorization")
	scheme, token, _ := strings.Cut(sent, " ")
	token = strings.TrimSpace(token)
	switch {
	case sent == "":
		return "", nil
	case !strings.EqualFold(scheme, "Bearer") || token == "":
		return "", fsm.Errorf(fsm.Unauthorized, "", "", "the Authorization header is not a bearer token")
	}
	return token, nil
}

// identify returns the token of a request; nil for an unauthenticated client.
func identify(c *Call) (*fsm.Token, error) {
	r := c.gin.Request
	if t, signedIn, asked := c.s.sessions.Find(r, time.Now()); signedIn {
		return c.s.stillValid(t)
	} else if asked && r.Header.Get("Authorization") == "" {
		return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the session has ended").WithHint("sign in again")
	}
	remote, local := addresses(r)
	near := secureport.SameMachine(remote, local)
	token, err := bearer(credentials(c))
	if token != "" && !fsm.IsInstanceToken(token) {
		var t *fsm.Token
		if t, err = c.s.Holder(c.Ctx, token, near); t != nil {
			return t, nil
		}
	}
	switch {
	case !fsm.IsToken(token) && c.s.isOpen(r, remote, local):
		return anybody, refuseStrangeHost(c)
	case fsm.IsInstanceToken(token):
		return holderInstance(c, token)
	}
	return nil, err
}

// addresses returns the two ends of a request's connection.
func addresses(r *http.Request) (remote, local netip.Addr) {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	to, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return from.Addr().Unmap().WithZone(""), secureport.IP(to)
}

// isOpen reports whether a request needs no token. One that a proxy has passed on may be
// from anywhere.
func (s *Server) isOpen(r *http.Request, remote, local netip.Addr) bool {
	if s.cfg.Open == nil {
		return false
	}
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "Via"} {
		if r.Header.Get(header) != "" {
			return false
		}
	}
	return s.cfg.Open(remote, local)
}

// Holder returns the rights of a token. An error says why it has none, or that this node cannot verify it. near is true for a
// client on this machine.
func (s *Server) Holder(ctx context.Context, text string, near bool) (*fsm.Token, error) {
	if t := s.inFile(text); t != nil {
		return t, nil
	}
	if own := s.cfg.OwnToken; near && own != "" && subtle.ConstantTimeCompare([]byte(text), []byte(own)) == 1 {
		return &fsm.Token{Role: fsm.RoleAdmin, Name: "somebody at " + s.cfg.Node}, nil
	}
	t, final := s.cfg.Cluster.State().TokenByText(text)
	if t == nil && !final { // it may have been made a moment ago
		ctx, cancel := context.WithTimeout(ctx, limits.ReadTimeout)
		defer cancel()
		fresh, err := s.cfg.Cluster.StrongState(ctx)
		if err != nil {
			return nil, errCannotTell()
		}
		t, _ = fresh.TokenByText(text)
	}
	if t == nil {
		return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the token is not known to this cluster").
			WithHint("it was revoked or belongs to another cluster; create one with `paceline token create`")
	}
	return s.unexpired(t)
}

// usualClockLag is how far cluster time may be behind a machine's clock when nothing is wrong.
const usualClockLag = 2 * time.Second

// unexpired checks a token by cluster time and by this machine's clock. Cluster time can be behind after an outage,
// and the node cannot tell that from a fast clock of its own.
func (s *Server) unexpired(t *fsm.Token) (*fsm.Token, error) {
	now := s.cfg.Cluster.Now()
	if !t.Expired(now) && !t.Expired(time.Now()) {
		return t, nil
	}

	if t.Expired(now.Add(usualClockLag)) {
		return nil, fsm.Errorf(fsm.Unauthorized, "token", t.Name, "expired at %s", t.ExpiresAt.UTC().Format(time.DateTime))
	}
	return nil, fsm.Errorf(fsm.Unavailable, "token", t.Name, "has expired by the clock of node %s, but not by cluster time", s.cfg.Node).
		WithHint("check the nodes' clocks, or use another token")
}

// stillValid returns a token as the state has it now.
func (s *Server) stillValid(t *fsm.Token) (*fsm.Token, error) {
	if len(t.Hash) == 0 {
		return t, nil // it is no row
	}
	now, has := s.cfg.Cluster.State().Tokens.Get(t.Name)
	if !has || now.Actor() != t.Actor() {
		return nil, fsm.ErrTokenRevoked(t.Name)
	}
	return s.unexpired(now)
}

func errCannotTell() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "this node cannot verify the token because it has no contact with a leader").WithHint("retry, or use another node")
}

// Confirm asks the leader whether a token is still valid, unless this node has heard from a leader within a time. Call it
// before any effect that no command carries the token for.
func (s *Server) Confirm(ctx context.Context, t *fsm.Token, within time.Duration) error {
	if len(t.Hash) == 0 || s.cfg.Cluster.Stale() < within {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limits.ReadTimeout)
	defer cancel()
	now, err := s.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return errCannotTell()
	}
	if row, has := now.Tokens.Get(t.Name); !has || row.Actor() != t.Actor() {
		return fsm.ErrTokenRevoked(t.Name)
	}
	return nil
}

// holderInstance admits an instance's token, if the route's path names one of the instance's own resources.
func holderInstance(c *Call, token string) (*fsm.Token, error) {
	i, final := c.s.cfg.Cluster.State().InstanceByToken(token)
	if !final && c.Route.Own != "" { // it may have been launched a moment ago; other routes do not ask the leader about an unknown token
		s, err := c.StrongState()
		if err != nil {
			return nil, err
		}
		i, _ = s.InstanceByToken(token)
	}
	if i == nil {
		return nil, errNoLiveInstance()
	}

	isOwn := ownsPath(c, c.s.cfg.Cluster.State(), i)
	if !isOwn && c.Route.Own == "keyspace" { // it may have been created a moment ago
		s, err := c.StrongState()
		if err != nil {
			return nil, err
		}
		isOwn = ownsPath(c, s, i)
	}
	if !isOwn {
		return nil, errNotOwn(c, i)
	}

	c.callerInstance = i
	return &fsm.Token{Role: string(Instance)}, nil
}

// ownsPath reports whether the route is open to instances, and its path names something of this instance. It is the one
// place that decides what an instance's token reaches.
func ownsPath(c *Call, s *fsm.State, i *fsm.Instance) bool {
	switch c.Route.Own {
	case "instance":
		return c.Param("instance") == i.ID
	case "group":
		return c.Param("group") == i.Group
	case "keyspace":
		k, exists := s.Keyspaces.Get(c.Param("keyspace"))
		return exists && k.Owners == i.Group
	}
	return false
}

// ReadmitInstance admits an instance again, by the state that a response is made from. While a read blocks, the instance
// may end, and another group may get a keyspace of the same name.
func (c *Call) ReadmitInstance(s *fsm.State) error {
	if c.callerInstance == nil {
		return nil
	}

	i, exists := s.Instances.Get(c.callerInstance.ID)
	if !exists || i.State.Terminal() {
		return errNoLiveInstance()
	}
	if !ownsPath(c, s, i) {
		return errNotOwn(c, i)
	}
	return nil
}

func errNoLiveInstance() error {
	return fsm.Errorf(fsm.Unauthorized, "", "", "the token does not belong to a live instance").
		WithHint("an instance's token, PACELINE_TOKEN, expires when the instance stops")
}

func errNotOwn(c *Call, i *fsm.Instance) error {
	return fsm.Errorf(fsm.Forbidden, "", "", "the token of instance %s is limited to its own heartbeats, protection and shards, and to the metrics, session data and shard maps of group %s", i.ID, i.Group).
		WithHint("use a token with role %s", c.Route.Access)
}

// ConfirmToken asks the leader whether the caller's token is still valid. Call it before an effect that no command carries.
func (c *Call) ConfirmToken() error { return c.s.Confirm(c.Ctx, c.Caller, 0) }
