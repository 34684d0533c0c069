package proxy

import (
	"bytes"
	"encoding/hex"
	"strings"

	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
)

// guardedPrefix is the path prefix of a service with access rules. The service of a shorter prefix often runs the same
// application, which would serve /%61dmin, //admin or /x/../admin as /admin.
type guardedPrefix struct {
	group string
	path  []byte
	loose []byte // see appendLoosePath
}

// guardPrefix notes the prefix of a service, if it has one and access rules.
func (n *plan) guardPrefix(t *target) {
	prefix := strings.TrimRight(t.spec.DecodedPathPrefix(), "/")
	if prefix != "" && t.spec.IsRestricted() {
		n.guarded = append(n.guarded, guardedPrefix{t.group, []byte(prefix), appendLoosePath(nil, []byte(prefix))})
	}
}

// evadesPrefix reports whether the instances of a target could read a request as one for a guarded prefix below their own.
func (c *party) evadesPrefix(pl *plan, t *target, req *http1.Request) bool {
	var room [128]byte
	loose := appendLoosePath(room[:0], req.Path)
	mayBeAnywhere := routing.HasDotSegment(req.Path) || hasAmbiguousParameter(req.Path)

	for k := range pl.guarded {
		g := &pl.guarded[k]
		isBelow := g.group != t.group && (mayBeAnywhere || bytes.HasPrefix(loose, g.loose))
		if isBelow && len(g.path) >= len(t.spec.DecodedPathPrefix()) && c.publicGroup(pl, req.Host, g.path) == g.group {
			return true
		}
	}
	return false
}

// hasAmbiguousParameter reports whether servers may differ in where a ;parameter of a path ends.
func hasAmbiguousParameter(path []byte) bool {
	for segment := range bytes.SplitSeq(path, []byte("/")) {
		_, parameters, _ := bytes.Cut(segment, []byte(";"))
		parameters = bytes.ToLower(parameters)
		if bytes.Contains(parameters, []byte("%2f")) || bytes.Contains(parameters, []byte("%5c")) || bytes.IndexByte(parameters, '\\') >= 0 {
			return true
		}
	}
	return false
}

// publicGroup returns the group of a host and path on the client's listener, or "".
func (c *party) publicGroup(pl *plan, host, path []byte) (group string) {
	if c.at.kind == kindPublic {
		group, _ = pl.routes.HTTP(c.at.port, host, path)
	} else if c.at.kind == kindHTTP {
		group, _ = c.plainGroup(pl, host, path)
	} else if tlsHost := pl.routes.TLSHost(host); tlsHost != nil {
		group, _ = tlsHost.Group(path)
	}
	return group
}

// appendLoosePath appends a path as the most tolerant server reads it: decoded, in lower case, with \ for /, and without
// empty segments or ;parameters. It ends with a slash, so that prefixes match whole segments.
func appendLoosePath(b, path []byte) []byte {
	b = append(b, '/')
	isParameter := false
	for i := 0; i < len(path); i++ {
		c := path[i]
		var decoded [1]byte
		if c == '%' && i+2 < len(path) {
			if _, err := hex.Decode(decoded[:], path[i+1:i+3]); err == nil {
				c = decoded[0]
				i += 2
			}
		}

		switch {
		case c == '/' || c == '\\':
			isParameter = false
			b = withFinalSlash(b)
		case c == ';' || isParameter:
			isParameter = true
		case 'A' <= c && c <= 'Z':
			b = append(b, c+'a'-'A')
		default:
			b = append(b, c)
		}
	}
	return withFinalSlash(b)
}

func withFinalSlash(b []byte) []byte {
	if b[len(b)-1] == '/' {
		return b
	}
	return append(b, '/')
}
