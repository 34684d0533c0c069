//go:build linux

package apps_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
)

// balancerConfig is that of docs/routing.md in TCP mode, where HAProxy can hide no failure by
// sending a request again. The long timeouts keep a busy machine from failing the checks.
const balancerConfig = `
global
    nbthread 1
    maxconn 256

listen paceline
    bind fd@3
    mode tcp
    balance roundrobin
    timeout connect 1m
    timeout check 1m
    timeout client 10m
    timeout server 10m
    option httpchk GET /.well-known/paceline/ready
    option redispatch 1
    default-server check inter 250ms fall 1 rise 1
`

// startBalancer runs HAProxy in front of the nodes, and returns its address.
func (c *cluster) startBalancer() string {
	config := balancerConfig
	for _, n := range c.nodes {
		config += fmt.Sprintf("    server %s %s\n", n.name, n.traffic())
	}
	path := filepath.Join(c.dir, "haproxy.cfg")
	must(c.t, os.WriteFile(path, []byte(config), 0o600))

	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(c.t, err)
	socket, err := l.File()
	must(c.t, err)

	cmd := exec.Command("/usr/sbin/haproxy", "-db", "-f", path)
	cmd.ExtraFiles = []*os.File{socket}
	c.start("haproxy", cmd)

	must(c.t, socket.Close())
	must(c.t, l.Close())
	return l.Addr().String()
}
