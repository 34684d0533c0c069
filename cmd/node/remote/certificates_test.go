package remote_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// namedNodes is a cluster whose nodes behave as their names say.
type namedNodes struct{ *wire }

func (c namedNodes) Call(ctx context.Context, node, method string, request []byte) ([]byte, error) {
	switch {
	case strings.HasPrefix(node, "frozen"):
		<-ctx.Done()
		return nil, ctx.Err()
	case node == "old":
		return nil, fsm.Errorf(fsm.Unavailable, "method", method, "is not known to this node")
	case node == "behind":
		return []byte("{}"), nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return c.handlers[method](ctx, request)
}

func TestCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		wantPrints := map[string]map[string]string{"behind": {}, "old": nil, "served": {"a.example": "ab12"}}
		for i := range 20 {
			wantPrints[fmt.Sprint("frozen", i)] = nil
		}
		for name := range wantPrints {
			c.Node(fsm.Node{Name: name, HTTPS: "192.0.2.1:443"})
		}
		c.Node(fsm.Node{Name: "frozen-http", HTTP: "192.0.2.1:80"})
		c.Node(fsm.Node{Name: "plain", HTTP: "192.0.2.1:80"})
		c.Node(fsm.Node{Name: "worker"})
		c.Node(fsm.Node{Name: "down", HTTP: "192.0.2.1:80", HTTPS: "192.0.2.1:443"})
		c.Must(fsm.NodeDown{Node: "down", Incarnation: 1, Term: fsmtest.Term})

		nodes := remote.NewCertificates(namedNodes{&wire{state: c.State(), handlers: map[string]remote.Handler{}}})
		nodes.Serve(local{})
		if got := nodes.Fingerprints(t.Context(), []string{"a.example"}); !reflect.DeepEqual(got, wantPrints) {
			t.Errorf("the fingerprints are %v, want %v", got, wantPrints)
		}

		for token, want := range map[string][]string{"tok": {"frozen-http"}, "next": {"frozen-http", "plain"}} {
			got := nodes.Lacking(t.Context(), "a.example", fsm.Challenge{Type: fsm.ChallengeHTTP, Token: token})
			if !slices.Equal(got, want) {
				t.Errorf("%v lack the token %q, want %v", got, token, want)
			}
		}

		var hosts []string
		for i := range 2001 {
			hosts = append(hosts, fmt.Sprint(i))
		}
		if got := len(nodes.Fingerprints(t.Context(), hosts)["served"]); got != len(hosts) {
			t.Errorf("got %d of %d hosts", got, len(hosts))
		}
	})
}
