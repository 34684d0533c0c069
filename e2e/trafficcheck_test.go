//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestTrafficCheck takes instances out of the proxy and out of discovery by their traffic check, and brings one back.
// None of them is replaced, and a rollout does not wait for the check if no old instance passes.
func TestTrafficCheck(t *testing.T) {
	t.Parallel()
	inCI(t)

	f := running(t, 1)
	n := f.nodes[0]
	f.cli("deploy", "shop", "--command", fsm.SampleCommand, "--route", "--traffic-check-http", "/healthz", "--bake", "0s", "--min", "2", "--max", "2")
	instances, ids := f.active("shop"), f.ids("shop")
	a, b := instances[0], instances[1]
	f.wantTrafficAt(n, a.ID, b.ID)

	n.postTo(a.Address, "/fail")
	f.wantTrafficAt(n, b.ID)
	if out := f.cli("instance", "list"); !regexp.MustCompile(a.ID + ` .* healthy +failing`).MatchString(out) {
		t.Errorf("the list does not show the result:\n%s", out)
	}

	n.postTo(b.Address, "/fail")
	f.wantTrafficAt(n)
	n.postTo(a.Address, "/recover")
	f.wantTrafficAt(n, a.ID)
	if now := f.ids("shop"); !slices.Equal(now, ids) {
		t.Errorf("the instances %v are now %v", ids, now)
	}

	n.postTo(a.Address, "/fail")
	f.wantTrafficAt(n)
	f.cli("deploy", "shop", "--traffic-check-http", "/never")
	f.converged("shop")
	for _, i := range f.active("shop") {
		if !i.IsControl() && (i.Version != 2 || i.Traffic != fsm.CheckFailing) {
			t.Errorf("after the rollout: %+v", i)
		}
	}
}

// postTo sends a request straight to an instance of the sample application.
func (n *node) postTo(address, path string) {
	t := n.f.t
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+path, nil)
	must(t, err)
	resp, err := n.http.Do(req)
	must(t, err)
	must(t, resp.Body.Close())
}

// wantTrafficAt waits until discovery lists exactly these instances of the group shop, and the proxy uses exactly these.
func (f *fleet) wantTrafficAt(n *node, want ...string) {
	t := f.t
	t.Helper()
	all := f.ids("shop")

	eventually(t, settleDeadline, fmt.Sprint("traffic at ", want), func() error {
		listed := getAs(t, n, "", "/v1/services/shop?passing=true")
		responses, err := n.whoResponds()
		if err != nil {
			return err
		}

		for _, id := range all {
			isListed, isUsed, isWanted := strings.Contains(listed, id), strings.Contains(responses, id), slices.Contains(want, id)
			if isListed != isWanted || isUsed != isWanted {
				return fmt.Errorf("%s is listed: %t, and is used: %t", id, isListed, isUsed)
			}
		}
		return nil
	})
}

// whoResponds returns the responses to some requests at the node's proxy. Each names its instance.
func (n *node) whoResponds() (responses string, _ error) {
	for range 10 {
		req, err := http.NewRequestWithContext(n.f.t.Context(), http.MethodGet, "http://"+n.traffic()+"/whoami", nil)
		if err != nil {
			return "", err
		}
		resp, err := n.http.Do(req)
		if err != nil {
			return "", err
		}
		body, err := readAll(resp.Body, nil)
		if err != nil {
			return "", err
		}

		responses += string(body)
		if resp.StatusCode == http.StatusServiceUnavailable { // the proxy has waited for an instance already
			break
		}
	}
	return responses, nil
}
