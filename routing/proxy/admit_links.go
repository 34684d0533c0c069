package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// Callers decides which connections an internal service refuses.
type Callers interface {
	// Refused returns the group of the instance that has connected if the service refuses it, or else "".
	Refused(ctx context.Context, service string, from, to netip.AddrPort) (group string)
}

// checkCaller notes whether an internal service refuses a new connection. An open connection is not checked again.
// It can wait, so it runs in the connection's goroutine, and never in the accept loop.
func (c *conn) checkCaller() {
	if c.at.kind != kindInternal || c.at.isForRelays || c.p.cfg.Callers == nil {
		return
	}
	c.unlinked = c.p.cfg.Callers.Refused(c.p.life, c.at.group, addrPortOf(c.nc.RemoteAddr()), addrPortOf(c.local))
}

func addrPortOf(a net.Addr) netip.AddrPort {
	port := 0
	if tcp, ok := a.(*net.TCPAddr); ok {
		port = tcp.Port
	}
	return netip.AddrPortFrom(addrOf(a).WithZone(""), uint16(port))
}

// denyUnlinked returns the response to an instance of a group that the service does not admit. It closes the
// connection, so that a link that is added later takes effect.
func (t *target) denyUnlinked(group string) *problem.Response {
	message := fmt.Sprintf("group %s has no link to the internal service %s; if it should use it, deploy it with --link %[2]s", group, t.group)
	return t.deny(deniedUnlinked, problem.Response{Status: http.StatusForbidden, Code: "forbidden", Message: message, Close: true})
}
