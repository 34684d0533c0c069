package remote

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// certificatesTimeout bounds a question to all nodes, so that a frozen one delays it only that long.
	certificatesTimeout = time.Second
	// maxHostsPerCall keeps a request and its response well below the size of a frame.
	maxHostsPerCall = 2000
)

// CertificateSource is what this node presents to clients and to the CA.
type CertificateSource interface {
	// Fingerprint identifies the certificate that the node serves for a host. It returns "" for none.
	Fingerprint(host string) string
	// ChallengeToken returns the token of the challenge that the node answers for a host, or "".
	ChallengeToken(host string) string
}

// HostTLS is what one node has for one host.
type HostTLS struct {
	// Fingerprint identifies the certificate that the node serves; empty for none.
	Fingerprint string `json:"fingerprint,omitempty"`
	// Token belongs to the challenge that the node answers; empty for none.
	Token string `json:"token,omitempty"`
}

// nodeTLS is one node's response.
type nodeTLS struct {
	Node string
	// Hosts omits the hosts for which the node has nothing. It is nil if the node did not respond.
	Hosts map[string]HostTLS
}

// Certificates asks the nodes which certificates they serve, and which challenges they answer.
type Certificates struct{ cluster Cluster }

// NewCertificates returns the client.
func NewCertificates(c Cluster) *Certificates { return &Certificates{cluster: c} }

// Serve responds for this node. The source is nil on a node without an HTTP or HTTPS listener.
func (c *Certificates) Serve(source CertificateSource) {
	callCertificates.Serve(c.cluster, func(_ context.Context, hosts []string) (map[string]HostTLS, error) {
		found := map[string]HostTLS{}
		if source == nil {
			return found, nil
		}

		for _, host := range hosts {
			has := HostTLS{Fingerprint: source.Fingerprint(host), Token: source.ChallengeToken(host)}
			if has != (HostTLS{}) {
				found[host] = has
			}
		}
		return found, nil
	})
}

// Fingerprints returns, by node and host, the fingerprints of the certificates that the nodes serve. It has every node
// that is not down and has an HTTPS listener; a node that did not respond has a nil map.
func (c *Certificates) Fingerprints(ctx context.Context, hosts []string) map[string]map[string]string {
	byNode := map[string]map[string]string{}
	for _, n := range c.ask(ctx, hosts, func(n *fsm.Node) bool { return n.HTTPS != "" }) {
		var byHost map[string]string
		if n.Hosts != nil {
			byHost = map[string]string{}
		}
		for host, has := range n.Hosts {
			if has.Fingerprint != "" {
				byHost[host] = has.Fingerprint
			}
		}
		byNode[n.Node] = byHost
	}
	return byNode
}

// Lacking returns the nodes that have the listener for a challenge's type, but do not answer it yet or did not respond.
func (c *Certificates) Lacking(ctx context.Context, host string, challenge fsm.Challenge) (nodes []string) {
	listens := func(n *fsm.Node) bool { return n.HTTPS != "" }
	if challenge.Type == fsm.ChallengeHTTP {
		listens = func(n *fsm.Node) bool { return n.HTTP != "" }
	}

	for _, n := range c.ask(ctx, []string{host}, listens) {
		if n.Hosts[host].Token != challenge.Token {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

// ask asks the chosen nodes that are not down. Draining nodes count, because they still accept traffic. It asks all at
// once: with a limit, frozen nodes could use up the time of the others.
func (c *Certificates) ask(ctx context.Context, hosts []string, chosen func(*fsm.Node) bool) []nodeTLS {
	ctx, cancel := context.WithTimeout(ctx, certificatesTimeout)
	defer cancel()

	var nodes []nodeTLS
	for name, row := range c.cluster.State().Nodes.All() {
		if row.State != fsm.NodeStateDown && chosen(row) {
			nodes = append(nodes, nodeTLS{Node: name})
		}
	}

	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() { nodes[i].Hosts = c.askNode(ctx, nodes[i].Node, hosts) })
	}
	wg.Wait()
	return nodes
}

// askNode asks one node about all hosts, in as many calls as that takes. It returns nil if a call fails.
func (c *Certificates) askNode(ctx context.Context, node string, hosts []string) map[string]HostTLS {
	found := map[string]HostTLS{}
	for some := range slices.Chunk(hosts, maxHostsPerCall) {
		response, err := callCertificates.Ask(ctx, c.cluster.Call, node, some)
		if err != nil {
			return nil
		}
		maps.Copy(found, response)
	}
	return found
}
