// Package keyserver is the HTTP protocol of durable keys: it checks an instance's token, reads its request, and gives the
// outcome a status. The proxy has the connections, and the store decides who owns a key. See ADR 127.
package keyserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
)

// Timeout bounds a request. It outlasts the loss of a leader.
const Timeout = 20 * time.Second

// Cluster is what the server needs of the replicated state.
type Cluster interface {
	State() *fsm.State
	// StrongState returns a state with everything that was committed before the call.
	StrongState(ctx context.Context) (*fsm.State, error)
}

// Home says whose tokens a server accepts. While a node's agent is away, another program can listen on its port and
// collect tokens. The node's next registration revokes them, and until then they must work at no node.
type Home struct {
	// Node has the instances.
	Node string
	// Incarnation is that of the process that has opened the port. No token is accepted before its registration.
	Incarnation uint64
}

func (h Home) has(s *fsm.State, i *fsm.Instance) bool {
	n, exists := s.Nodes.Get(h.Node)
	return i.Node == h.Node && exists && n.Incarnation >= h.Incarnation
}

// Server implements [durablekeys.Server].
type Server struct {
	cluster Cluster
	storage durablekeys.Storage
	home    Home
	calls   silence.Calls
}

// New returns a server.
func New(c Cluster, storage durablekeys.Storage, home Home) *Server {
	return &Server{cluster: c, storage: storage, home: home}
}

// Calls returns the record of the instances' requests.
func (s *Server) Calls() *silence.Calls { return &s.calls }

// Serve implements [durablekeys.Server].
func (s *Server) Serve(ctx context.Context, r durablekeys.Request) durablekeys.Response {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()

	body, err := s.serve(ctx, &r)
	if err != nil {
		return Failure(err)
	}
	return durablekeys.Response{Status: http.StatusOK, Body: body}
}

func (s *Server) serve(ctx context.Context, r *durablekeys.Request) ([]byte, error) {
	i, err := s.instanceOf(ctx, r.Token)
	if err != nil {
		return nil, err
	}
	s.calls.Begin(i.ID)
	defer s.calls.End(i.ID)

	address, err := durablekeys.ParsePath(r.Path)
	if err != nil {
		return nil, err
	}
	caller := durablekeys.Caller{Group: i.Group, Instance: i.ID, Address: address}

	switch r.Method {
	case http.MethodGet:
		return s.read(ctx, caller, r)
	case http.MethodPost:
		return s.write(ctx, caller, r)
	}
	return nil, fsm.Errorf(wrongMethod, "", "", "a key's storage does not support the method %.20s", r.Method).
		WithHint("read with GET, and write with POST")
}

func (s *Server) read(ctx context.Context, caller durablekeys.Caller, r *durablekeys.Request) ([]byte, error) {
	if len(r.Body) > 0 {
		return nil, invalid("a read has no body").WithHint("write with POST")
	}
	q, err := parseQuery(r.Query)
	if err != nil {
		return nil, err
	}

	state, err := s.storage.Read(ctx, caller, q)
	if err != nil {
		return nil, err
	}
	return encodeRead(&state), nil
}

func (s *Server) write(ctx context.Context, caller durablekeys.Caller, r *durablekeys.Request) ([]byte, error) {
	if r.Query != "" {
		return nil, invalid("a write has no query").WithHint("put the revision, the values and the alarm into its body")
	}
	change, err := parseChange(r.Body)
	if err != nil {
		return nil, err
	}

	state, err := s.storage.Write(ctx, caller, change)
	if err != nil {
		return nil, err
	}
	return encodeWritten(&state), nil
}

// GroupOf implements [durablekeys.Server].
func (s *Server) GroupOf(ctx context.Context, token string) (string, error) {
	i, err := s.instanceOf(ctx, token)
	if err != nil {
		return "", err
	}

	s.calls.Begin(i.ID)
	s.calls.End(i.ID)
	return i.Group, nil
}

// instanceOf returns the instance that has a token. A node that is behind may accept the token of one that has ended: the
// store's leader then refuses it, because it owns nothing.
func (s *Server) instanceOf(ctx context.Context, token string) (*fsm.Instance, error) {
	if !fsm.IsInstanceToken(token) {
		return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the request lacks the token of an instance").
			WithHint("send the header Authorization: Bearer $PACELINE_TOKEN")
	}

	state := s.cluster.State()
	i, isFinal := state.InstanceByToken(token)
	if !isFinal { // it may have been launched a moment ago
		ctx, cancel := context.WithTimeout(ctx, Timeout)
		defer cancel()
		newest, err := s.cluster.StrongState(ctx)
		if err != nil {
			return nil, fsm.Errorf(fsm.Unavailable, "", "", "cannot check the token: %v", err)
		}
		state = newest
		i, _ = state.InstanceByToken(token)
	}

	if i == nil || !s.home.has(state, i) { // an owner that was declared lost may still have requests, which must start again at its successor
		return nil, fsm.Errorf(durablekeys.Moved, "", "", "the token is not that of a living instance of this node")
	}

	if owners, _, isDurable := state.DurableKeyspaces(i.Group); isDurable && durablekeys.LacksStorage(i, owners) {
		return nil, fsm.Errorf(durablekeys.Moved, "", "", "the instance was launched before its group's keys became durable").
			WithHint("unless a rollout is replacing it, run: paceline group restart %s", i.Group)
	}
	return i, nil
}

const wrongMethod fsm.Kind = "method_not_allowed"

// statuses has the kinds of error after which a write has changed nothing. Any other has status 500.
var statuses = map[fsm.Kind]int{
	fsm.Invalid:       http.StatusBadRequest,
	fsm.Unauthorized:  http.StatusUnauthorized,
	fsm.Forbidden:     http.StatusForbidden,
	fsm.NotFound:      http.StatusNotFound,
	wrongMethod:       http.StatusMethodNotAllowed,
	fsm.Conflict:      http.StatusConflict,
	fsm.NotOffered:    http.StatusConflict,
	fsm.StaleRevision: http.StatusPreconditionFailed,
	fsm.TooLarge:      http.StatusRequestEntityTooLarge,
	durablekeys.Moved: http.StatusMisdirectedRequest,
	fsm.NoLeader:      http.StatusServiceUnavailable,
	fsm.Unavailable:   http.StatusServiceUnavailable,
	fsm.Exhausted:     http.StatusInsufficientStorage,
	fsm.OutOfMemory:   http.StatusInsufficientStorage,
}

// Failure returns the response for an error: a problem document, as those of the API are.
func Failure(err error) durablekeys.Response {
	kind := fsm.KindOf(err)
	status, changedNothing := statuses[kind]

	detail, hint := err.Error(), ""
	if known, is := errors.AsType[*fsm.Error](err); is {
		plain := *known
		plain.Hint = ""
		detail, hint = plain.Error(), known.Hint
	}
	if !changedNothing { // a read that shows no trace of the write would prove nothing
		status, hint = http.StatusInternalServerError, "a write may take effect, now or later; respond with 500, never with 421"
	}

	// Strings and a number always encode.
	body, _ := json.Marshal(struct {
		Title  string   `json:"title"`
		Status int      `json:"status"`
		Detail string   `json:"detail"`
		Code   fsm.Kind `json:"code"`
		Hint   string   `json:"hint,omitempty"`
	}{http.StatusText(status), status, detail, kind, hint})
	return durablekeys.Response{Status: status, Body: append(body, '\n')}
}
