package node

import (
	"net"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/routing/cert/acme"
)

// newACME registers the leader's task that orders, renews and imports certificates.
func (n *Node) newACME() error {
	metrics, err := acme.NewMetrics(n.reg)
	if err != nil {
		return err
	}

	loop := &acme.Loop{
		Cluster: n.cluster, Nodes: n.remote.certificates, Transport: acmeTransport(n.env),
		UserAgent: "paceline/" + n.cfg.Version, Metrics: metrics, Log: n.log,
	}
	n.cluster.WhileLeader("certificates", loop.Run)
	return nil
}

// acmeTransport keeps a node in a test binary or on a simulated network from reaching a real CA, whatever its settings
// say. No test has to ask for that, so none can forget to.
func acmeTransport(env Environment) *http.Transport {
	if testing.Testing() || env.Network != nil {
		return acme.LoopbackTransport(new(net.Dialer).DialContext)
	}
	return acme.InternetTransport()
}
