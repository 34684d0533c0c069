package upgrade

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

const (
	// headerTimeout bounds the wait for a request.
	headerTimeout = 5 * time.Second
	// maxEvents is how many steps wait for a command that does not read them. Further ones are dropped.
	maxEvents = 32
)

// Call is a request for an upgrade that waits for its outcome.
type Call struct {
	Request
	ctx     context.Context // ends with the command
	steps   chan string
	outcome chan event
	// movesKeysPort is set if the successor has another address for durable keys.
	movesKeysPort bool
}

func (c *Call) step(text string) {
	select {
	case c.steps <- text:
	default:
	}
}

// finish reports the outcome. Only the first counts.
func (c *Call) finish(result *Result, err error) {
	e := event{Result: result}
	if err != nil {
		var isOurs bool
		e.Error, isOurs = errors.AsType[*fsm.Error](err)
		if !isOurs {
			e.Error = fsm.Errorf(fsm.Internal, "upgrade", "", "%v", err)
		}
	}

	select {
	case c.outcome <- e:
	default:
	}
}

func (p *Process) newControlServer() *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathUpgrade, p.serveUpgrade)
	mux.HandleFunc("POST "+pathReady, p.serveReady)
	mux.HandleFunc("POST "+pathReport, p.serveReport)
	mux.HandleFunc("POST "+pathPropose, p.servePropose)
	mux.HandleFunc("POST "+pathKeys, p.serveKeys)
	mux.HandleFunc("POST "+pathGroupOf, p.serveGroupOf)
	mux.HandleFunc("POST "+pathTurn, p.serveTurn)

	return &http.Server{
		Handler: p.authorized(mux), ReadHeaderTimeout: headerTimeout, IdleTimeout: headerTimeout,
		ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
	}
}

// authorized requires the node's local token. The socket's mode is not enough: instances
// may run as the node's user, and their sandbox hides files but not sockets.
func (p *Process) authorized(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want := "Bearer " + p.Node().LocalToken()
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte(want)) != 1 {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// listen takes the path of the control socket from whoever has it.
func (p *Process) listen() error {
	l, err := listenControl(p.settings.DataDir)
	if err != nil {
		return err
	}

	if p.listener != nil {
		_ = p.listener.Close()
	}
	p.listener = l
	go func() { _ = p.control.Serve(l) }() // it ends when l is closed
	return nil
}

// decode reads a request to its end, so that the server notices when the client goes. It responds if the request is malformed.
func decode(w http.ResponseWriter, r *http.Request, into any) bool {
	raw, err := io.ReadAll(io.LimitReader(r.Body, maxBody))
	if err != nil || json.Unmarshal(raw, into) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return false
	}
	return true
}

// respond writes a line. If that fails, the client is gone.
func respond(w http.ResponseWriter, value any) {
	_ = json.NewEncoder(w).Encode(value)
	_ = http.NewResponseController(w).Flush()
}

func (p *Process) serveUpgrade(w http.ResponseWriter, r *http.Request) {
	c := &Call{ctx: r.Context(), steps: make(chan string, maxEvents), outcome: make(chan event, 1)}
	if !decode(w, r, &c.Request) {
		return
	}

	switch err := c.validate(); {
	case err != nil:
		c.finish(nil, err)
	case p.isBusy.Swap(true):
		c.finish(nil, p.refusal("is being upgraded or stopped"))
	default:
		p.calls <- c
	}

	for {
		select {
		case step := <-c.steps:
			respond(w, event{Step: step})
		case outcome := <-c.outcome:
			for len(c.steps) > 0 {
				respond(w, event{Step: <-c.steps})
			}
			respond(w, outcome)
			return
		case <-r.Context().Done():
			return
		}
	}
}

func (p *Process) serveReady(w http.ResponseWriter, _ *http.Request) {
	if p.hasYielded.Load() {
		respond(w, readiness{Reason: "the node is being upgraded"})
		return
	}
	respond(w, readiness{Reason: p.Node().Unready()})
}

func (p *Process) serveReport(w http.ResponseWriter, r *http.Request) {
	var got report
	if !decode(w, r, &got) {
		return
	}
	p.old.note(got)

	answer := reply{Digest: got.Seen, Stop: p.isClosing.Load()}
	if n := p.Node(); !p.hasYielded.Load() && n.Cluster().Confirmed() {
		s := n.Cluster().State() // first, so that an instance is never newer than the rules
		answer.Suspects = got.Usage.Suspects(n.Cluster())
		answer.Restricted = n.Proxy().Restricted(got.Access)
		answer.Digest = s.ServiceIndexes.Digest() ^ oldproxy.ShardsDigest(s) ^ xxh3.HashString(strings.Join(answer.Restricted, " "))
		if answer.Digest != got.Seen {
			answer.Endpoints = oldproxy.EndpointsOf(s)
			if !got.RoutesThroughNodes {
				answer.Endpoints.OmitRemoteLoopback(s, p.settings.Name)
			}
		}
	}
	respond(w, answer)
}

// servePropose responds with the value of a command or its refusal. Any other status than 200 asks for another try.
func (p *Process) servePropose(w http.ResponseWriter, r *http.Request) {
	var got proposal
	if !decode(w, r, &got) {
		return
	}
	cmd, err := fsm.Envelope{Name: got.Name, Body: got.Body}.Open()
	if err != nil || !isRelayed(cmd) {
		respond(w, proposed{Error: errNotRelayed(got.Name)})
		return
	}
	if p.hasYielded.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}

	result, err := p.Node().Cluster().Propose(fsm.WithActor(r.Context(), "proxy"), cmd)
	refusal, isRefused := errors.AsType[*fsm.Error](err)
	if err != nil && (!isRefused || p.hasYielded.Load()) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	assignments, _ := result.Value.([]affinity.Assignment)
	respond(w, proposed{Assignments: assignments, Error: refusal})
}
