//go:build linux

package docker_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// brokenNames has a directory that cannot exist. Only the instance "member" depends on them.
type brokenNames struct{ isWanted bool }

func (*brokenNames) NetworkOf(id string) (string, bool)  { return "project.shop", id == "member" }
func (*brokenNames) OwnNames(string) []string            { return nil }
func (*brokenNames) Dir() string                         { return os.DevNull }
func (*brokenNames) Await(context.Context, string) error { return nil }

func (b *brokenNames) Networks() map[string]map[string]string {
	if !b.isWanted {
		return nil
	}
	return map[string]map[string]string{"project.shop": {"db": "shop-db"}}
}

func TestOnlyProjectsDependOnHostNames(t *testing.T) {
	n, names := open(t), &brokenNames{isWanted: true}
	n.cfg.HostNames = names
	n.reopen(t)
	t.Cleanup(func() {
		names.isWanted = false
		must(t, n.UpdateHostNames(context.Background()))
	})

	_, err := n.Start(t.Context(), app("member", ""))
	wantError(t, err, fsm.Unavailable, "cannot get the host names of its project")
	if !errors.Is(err, driver.ErrNotBegun) {
		t.Errorf("a container that was never started may have begun: %v", err)
	}

	n.run(t, app("linked", ""))
}

func TestASubnetThatIsHeldButNotListedIsAvoided(t *testing.T) {
	var first, second atomic.Value // the engine holds the first two subnets that it is asked for
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/networks/create" {
			_, _ = io.WriteString(w, "[]")
			return
		}

		var request network.CreateRequest
		_ = json.NewDecoder(r.Body).Decode(&request)
		subnet := request.IPAM.Config[0].Subnet
		for _, held := range []*atomic.Value{&first, &second} {
			held.CompareAndSwap(nil, subnet)
			if subnet == held.Load() {
				w.WriteHeader(http.StatusForbidden)
				_, _ = io.WriteString(w, `{"message":"Pool overlaps with other one on this address space"}`)
				return
			}
		}
		_, _ = io.WriteString(w, "{}")
	}))

	must(t, docker.CreateNetwork(n.Driver, t.Context(), "shop"))
}
