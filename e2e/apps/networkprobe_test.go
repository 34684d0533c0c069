//go:build linux

package apps_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	outsiderAddress = "203.0.113.254"
	paymentLogs     = "*-payments.log"
	forgedTask      = `{"kind": "task", "id": "forged", "key": "forged", "body": {"total": 500}}`

	// connectTimeout is how long a port may be silent. The kernel accepts connections, so a busy program does not matter.
	connectTimeout = 2 * time.Second
	// forgeryTimeout bounds the wait at a port that does not speak HTTP.
	forgeryTimeout = 10 * time.Second
	visitTimeout   = 20 * time.Second
)

// listPorts prints "PROTOCOL PORT" for each listening or published port. It omits UDP on loopback, because a datagram
// for such a port may pass the firewall, and still reaches no socket.
const listPorts = `{
		ss -Htuln | awk '$1 == "tcp" || $5 !~ /^(127\.|\[::1\])/ { print $1, $5 }'
		docker ps -q | xargs -r -n 1 docker port | sed 's|.*/||; s| ->||'
	} | sed 's/ .*:/ /' | sort -u`

// Neither WireGuard nor gossip responds to an unknown sender. So a table without a verdict records the ports of the
// outsider's datagrams that have passed the firewall.
const (
	recordDatagrams = `nft 'add table ip probe
		add set ip probe ports { type inet_service; flags dynamic; size 1024; }
		add chain ip probe input { type filter hook input priority 100; }
		add rule ip probe input ip saddr ` + outsiderAddress + ` add @ports { udp dport }'`
	listDatagrams = `nft list set ip probe ports | sed -n '/elements/,$p'; nft delete table ip probe`
)

// checkProbe expects that the outsider reaches only SSH, the proxy, the API and WireGuard, and can charge nothing.
func (c *publicCluster) checkProbe(t *testing.T) {
	want := []string{"public tcp 22", "public tcp 443", "public tcp 7700", "public tcp 7780", "public tcp 80", "udp 51820"}
	for _, m := range c.machines {
		if got := c.probe(t, m); !slices.Equal(got, want) {
			t.Errorf("the outsider reaches %q of %s, want %q", got, m.name, want)
		}
	}

	if c.isForgeryCharged(t) {
		t.Error("a forged task was charged")
	}
}

// checkProbeWithoutTable is the control of checkProbe. Each machine has a member of the set, whose ports are published.
func (c *publicCluster) checkProbeWithoutTable(t *testing.T) {
	m := c.machines[0]
	m.run(t, "nft delete table inet paceline")

	got := c.probe(t, m)
	for _, pattern := range []string{"public tcp 7701", "udp 7702", "public tcp 9000", "private tcp 2????"} {
		matches := func(port string) bool {
			isMatch, _ := path.Match(pattern, port) // the patterns are valid
			return isMatch
		}
		if !slices.ContainsFunc(got, matches) {
			t.Errorf("without the table, the probe finds only %q, and not %q", got, pattern)
		}
	}

	if !c.isForgeryCharged(t) {
		t.Error("without the table, the forged task is not charged either")
	}
}

func (c *publicCluster) isForgeryCharged(t *testing.T) bool {
	charges, err := c.readFiles(paymentLogs)
	must(t, err)
	return bytes.Contains(charges, []byte("forged"))
}

// portProbe is an attempt to reach a port at one of a machine's addresses.
type portProbe struct{ side, address, protocol, port string }

// probe returns the sorted ports of a machine that the outsider reaches. It sends a forged task to each that accepts.
func (c *publicCluster) probe(t *testing.T, m *publicMachine) (reached []string) {
	var ports string
	c.await(t, "the ports of "+m.name, func() (err error) { // a container may end while they are listed
		ports, err = m.try(listPorts)
		return err
	})

	var probes []portProbe
	for line := range strings.Lines(ports) {
		protocol, port, _ := strings.Cut(strings.TrimSpace(line), " ")
		probes = append(probes, portProbe{"public", m.public, protocol, port}, portProbe{"private", m.private, protocol, port})
	}

	var mu sync.Mutex
	m.run(t, recordDatagrams)
	must(t, inParallel(probes, func(p portProbe) error {
		isAccepted, err := c.knock(p)
		if isAccepted {
			mu.Lock()
			defer mu.Unlock()
			reached = append(reached, p.side+" tcp "+p.port)
		}
		return err
	}))

	for _, port := range regexp.MustCompile(`\d+`).FindAllString(m.run(t, listDatagrams), -1) {
		reached = append(reached, "udp "+port)
	}
	slices.Sort(reached)
	t.Logf("%d probes of %s reach %q", len(probes), m.name, reached)
	return reached
}

// knock sends the forged task to a port, and reports whether a TCP connection was accepted.
func (c *publicCluster) knock(p portProbe) (isAccepted bool, err error) {
	address := net.JoinHostPort(p.address, p.port)
	conn, err := c.dialFromOutside(c.hosts.ctx, p.protocol, address)
	if err != nil {
		return false, c.hosts.ctx.Err()
	}
	defer conn.Close() //nolint:errcheck // only a probe

	if p.protocol == "udp" {
		_, err = io.WriteString(conn, forgedTask)
		return false, err
	}
	_, _ = c.send("http://"+address+"/orders/forged", "", forgedTask, forgeryTimeout) // the provider's log has the outcome
	return true, nil
}

func (c *publicCluster) dialFromOutside(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
	err = c.hosts.InNetwork(func() (err error) {
		conn, err = (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, protocol, address)
		return err
	})
	return conn, err
}

func (c *publicCluster) outsiderClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: c.dialFromOutside, DisableKeepAlives: true}}
}

// send returns the body of a successful response to the outsider. A request with a body is a POST.
func (c *publicCluster) send(url, host, body string, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(c.hosts.ctx, timeout)
	defer cancel()

	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Host = cmp.Or(host, req.Host)
	req.Header = http.Header{"Cookie": {visitorCookie}, "Content-Type": {"application/json"}}

	resp, err := c.outsiderClient().Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // only read

	got, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %.300q", url, resp.Status, got)
	}
	return string(got), err
}
