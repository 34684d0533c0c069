package proxy

import (
	"net"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// via marks requests that came through a proxy of ours.
const via = "Via: 1.1 paceline\r\n"

// appendHead appends the head of the request as the instance gets it. Fields that belong
// to one connection are left out before ours are added, so that a client cannot remove
// ours by naming them in Connection.
func (c *party) appendHead(b []byte, req *http1.Request, by *picker) []byte {
	b = append(b, req.Method...)
	b = append(b, ' ')
	b = header.AppendTarget(b, req)
	b = append(b, " HTTP/1.1\r\nHost: "...)
	b = append(b, req.Host...)
	b = append(b, "\r\n"...)
	var known header.Forwarding
	for k := range req.Fields {
		f := &req.Fields[k]
		if f.Hop || header.IsHost(f.Name) || known.Take(f) {
			continue
		}
		if header.IsReserved(f.Name, c.trusted) {
			continue
		}
		if header.IsContentLength(f.Name) { // written anew
			if req.Body == http1.BodyNone {
				b = append(b, "Content-Length: 0\r\n"...)
			}
			continue
		}
		b = http1.AppendField(b, f.Name, f.Value)
	}
	b = header.AppendFraming(b, req)
	proto := c.proto
	if c.at.kind == kindKeys {
		proto = by.t.ownScheme()
	}
	b = known.AppendTo(b, c.peer, c.trusted, req.Host, proto)
	if up := upgradeTo(by.up, req); len(up) > 0 {
		b = append(b, "Connection: Upgrade\r\n"...)
		b = http1.AppendField(b, "Upgrade", up)
	}
	b = by.session.appendField(b)
	if by.attempts.IsSharded && by.shard.turn == nil { // a turn names its key itself
		b = by.shard.tenure.appendFields(b, by.shard.key)
		if by.t.isDurable() {
			b = by.shard.appendDurableFields(b)
		}
	}
	if by.shard.turn != nil && by.up.turnSecret != "" { // never in a client's head, which becomes the turn's JSON
		b = http1.AppendField(b, durablekeys.TurnSecretHeader, by.up.turnSecret)
	}
	return append(b, via+"\r\n"...)
}

// upgradeTo returns the protocols that an instance is asked to switch to. An owner with turns is asked for none that carries HTTP,
// because a client could post a turn of its own through that tunnel.
func upgradeTo(u *upstream, req *http1.Request) []byte {
	if len(req.Upgrade) > 0 && u != nil && u.hasTurns && header.UpgradesToHTTP(req) {
		return nil
	}
	return header.UpgradeOf(req)
}

// isSecure reports whether the client speaks TLS, to this proxy or to a trusted one in
// front of it.
func (c *party) isSecure(req *http1.Request) bool {
	return c.proto == "https" || (c.trusted && http1.EqualName(http1.Lookup(req.Fields, "X-Forwarded-Proto"), "https"))
}

// completeRequest adds what a routed request leaves implied.
func (c *party) completeRequest(req *http1.Request) {
	if req.Host == nil { // HTTP/1.0 needs none, but the instance gets HTTP/1.1 (RFC 9112, 3.3)
		req.Host = hostOf(c.local)
	}
	if c.trusted {
		req.Fields = header.WithXForwarded(req.Fields)
	}
}

// hostOf returns an address as the value of a Host field.
func hostOf(a net.Addr) []byte { return addrPortOf(a).AppendTo(nil) }
