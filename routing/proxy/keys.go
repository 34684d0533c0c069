package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
)

// While any service has durable keys, the node's port for them is open where the internal ports are. An instance reaches
// its keys' storage there, and its own service. Its token says which group it is of. See ADR 127.

// keysIdle is the idle timeout of that port. It is longer than those of common clients, so that they close first.
const keysIdle = 2 * time.Minute

// bodyCopies is how often the body of a write is in memory: as it came, decoded, and in the request to the store.
const bodyCopies = 3

// isForStorage reports whether the connection's request is for the storage of a key. It leaves a target that is not UTF-8
// to be refused like any other.
func (c *conn) isForStorage() bool {
	req := &c.w.req
	return c.at.kind == kindKeys && bytes.HasPrefix(req.Path, []byte(durablekeys.StatePrefix)) && utf8.Valid(req.Target)
}

// serveStorage responds to such a request, and reports whether the client may send another.
func (c *conn) serveStorage() bool {
	c.requests.begun.Add(1)
	defer c.requests.finished.Add(1)

	req := &c.w.req
	if isBodyCharged(req) { // this port's traffic displaces public traffic, so only an instance may take memory
		if _, err := c.p.cfg.Keys.GroupOf(c.p.life, bearerToken(req)); err != nil {
			return c.refuseWrite(err)
		}
	}

	body, err := c.readWrite()
	if err != nil {
		return c.sendProblem(writeProblem(err))
	}

	resp := c.p.cfg.Keys.Serve(c.p.life, durablekeys.Request{
		Token: bearerToken(req), Method: string(req.Method), Path: string(req.Path[len(durablekeys.StatePrefix):]), Query: string(req.Query), Body: body,
	})
	return c.sendStored(resp)
}

var (
	errWriteTooLarge = &http1.Error{Status: http.StatusRequestEntityTooLarge}
	errOverloaded    = errors.New("the node is at its capacity for traffic")
)

// isBodyCharged reports whether a request for the storage has a body that needs a buffer of its own.
func isBodyCharged(req *http1.Request) bool {
	return req.Body != http1.BodyNone && (!retry.IsBodyKept(req) || req.Length > smallHead)
}

// refuseWrite responds with the error of a token, and reports whether the client may send another request. It discards the
// body first, because many clients read no response until they have sent all of it.
func (c *conn) refuseWrite(cause error) bool {
	if err := c.copyWrite(io.Discard); err != nil {
		return c.sendProblem(writeProblem(err))
	}
	return c.sendStored(keyserver.Failure(cause))
}

// readWrite reads the whole body of a request for the storage.
func (c *conn) readWrite() ([]byte, error) {
	req := &c.w.req
	switch {
	case req.Body == http1.BodyNone:
		return nil, nil
	case !isBodyCharged(req):
		return c.readSmall(req.Length)
	case req.Length > durablekeys.MaxBody:
		return nil, errWriteTooLarge
	}

	body := writeBuffer{claim: &c.claim}
	if err := body.reserve(int(req.Length)); err != nil {
		return nil, err
	}
	err := c.copyWrite(&body)
	return body.bytes, err
}

// copyWrite copies the body of a request for the storage.
func (c *conn) copyWrite(to io.Writer) error {
	req := &c.w.req
	if req.ExpectContinue {
		c.WriteIn(c.now(), answerTimeout)
		if _, err := io.WriteString(c.Conn, "HTTP/1.1 100 Continue\r\n\r\n"); err != nil {
			return err
		}
	}

	c.phase = phaseBody
	_, err := c.w.reader.CopyBody(to, req.Body, req.Length, http1.CopyOptions{MaxBytes: durablekeys.MaxBody})
	return err
}

// writeBuffer collects the body of a write, and charges a claim for it. A chunked body is charged as it arrives.
type writeBuffer struct {
	claim   *budget.Claim
	bytes   []byte
	charged int // bytes of the body
}

// reserve makes sure that a body of a size is charged and fits.
func (b *writeBuffer) reserve(size int) error {
	if size <= b.charged {
		return nil
	}
	if !b.claim.Take(memory(bodyCopies * int64(size-b.charged))) {
		return errOverloaded
	}

	b.charged = size
	b.bytes = slices.Grow(b.bytes, size-len(b.bytes))
	return nil
}

// Write implements [io.Writer].
func (b *writeBuffer) Write(p []byte) (int, error) {
	if err := b.reserve(len(b.bytes) + len(p)); err != nil {
		return 0, err
	}
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}

// writeProblem returns the response to a write whose body was not read.
func writeProblem(err error) problem.Response {
	bad, isBad := errors.AsType[*http1.Error](err)
	switch {
	case errors.Is(err, errOverloaded):
		return overloaded()
	case isBad && bad.Status == http.StatusRequestEntityTooLarge:
		return problem.Response{Status: bad.Status, Code: "too_large", Close: true,
			Message: fmt.Sprintf("the body of a write has at most %d MiB; nothing was changed", durablekeys.MaxBody>>20)}
	}
	return problem.Response{Status: http.StatusBadRequest, Code: "invalid", Close: true, Message: "cannot read the body, so nothing was changed: " + err.Error()}
}

// sendStored sends a response of the storage in one write, and reports whether the client may send another request.
func (c *conn) sendStored(resp durablekeys.Response) bool {
	contentType := "application/json"
	if resp.Status != http.StatusOK {
		contentType = "application/problem+json"
	}
	closing := c.w.req.Close || c.l.draining.Load()

	b := http1.AppendStatusLine(c.w.toClient[:0], resp.Status, []byte(http.StatusText(resp.Status)))
	b = http1.AppendField(b, "Content-Type", contentType)
	b = header.AppendNumber(b, "Content-Length", uint64(len(resp.Body)))
	b = http1.AppendField(b, "Cache-Control", "no-store")
	switch {
	case closing:
		b = http1.AppendField(b, "Connection", "close")
	case c.w.req.Minor == 0:
		b = http1.AppendField(b, "Connection", "keep-alive")
	}
	b = append(b, "\r\n"...)
	if string(c.w.req.Method) != http.MethodHead {
		b = append(b, resp.Body...)
	}

	if len(b) > smallHead {
		c.claim.Charge(memory(int64(len(b) + len(resp.Body))))
	}
	if cap(b) <= scratchLimit {
		c.w.toClient = b[:0]
	}
	c.WriteIn(c.now(), defaultStall)
	_, err := c.Conn.Write(b)
	return err == nil && !closing
}

func bearerToken(req *http1.Request) string {
	scheme, token, _ := bytes.Cut(http1.Lookup(req.Fields, "Authorization"), []byte(" "))
	if !http1.EqualName(scheme, "Bearer") {
		return ""
	}
	return string(bytes.TrimSpace(token))
}

// routeCall is route for the port of durable keys: a key calls another of its own group. The owner gets the request
// without the prefix and the token.
func (c *party) routeCall(pl *plan, req *http1.Request, own *problem.Response) (group string, ok bool) {
	path, isCall := bytes.CutPrefix(req.Path, []byte(durablekeys.ServicePrefix))
	if !isCall || (len(path) > 0 && path[0] != '/') {
		*own = problem.Response{Status: http.StatusNotFound, Code: "not_found", Message: fmt.Sprintf(
			"append the header %s to $%s and use HTTP/1.1, or append a path of the service to $%s", durablekeys.StateHeader, durablekeys.StateVariable, durablekeys.ServiceVariable)}
		return "", false
	}

	group, err := c.p.cfg.Keys.GroupOf(c.p.life, bearerToken(req))
	switch kind := fsm.KindOf(err); {
	case kind == fsm.Unauthorized || kind == durablekeys.Moved:
		*own = problem.Response{Status: http.StatusUnauthorized, Code: "unauthorized", Message: "a call needs the header Authorization: Bearer $PACELINE_TOKEN of a living instance"}
		return "", false
	case err != nil:
		*own = problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", Message: err.Error(), RetryAfter: time.Second}
		return "", false
	case !pl.targets[group].isDurable():
		return "", false
	}

	if c.namesNoHost(req) {
		host, err := hostOfCall(pl.targets[group], req)
		if err != nil {
			*own = problem.Response{Status: http.StatusBadRequest, Code: "invalid", Message: fmt.Sprintf(
				"the shard key %v; this call has no Host header of its own, so send the host in the header %s", err, header.ShardKey)}
			return "", false
		}
		req.Host = []byte(host)
	}

	req.Path = path
	header.Drop(req.Fields, "Authorization")
	return group, true
}

// namesNoHost reports whether a call's host is only the address to which its client has connected.
func (c *party) namesNoHost(req *http1.Request) bool {
	local := hostOf(c.local)
	return len(req.Host) == 0 || bytes.Equal(req.Host, local) || bytes.Equal(req.Host, bytes.TrimSuffix(local, []byte(":80")))
}

var errKeyNoHost = errors.New("is not a host name")

// hostOfCall returns the host for a call that names none. If keys are hosts, the call must name its key: some clients
// drop a Host header, and any default would be another key.
func hostOfCall(t *target, req *http1.Request) (string, error) {
	if !t.shards.key.IsHost() {
		return t.ownHost(), nil
	}

	key, err := routekey.OfCall(req)
	if err == nil && !isHostName(key) {
		return "", errKeyNoHost
	}
	return key, err
}

// isDurable reports whether a target, which may be nil, has durable keys.
func (t *target) isDurable() bool { return t != nil && t.spec.IsDurable() }

// hasKeyOwnersOn reports whether a node has instances that use its port for durable keys.
func (n *plan) hasKeyOwnersOn(node string) bool {
	for _, t := range n.targets {
		if !t.isDurable() {
			continue
		}
		for id, u := range t.all {
			if u.Node == node && !t.shards.withoutStorage[id] {
				return true
			}
		}
	}
	return false
}

// isCall reports whether the request is that of another key. Its caller may occupy the owner's last place for requests.
func (k *picker) isCall() bool { return k.at.kind == kindKeys && !k.shard.isOwn() }
