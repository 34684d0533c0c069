package proxy

import (
	"bytes"
	"strconv"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/routing/http1"
)

// via marks requests that came through a proxy of ours.
const via = "Via: 1.1 paceline\r\n"

// appendHead appends the head of the request as the instance gets it. Fields that belong
// to one connection are left out before ours are added, so that a client cannot remove
// ours by naming them in Connection.
func (c *party) appendHead(b []byte, req *http1.Request, by *picker) []byte {
	b = append(b, req.Method...)
	b = append(b, ' ')
	b = appendTarget(b, req)
	b = append(b, " HTTP/1.1\r\nHost: "...)
	b = append(b, req.Host...)
	b = append(b, "\r\n"...)
	var known forwarding
	for k := range req.Fields {
		f := &req.Fields[k]
		if f.Hop || isHost(f.Name) || known.take(f) {
			continue
		}
		if isReserved(f.Name, c.trusted) {
			continue
		}
		if isContentLength(f.Name) { // written anew
			if req.Body == http1.BodyNone {
				b = append(b, "Content-Length: 0\r\n"...)
			}
			continue
		}
		b = http1.AppendField(b, f.Name, f.Value)
	}
	b = appendFraming(b, req)
	proto := c.proto
	if c.at.kind == kindKeys {
		proto = by.t.ownScheme()
	}
	b = known.appendTo(b, c.peer, c.trusted, req.Host, proto)
	if up := upgradeOf(req); len(up) > 0 {
		b = append(b, "Connection: Upgrade\r\n"...)
		b = http1.AppendField(b, "Upgrade", up)
	}
	b = by.session.appendField(b)
	if by.attempts.isSharded {
		b = by.shard.tenure.appendFields(b, by.shard.key)
		if by.t.isDurable() {
			b = by.shard.appendDurableFields(b, by.t.stamp.level)
		}
	}
	return append(b, via+"\r\n"...)
}

// upgradeOf returns the protocols that the client asks to switch to. Cleartext HTTP/2 is
// not passed on: it would be a tunnel past the routes and limits.
func upgradeOf(req *http1.Request) []byte {
	for list := range bytes.SplitSeq(req.Upgrade, []byte(",")) {
		if http1.EqualName(bytes.TrimSpace(list), "h2c") {
			return nil
		}
	}
	return req.Upgrade
}

// forgeable reports whether instances trust a field to be a proxy's word on the client:
// X-Forwarded-* and X-Real-IP.
func forgeable(name []byte) bool {
	if name[0]|0x20 != 'x' {
		return false
	}
	const prefix = "X-Forwarded-"
	return (len(name) > len(prefix) && http1.EqualName(name[:len(prefix)], prefix)) || http1.EqualName(name, "X-Real-IP")
}

// isReserved reports whether a client's field is kept from the instance. The proxy writes it anew, or not at all.
func isReserved(name []byte, isTrusted bool) bool {
	return isSession(name) || isShardField(name) || (!isTrusted && forgeable(name)) || misreadByCGI(name)
}

// misreadByCGI reports whether an instance that speaks CGI, WSGI or PHP would mistake a
// field for another one. They read "_" as "-", so that X_Forwarded_For would pass for the
// field that this proxy has checked. Proxy would become HTTP_PROXY, the variable that
// names the proxy for outgoing requests.
func misreadByCGI(name []byte) bool {
	if bytes.IndexByte(name, '_') < 0 {
		return http1.EqualName(name, "Proxy")
	}
	name = bytes.ReplaceAll(name, []byte("_"), []byte("-"))
	return forgeable(name) || isSession(name) || isContentLength(name) ||
		http1.EqualName(name, "Transfer-Encoding") || http1.EqualName(name, "Proxy-Authorization")
}

// isSecure reports whether the client speaks TLS, to this proxy or to a trusted one in
// front of it.
func (c *party) isSecure(req *http1.Request) bool {
	return c.proto == "https" || (c.trusted && http1.EqualName(http1.Lookup(req.Fields, "X-Forwarded-Proto"), "https"))
}

// appendTarget appends the request's path and query.
func appendTarget(b []byte, req *http1.Request) []byte {
	if len(req.Target) == 1 && req.Target[0] == '*' {
		return append(b, '*')
	}
	if len(req.Path) == 0 {
		b = append(b, '/')
	}
	b = append(b, req.Path...)
	if req.Query != nil {
		b = append(b, '?')
		b = append(b, req.Query...)
	}
	return b
}

// appendEscaped appends a path with its non-ASCII bytes percent-encoded, as browsers send it.
func appendEscaped(b []byte, path string) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range []byte(path) {
		if c < utf8.RuneSelf {
			b = append(b, c)
		} else {
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return b
}

func appendFraming(b []byte, req *http1.Request) []byte {
	switch req.Body {
	case http1.BodyLength:
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, req.Length, 10)
		b = append(b, "\r\n"...)
	case http1.BodyChunked:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		b = appendTrailerNames(b, req.Fields, requestTrailerFilter(req))
	}
	return b
}

func isHost(name []byte) bool { return len(name) == len("Host") && http1.EqualName(name, "Host") }

// isSession reports whether a field is one that tells the instance about the session. A
// client cannot set it.
func isSession(name []byte) bool {
	return (len(name) == len(sessionField) && http1.EqualName(name, sessionField)) ||
		(len(name) == len(movedField) && http1.EqualName(name, movedField))
}

func isContentLength(name []byte) bool {
	return len(name) == len("Content-Length") && http1.EqualName(name, "Content-Length")
}
