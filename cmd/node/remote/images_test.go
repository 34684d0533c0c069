package remote_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// engines is a cluster whose nodes are named after what their engines do.
type engines struct {
	state *fsm.State

	mu   sync.Mutex
	kept []string
}

func (e *engines) State() *fsm.State             { return e.state }
func (e *engines) Handle(string, remote.Handler) {}

func (e *engines) Call(ctx context.Context, node, method string, _ []byte) ([]byte, error) {
	switch {
	case node == "frozen":
		<-ctx.Done()
		return nil, ctx.Err()
	case node == "disallowing":
		return nil, fsm.Errorf(fsm.Forbidden, "image", "", "is not allowed").WithHint("allow it")
	case method == "image":
		return []byte("public-pin"), nil
	case method == "image-login":
		return []byte("private-pin"), nil
	case method == "image-keep":
		e.mu.Lock()
		defer e.mu.Unlock()
		e.kept = append(e.kept, node)
	case node == "built", node == "copied":
		return fmt.Appendf(nil, `{"content":"same","pin":%q}`, node), nil
	case node == "other-build":
		return []byte(`{"content":"other","pin":"other"}`), nil
	}
	return []byte("{}"), nil
}

func TestImageErrorKeepsItsHint(t *testing.T) {
	cluster := fsmtest.New()
	cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "disallowing", Incarnation: 1, Drivers: []string{fsm.DriverDocker}}})

	_, err := remote.NewImages(&engines{state: cluster.State()}).ResolveImage(t.Context(), "a.test/web:1")
	if e, ok := errors.AsType[*fsm.Error](err); !ok || e.Kind != fsm.Invalid || e.Hint != "allow it" {
		t.Errorf("%#v", err)
	}
}

func TestLocalImageOnAnyNodeComesFirst(t *testing.T) {
	login := &fsm.Secret{}
	for _, c := range []struct {
		nodes, image string
		login        *fsm.Secret
		want, kept   string
	}{
		{"bare built copied other-build frozen", "shop/web:1", nil, "built", "built copied"},
		{"bare built", "shop/web:1", login, "built", "built"},
		{"bare disallowing", "shop/web:1", nil, "public-pin", ""},
		{"bare frozen", "shop/web:1", nil, "node frozen or its Docker engine is not responding", ""},
		{"bare down", "shop/web:1", nil, "node down or its Docker engine is not responding", ""},
		{"bare down frozen", "shop/web:1", login, "private-pin", ""},
		{"bare down frozen", "a.test/web:1", nil, "public-pin", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := fsmtest.New()
			for name := range strings.FieldsSeq(c.nodes) {
				cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{fsm.DriverDocker}}})
				if name == "down" {
					cluster.Must(fsm.NodeDown{Node: name, Incarnation: 1, Term: fsmtest.Term})
				}
			}

			e := &engines{state: cluster.State()}
			pin, err := remote.NewImages(e).ResolvePrivateImage(t.Context(), c.image, c.login)
			refused := err != nil && strings.Contains(err.Error(), c.want)

			slices.Sort(e.kept)
			if (pin != c.want && !refused) || strings.Join(e.kept, " ") != c.kept {
				t.Errorf("%+v: got %q, %v; kept on %q", c, pin, err, e.kept)
			}
		})
	}
}
