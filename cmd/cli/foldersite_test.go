package cli_test

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// zone is the DNS of the scripts. The first label of a host chooses its records.
type zone struct{}

func (zone) LookupNetIP(_ context.Context, _, host string) (found []netip.Addr, _ error) {
	label, _, _ := strings.Cut(host, ".")
	switch label {
	case "absent":
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	case "offline":
		return nil, &net.DNSError{Err: "timeout", Name: host, IsTimeout: true}
	case "cdn":
		return []netip.Addr{netip.MustParseAddr("198.51.100.7")}, nil
	case "parked":
		return []netip.Addr{netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("2001:db8::1")}, nil
	}
	return []netip.Addr{netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("::ffff:203.0.113.2")}, nil
}

// webnodes adds two nodes that serve ports 80 and 443.
func webNodes(ts *testscript.TestScript, _ bool, _ []string) {
	for name, host := range map[string]string{"n2": "203.0.113.1", "n3": "203.0.113.2"} {
		clusterOf(ts).Node(fsm.Node{Name: name, Zone: "a", Traffic: host + ":7780", HTTP: host + ":80", HTTPS: host + ":443", ArtifactPlatform: "linux/amd64"})
	}
}

// statusOf adds the feature level to the status of a cluster with [webNodes].
func statusOf(c *httpapitest.Cluster) client.ClusterStatus {
	status := c.Status()
	if n, exists := c.State().Nodes.Get("n2"); exists && n.HTTP != "" {
		status.FeatureLevel = c.State().Level()
	}
	return status
}

// someInterpreters has php on no node, and ruby on one.
func someInterpreters(context.Context) map[string]map[string]bool {
	lacking := map[string]bool{"php": false, "ruby": false}
	return map[string]map[string]bool{"n1": lacking, "n2": lacking, "n3": {"php": false, "ruby": true}}
}
