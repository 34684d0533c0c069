//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"syscall"
	"testing"

	"github.com/miekg/dns"
)

// nothing is a body by which a node says that something does not exist.
var nothing = regexp.MustCompile(`^(\[\]|\{\})\s*$|"(items|endpoints)":\[\]`)

// pathsOfWeb are the reads that tell of the group web and its instances.
var pathsOfWeb = []string{
	"/v1/groups/web", "/v1/groups", "/v1/groups/web/instances", "/v1/services", "/v1/services/web?passing=true",
	"/v1/discovery/prometheus", "/v1/health/service/web?passing", "/v1/catalog/services",
}

// findings are the answers of a node that was asked about web while it lived.
type findings struct {
	found, unsure int
	denied        []string // that there is nothing, which is false
}

// look asks a node in every way that there is. One that is starting may refuse.
func (r *findings) look(t testing.TB, n *node) {
	t.Helper()
	for _, path := range pathsOfWeb {
		r.get(t, n, "http://"+n.api()+path, "")
	}
	r.get(t, n, "http://"+n.traffic()+"/whoami", "web.test")
	m, err := dns.Exchange(new(dns.Msg).SetQuestion("web.paceline.", dns.TypeA), n.dns())
	switch {
	case err != nil || m.Rcode == dns.RcodeServerFailure:
		r.unsure++
	case len(m.Answer) == 0:
		r.denied = append(r.denied, "DNS: "+dns.RcodeToString[m.Rcode])
	default:
		r.found++
	}
}

func (r *findings) get(t testing.TB, n *node, url, host string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must(t, err)
	req.Host = host
	resp, err := n.http.Do(req)
	if err != nil {
		r.unsure++
		return
	}
	body, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusOK && nothing.Match(body):
		r.denied = append(r.denied, fmt.Sprintf("%s: %d %.80s", url, resp.StatusCode, body))
	case err != nil || resp.StatusCode != http.StatusOK:
		r.unsure++
	default:
		r.found++
	}
}

func (r *findings) report(t testing.TB) {
	t.Helper()
	t.Logf("%d answers with what there is, %d without an answer, %d false ones", r.found, r.unsure, len(r.denied))
	if len(r.denied) > 0 {
		t.Errorf("a node says that there is nothing, %d times; first: %s", len(r.denied), r.denied[0])
	}
}

// withDNS is a fleet with the service web whose nodes answer DNS as well.
func withDNS(t testing.TB) *fleet {
	t.Helper()
	f := newFleet(t, 3)
	for _, n := range f.nodes {
		n.flags = []string{"--dns-addr", n.dns()}
	}
	f.startAll()
	f.whole()
	services(t, f)
	return f
}

// TestStartAlone kills all nodes and starts one: without a quorum it still finds
// the instances, which live, in every way that clients have.
func TestStartAlone(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := withDNS(t)
	for _, n := range f.nodes {
		n.kill()
	}
	var r findings
	for _, n := range f.nodes {
		n.start()
		eventually(t, settleDeadline, n.name+" finding what lives", func() error {
			before := r.found
			if r.look(t, n); r.found-before < len(pathsOfWeb)+2 { // the proxy and DNS are asked as well
				return errors.New("it does not find all")
			}
			return nil
		})
		if n != f.nodes[2] {
			n.kill()
		}
	}
	r.report(t)
	f.nodes[0].start()
	f.nodes[1].start()
	f.whole()
}

// TestRestartsTellTheTruth restarts nodes under load, and asks each from its
// first moment until it is ready.
func TestRestartsTellTheTruth(t *testing.T) {
	full(t)
	f := withDNS(t)
	l := begin(t, f)
	var r findings
	defer r.report(t) // also when a node does not come back
	for i := range repeats(6, 200) {
		n := f.nodes[i%len(f.nodes)]
		l.hit(n)
		n.stop([]syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[i/3%2])
		l.goesOn(5)
		n.start()
		eventually(t, settleDeadline, n.name+" being ready", func() error {
			r.look(t, n)
			return n.ready()
		})
		l.heal(n)
	}
	l.finish(true)
}
