package volumes_test

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
	"github.com/pacelinehq/paceline/volumes"
)

// world is node n1 with its agent and its volumes, in virtual time. Group db mounts the volume data.
type world struct {
	*fsmtest.Cluster
	t       *testing.T
	store   *volumes.Store
	driver  *faultyDriver
	drivers []driver.Driver
	manager *volumes.Manager
	agent   *agent.Agent
	stop    func()
	// incarnation is that of the next process; the state has 1. elsewhere is what the other nodes have.
	incarnation uint64
	elsewhere   []client.VolumeDirectory
}

// faultyDriver is a driver whose engine and registry can be down.
type faultyDriver struct {
	*fake.Driver

	mu                   sync.Mutex
	engineDown, pullFail error
	checkFail            error
	specs                map[string]driver.Spec
	pause                pauseState
}

func (d *faultyDriver) set(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

func (d *faultyDriver) VolumeUsers(ctx context.Context, group string, volumes []driver.Volume) (users []string, err error) {
	users, _ = d.Driver.VolumeUsers(ctx, group, volumes)
	d.set(func() { err = d.engineDown })
	return users, err
}

func (d *faultyDriver) Prefetch(context.Context, driver.Spec) (err error) {
	d.set(func() { err = d.pullFail })
	return err
}

func (d *faultyDriver) spec(id string) (s driver.Spec) {
	d.set(func() { s = d.specs[id] })
	return s
}

func template(version string) fsm.PutTemplate {
	return fsm.PutTemplate{Template: fsm.Template{
		Name: "db", Driver: "process", Command: "/db", Args: []string{version}, Volumes: []fsm.VolumeMount{{Name: "data"}},
		Stop: &fsm.Stop{Signal: "INT", Timeout: fsm.Duration(time.Minute)},
	}}
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		d := &faultyDriver{specs: map[string]driver.Spec{}}
		d.Driver = fake.New("process", fake.Hooks{
			Start: func(_ context.Context, s driver.Spec) error {
				d.set(func() { d.specs[s.ID] = s })
				return nil
			},
			Check: func(context.Context, string) (err error) {
				d.set(func() { err = cmp.Or(d.checkFail, d.pause.checkError()) })
				return err
			},
			IgnoresStop: func(id string) bool { return strings.HasPrefix(id, "slow") },
		})

		w := &world{Cluster: fsmtest.New(), t: t, driver: d, drivers: []driver.Driver{d}, incarnation: 1}
		w.store = volumes.NewStore(filepath.Join(t.TempDir(), "volumes"))
		w.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		w.Node(fsm.Node{Name: "n1"})
		w.Must(template("1"), fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MaxSize: 1, Service: &fsm.Service{}}})

		w.start()
		defer func() { w.stop() }()
		test(t, w)
	})
}

func (w *world) start() {
	var a *agent.Agent
	m := volumes.NewManager(volumes.Config{
		Node: "n1", Incarnation: w.incarnation, Cluster: w.Cluster, Store: w.store, Drivers: w.drivers,
		Prefetch: func(ctx context.Context, group string, r fsm.Release) error { return a.Prefetch(ctx, group, r) },
		Survey:   func(context.Context) []client.NodeVolumes { return []client.NodeVolumes{{Directories: w.elsewhere}} },
	})
	a = agent.New(agent.Config{Node: "n1", Incarnation: w.incarnation, Cluster: w.Cluster, Drivers: w.drivers, Volumes: m})

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = a.Run(ctx) })

	w.manager = m
	w.agent = a
	w.stop = func() {
		cancel()
		wg.Wait()
		m.Close()
	}
	w.pass(time.Second)
}

func (w *world) restart() {
	w.stop()
	w.start()
}

// pass lets virtual time pass, and waits until nothing more happens.
func (w *world) pass(d time.Duration) {
	synctest.Sleep(d)
}

// sweep passes the time within which the agent compares everything.
func (w *world) sweep() { w.pass(11 * time.Second) }

// launch places an instance, and lets no time pass.
func (w *world) launch(id string) {
	g, _ := w.State().Groups.Get("db")
	w.Must(fsm.LaunchInstances{Group: "db", Term: fsmtest.Term, Release: g.Release(), Launches: []fsm.Launch{{ID: id, Node: "n1"}}})
	synctest.Wait()
}

// end stops an instance, and lets no time pass.
func (w *world) end(id string) {
	w.Must(fsm.StopInstances{Instances: []string{id}, Cause: "test"})
	synctest.Wait()
}

// plantOrphan starts something on the volume of which the state does not know.
func (w *world) plantOrphan(id string, like string) {
	s := w.driver.spec(like)
	s.ID = id
	_, err := w.driver.Start(w.t.Context(), s)
	must(w.t, err)
}

func (w *world) volume() (*fsm.VolumeSet, volumes.Identity) {
	vs, v, err := w.State().LookupVolume("db", "data")
	must(w.t, err)
	return vs, volumes.IdentityOf("db", v)
}

func (w *world) wantVolume(state fsm.VolumeState, reason string) {
	w.t.Helper()
	_, v, _ := w.State().LookupVolume("db", "data")
	if v.State != state || !strings.Contains(v.Reason, reason) {
		w.t.Fatalf("the volume is %s (%s), want %s (%s)", v.State, v.Reason, state, reason)
	}
}

func (w *world) want(id string, state fsm.InstanceState, reason string) {
	w.t.Helper()
	row, err := w.State().Instances.Lookup(id)
	must(w.t, err)
	if row.State != state || !strings.Contains(row.Reason, reason) {
		w.t.Fatalf("%s is %s (%s), want %s (%s)", id, row.State, row.Reason, state, reason)
	}
}

func (w *world) wantNoLaunch(id string) {
	w.t.Helper()
	if w.driver.Launches()[id] > 0 {
		w.t.Fatalf("%s was launched", id)
	}
}
