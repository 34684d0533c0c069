package credentials

import (
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
)

// Access decides who may use a node's ports for clients without a token, and without TLS.
type Access struct {
	cfg     *config.Config
	cluster *cluster.Cluster
	certs   *Certificates
}

// NewAccess returns the access rules of a node.
func NewAccess(cfg *config.Config, c *cluster.Cluster, certs *Certificates) *Access {
	return &Access{cfg: cfg, cluster: c, certs: certs}
}

// IsOpen reports whether a client needs no token. In an open cluster without a token file
// nobody does.
func (a *Access) IsOpen(remote, local netip.Addr) bool {
	if !a.cluster.Closed() && a.cfg.TokenFile == "" {
		return true
	}
	return a.cfg.IsOpenTo(remote, local)
}

// mayBePlain reports whether a client may speak plain text: it does not leave the machine,
// or this node was told so.
func (a *Access) mayBePlain(c net.Conn) bool {
	remote, local := secureport.IP(c.RemoteAddr()), secureport.IP(c.LocalAddr())
	return a.cfg.Insecure || !a.cluster.Closed() || secureport.SameMachine(remote, local) || a.IsOpen(remote, local)
}

// httpGreeting is how long a client of the API may take to send something.
const httpGreeting = 10 * time.Second

// SecureHTTP adds TLS to the listener of the API.
func (a *Access) SecureHTTP(l net.Listener) net.Listener {
	return secureport.Listen(l, secureport.Config{TLS: a.certs.clientTLS("h2", "http/1.1"), Plain: a.mayBePlain, Greeting: httpGreeting, Refusal: refusedHTTP})
}

// SecureRedis adds TLS to a listener for Redis clients. It does not offer HTTP/2, whose binary
// headers would hide from the server that a web page has made a browser send the request.
func (a *Access) SecureRedis(l net.Listener) net.Listener {
	return secureport.Listen(l, secureport.Config{TLS: a.certs.clientTLS("http/1.1"), Plain: a.mayBePlain, Refusal: refusedRedis})
}

const (
	refusedText = `{"title":"Use TLS","status":400,"code":"invalid","detail":"this port requires TLS for remote clients: use https://",` +
		`"hint":"create a token on a node with \"paceline token create\", then run paceline login https://HOST:PORT"}` + "\n"
	refusedRedis = "-ERR this port requires TLS for remote clients: enable TLS, for example with redis-cli --tls\r\n"
)

// refusedHTTP answers a request of another machine in plain text.
var refusedHTTP = "HTTP/1.1 400 Bad Request\r\nContent-Type: " + client.ProblemType + "\r\nContent-Length: " + strconv.Itoa(len(refusedText)) +
	"\r\nConnection: close\r\n\r\n" + refusedText
