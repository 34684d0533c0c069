package httpapi

import (
	"context"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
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

// identify returns who has sent the request; nil for a stranger.
func (c *call) identify() (*fsm.Token, error) {
	r := c.gin.Request
	if t, signedIn, asked := c.s.sessions.Find(r, time.Now()); signedIn {
		return c.s.stillValid(t)
	} else if asked && r.Header.Get("Authorization") == "" {
		return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the session has ended").WithHint("sign in again")
	}
	remote, local := addresses(r)
	near := secureport.SameMachine(remote, local)
	token, err := bearer(c.credentials())
	if token != "" && !fsm.IsInstanceToken(token) {
		var t *fsm.Token
		if t, err = c.s.Holder(c.ctx, token, near); t != nil {
			return t, nil
		}
	}
	switch {
	case !fsm.IsToken(token) && c.s.isOpen(r, remote, local):
		return anybody, c.refuseStrangeHost()
	case fsm.IsInstanceToken(token):
		return c.holderInstance(token)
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

// Holder returns the rights of whoever has a token. An error says why he has none, or that
// this node cannot tell. Near says that he is on this machine.
func (s *Server) Holder(ctx context.Context, text string, near bool) (*fsm.Token, error) {
	if t := s.inFile(text); t != nil {
		return t, nil
	}
	if own := s.cfg.OwnToken; near && own != "" && subtle.ConstantTimeCompare([]byte(text), []byte(own)) == 1 {
		return &fsm.Token{Role: fsm.RoleAdmin, Name: "somebody at " + s.cfg.Node}, nil
	}
	t, final := s.cfg.Cluster.State().TokenByText(text)
	if t == nil && !final { // it may have been made a moment ago
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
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

// Confirm asks the leader whether a token is still good, unless this node has heard of one
// within a time. It stands before everything that no command carries the token for.
func (s *Server) Confirm(ctx context.Context, t *fsm.Token, within time.Duration) error {
	if len(t.Hash) == 0 || s.cfg.Cluster.Stale() < within {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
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

// holderInstance admits an instance, by the token that its node gave it, to what is its
// own.
func (c *call) holderInstance(token string) (*fsm.Token, error) {
	i, final := c.s.cfg.Cluster.State().InstanceByToken(token)
	if !final && c.route.own != "" { // it may have been launched a moment ago; nobody is asked for a stranger's sake elsewhere
		s, err := c.fresh(c.s.cfg.Cluster.StrongState)
		if err != nil {
			return nil, err
		}
		i, _ = s.InstanceByToken(token)
	}
	if i == nil {
		return nil, errNoLiveInstance()
	}

	isOwn := c.isOwn(c.s.cfg.Cluster.State(), i)
	if !isOwn && c.route.own == "keyspace" { // it may have been created a moment ago
		s, err := c.fresh(c.s.cfg.Cluster.StrongState)
		if err != nil {
			return nil, err
		}
		isOwn = c.isOwn(s, i)
	}
	if !isOwn {
		return nil, c.errNotOwn(i)
	}

	c.callerInstance = i
	return &fsm.Token{Role: string(Instance)}, nil
}

// isOwn reports whether the route is open to instances, and its path names something of this instance. It is the one
// place that decides what an instance's token reaches.
func (c *call) isOwn(s *fsm.State, i *fsm.Instance) bool {
	switch c.route.own {
	case "instance":
		return c.param("instance") == i.ID
	case "group":
		return c.param("group") == i.Group
	case "keyspace":
		k, exists := s.Keyspaces.Get(c.param("keyspace"))
		return exists && k.Owners == i.Group
	}
	return false
}

// readmitInstance admits an instance again, by the state that a response is made from. While a read blocks, the instance
// may end, and another group may get a keyspace of the same name.
func (c *call) readmitInstance(s *fsm.State) error {
	if c.callerInstance == nil {
		return nil
	}

	i, exists := s.Instances.Get(c.callerInstance.ID)
	if !exists || i.State.Terminal() {
		return errNoLiveInstance()
	}
	if !c.isOwn(s, i) {
		return c.errNotOwn(i)
	}
	return nil
}

func errNoLiveInstance() error {
	return fsm.Errorf(fsm.Unauthorized, "", "", "the token does not belong to a live instance").
		WithHint("an instance's token, PACELINE_TOKEN, expires when the instance stops")
}

func (c *call) errNotOwn(i *fsm.Instance) error {
	return fsm.Errorf(fsm.Forbidden, "", "", "the token of instance %s is limited to its own heartbeats, protection and shards, and to the metrics, session data and shard maps of group %s", i.ID, i.Group).
		WithHint("use a token with role %s", c.route.access)
}
