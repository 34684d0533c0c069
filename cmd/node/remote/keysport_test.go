package remote_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// cutOff is a node that cannot learn the newest state.
type cutOff struct{ *wire }

var errCutOff = errors.New("no leader")

func (cutOff) StrongState(context.Context) (*fsm.State, error) { return nil, errCutOff }

// The node that decides, and the one that has the port, both have a state without durable keys.
func TestTheKeysPortIsFreeWhileNoInstanceMayUseIt(t *testing.T) {
	const port = 7707
	template := fsm.PutTemplate{Template: fsm.Template{Name: "pay", Driver: "process", Command: "/bin/true", Networking: &fsm.Networking{Port: port}}}
	durable := &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}

	for name, g := range map[string]fsm.Group{
		"a listener":       {Template: "web", Service: &fsm.Service{Listeners: []fsm.Listener{{Port: port}}}},
		"an internal port": {Template: "web", Service: &fsm.Service{Internal: &fsm.InternalListener{Port: port}}},
		"a fixed port":     {Template: "pay"},
	} {
		t.Run(name, func(t *testing.T) {
			g.Name = "pay"
			w, c := newWire(), fsmtest.New()
			c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			c.Node(fsm.Node{Name: "n2"})
			remote.NewPorts(w).Serve(keysListener{port: port}, keysListener{})
			admit := func(cluster remote.PortsCluster, others ...fsm.PutGroup) error {
				apply := fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{template}, Groups: append([]fsm.PutGroup{{Group: g}}, others...)}
				_, err := remote.NewPorts(cluster).Admit(t.Context(), apply)
				return err
			}
			wantRefusal := func(when string, want bool, others ...fsm.PutGroup) {
				t.Helper()
				err := admit(behind{w, c.State()}, others...)
				if (err != nil) != want || (want && !strings.Contains(err.Error(), "node n2 uses it for durable keys")) {
					t.Errorf("%s: %v", when, err)
				}
			}

			wantRefusal("without durable keys", false)
			wantRefusal("together with durable keys", true, fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", Service: durable}})
			if err := admit(cutOff{w}); !errors.Is(err, errCutOff) {
				t.Errorf("without the newest state: %v", err)
			}

			c.Group("lots", durable)
			wantRefusal("after durable keys", true)

			c.Run("lots", "lots-1", "n2", fsmtest.Address, fsm.Healthy)
			c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}})
			wantRefusal("while a former owner runs", true)

			c.Must(fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "lots-1", State: fsm.Failed}}})
			wantRefusal("after the last former owner", false)
		})
	}
}
