package api

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Body decodes the request's JSON into v, a pointer to the route's body type.
// prepare, when given, completes v (a name from the path) before v is
// validated. All problems are reported at once, and nothing is kept of a body
// that has one.
func (c *Call) Body(v any, prepare func()) error {
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	raw, err := c.jsonBody(b)
	if err != nil || len(raw) == 0 {
		return err
	}
	return jsonbody.Decode(raw, v, prepare)
}

// jsonBody reads the body into b and returns it. It is empty only if the route allows that.
func (c *Call) jsonBody(b *buffer) ([]byte, error) {
	if err := c.CheckMedia("application/json"); err != nil {
		return nil, err
	}
	if err := c.readBody(b); err != nil {
		return nil, err
	}

	raw := bytes.TrimSpace(b.Bytes())
	if len(raw) == 0 && !c.Route.BodyOptional {
		return nil, fsm.Errorf(fsm.Invalid, "body", "", "is empty; expected JSON")
	}
	return raw, nil
}

// CheckMedia refuses a body whose Content-Type is not among the allowed ones.
func (c *Call) CheckMedia(allowed ...string) error {
	sent := c.gin.Request.Header.Get("Content-Type")
	if sent == "" || sent == allowed[0] {
		return nil
	}
	media, _, err := mime.ParseMediaType(sent)
	if err == nil && slices.Contains(allowed, media) {
		return nil
	}
	return fsm.Errorf(client.CodeUnsupportedMedia, "body", "", "has content type %q; expected %s", sent, strings.Join(allowed, " or ")).
		WithHint("curl: -H 'Content-Type: %s'", allowed[0])
}

// readBody reads the whole body, up to the limit.
func (c *Call) readBody(b *buffer) error {
	r, most := c.gin.Request, cmp.Or(c.Route.MaxBody, limits.MaxBodyBytes)
	if r.ContentLength > most {
		return tooLarge(r.ContentLength, most)
	}
	n, err := b.ReadFrom(io.LimitReader(r.Body, most+1))
	switch {
	case n > most:
		return tooLarge(n, most)
	case err != nil:
		return fsm.Errorf(fsm.Invalid, "body", "", "is truncated: %v", err)
	}
	setFingerprint(c, b.Bytes())
	return nil
}

// setFingerprint lets the log recognize a repeated write by the bytes that the client sent. The command cannot serve for that,
// because a patch's command depends on the node's state.
func setFingerprint(c *Call, body []byte) {
	if fsm.RequestIDFrom(c.Ctx) == "" {
		return
	}
	r := c.gin.Request
	head := strings.Join([]string{r.Method, r.URL.RequestURI(),
		r.Header.Get("If-Match"), r.Header.Get("If-None-Match"), r.Header.Get("Content-Type")}, "\n")
	c.Ctx = fsm.WithFingerprint(c.Ctx, xxh3.HashSeed(body, xxh3.HashString(head)))
}

// ReplaceFingerprint makes a digest stand for the body in the request's fingerprint. A body with a secret needs that: the
// fingerprint is in the log and in snapshots, and has no key, so a password could be guessed from it.
func (c *Call) ReplaceFingerprint(digest string) { setFingerprint(c, []byte(digest)) }

func tooLarge(n, most int64) error {
	return fsm.Errorf(fsm.TooLarge, "body", "", "is at least %d bytes long; at most %d are allowed", n, most)
}

// methodNotAllowed may get the route of a collection's members: whoever tries to POST to the
// collection wants that one.
func methodNotAllowed(method, path, allow string, member *Route) error {
	if method == http.MethodPost && member != nil {
		return fsm.Errorf(client.CodeMethodNotAllowed, "path", path, "does not support POST").
			WithHint("to create a resource, put its name in the path: %s %s", member.Method, member.Path)
	}
	return fsm.Errorf(client.CodeMethodNotAllowed, "path", path, "does not support %s", method).WithHint("allowed methods: %s", cmp.Or(allow, http.MethodGet))
}

// SmallBody reads a body of any media type, up to a size. noun names its content in errors.
func (c *Call) SmallBody(most int64, noun string) ([]byte, error) {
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
	setFingerprint(c, b)
	return b, nil
}

func dataTooLarge(most int64, noun string) error {
	return fsm.Errorf(fsm.TooLarge, noun, "", "is larger than %d bytes", most).
		WithHint("store large data elsewhere and keep only a reference to it here")
}

// SameName adds to err, the outcome of decoding a body, that the body names
// another thing than the path.
func SameName(noun, field, inPath, inBody string, err error) error {
	if inBody == "" || inBody == inPath {
		return err
	}
	bad := InvalidField(noun, inPath, field, "is \""+inBody+"\", but the path says \""+inPath+"\"")
	f := &jsonbody.Faults{List: bad.Fields}
	f.Merge(err)
	bad.Fields = f.List
	bad.Hint = f.Hint
	return bad
}
