package keyclients_test

import (
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/durablekeys/keyclients"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const port = 7707

func newDurableCluster() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n1"})
	c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
	return c
}

func TestAFormerOwnerIsAClientUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, path := newDurableCluster(), filepath.Join(t.TempDir(), "clients")
		open := func(node string) *keyclients.List { return keyclients.Open(node, port, path, slog.Default()) }
		want := func(when string, l *keyclients.List, s *fsm.State, hasClients bool) {
			t.Helper()
			if l.Update(s) != hasClients {
				t.Errorf("%s: want clients: %v", when, hasClients)
			}
		}

		first := open("n1")
		go first.Run(t.Context())
		want("without instances", first, c.State(), false)
		c.Run("lots", "lots-1", "n1", fsmtest.Address, fsm.Healthy)
		want("at another node", open("n2"), c.State(), false)
		want("with an owner", first, c.State(), true)
		synctest.Wait()

		c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}})
		c.Must(fsm.DeleteKeyspace{Keyspace: "lots-data"})
		want("after the keys and their data", first, c.State(), true)

		restarted := open("n1")
		want("after a restart, with an empty state", restarted, fsm.NewState(), true)
		want("after a restart", restarted, c.State(), true)

		c.Run("lots", "lots-2", "n1", fsmtest.Address, fsm.Healthy)
		c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "lots-1", State: fsm.Failed}}})
		want("after its replacement", restarted, c.State(), false)
	})
}
