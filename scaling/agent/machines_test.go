package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// provisioner is a driver of machines with the faults of a remote one.
type provisioner struct {
	*fake.Driver
	hangs, forgets, losesAnswers, neverBoots atomic.Bool
	stops                                    atomic.Int32
}

func (p *provisioner) List(ctx context.Context) ([]driver.Status, error) {
	if p.hangs.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if p.forgets.Load() {
		return nil, nil
	}
	list, err := p.Driver.List(ctx)
	if p.neverBoots.Load() {
		for k := range list {
			list[k].Address = ""
		}
	}
	return list, err
}

func (p *provisioner) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	_, _ = p.List(ctx)
	st, err := p.Driver.Start(ctx, s)
	if p.losesAnswers.Load() {
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "provisioner", "", "does not answer")
	}
	st.Address = "" // it boots
	return st, err
}

func (p *provisioner) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	p.stops.Add(1)
	return p.Driver.Stop(ctx, id, s)
}

// withMachines runs a test in which both nodes have the driver webhook. Only the first has an agent.
func withMachines(t *testing.T, test func(*world, *provisioner)) {
	inBubble(t, func(t *fsm.Template) { t.Driver = fsm.DriverWebhook }, func(w *world) {
		w.stop()
		w.driver = fake.New(fsm.DriverWebhook, fake.Hooks{Check: w.onCheck})
		p := &provisioner{Driver: w.driver}
		w.drivers = append(w.drivers, p)
		w.Must(withWebhook(node, epoch), withWebhook("n2", 1))
		w.start()
		test(w, p)
		w.onceEach()
	})
}

func withWebhook(name string, incarnation uint64) fsm.Command {
	return fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: incarnation, Drivers: []string{fsm.DriverWebhook}}}
}

// order starts a machine as another node would.
func (w *world) order(id string) {
	if _, err := w.driver.Start(w.t.Context(), driver.Spec{ID: id, Term: 1}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) wantRuns(id string, want bool) {
	w.t.Helper()
	if w.runs(id) != want {
		w.t.Errorf("%s runs: %t, want %t", id, !want, want)
	}
}

func TestMachinesAreTakenOverAtEveryStep(t *testing.T) {
	for _, loss := range []fsm.Command{
		fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1}, fsm.DrainNode{Node: "n2", Drain: true}, fsm.RemoveNode{Node: "n2"},
		fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 2}},
	} {
		withMachines(t, func(w *world, p *provisioner) {
			for _, id := range []string{"planned", "claimed", "ordered"} {
				w.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: id, Node: "n2"}}})
			}
			w.Must(fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "claimed", State: fsm.Starting}, {ID: "ordered", State: fsm.Starting}}})
			w.order("ordered")
			for _, id := range []string{"running", "draining"} {
				w.Run("web", id, "n2", "10.0.0.9:80", fsm.Healthy)
				w.order(id)
			}
			w.Drain("draining", "")
			w.pass(15 * time.Minute)
			w.wantRuns("draining", true)
			w.Must(loss)
			w.pass(2 * time.Minute)
			for _, id := range []string{"planned", "ordered", "running"} {
				if row := w.want(t, id, fsm.Running, fsm.Healthy); row.Node != node || row.Address == "" || !w.runs(id) {
					t.Errorf("after %s: %+v", loss.Name(), row)
				}
			}
			w.want(t, "draining", fsm.Stopped, fsm.Unknown)
			w.want(t, "claimed", fsm.Failed, fsm.Unknown)
			if n := p.stops.Load(); n != 2 {
				t.Errorf("%d stops, want one for the drained machine and one that blocks a late start", n)
			}
			w.order("claimed") // a provisioner that takes it anyway
			w.pass(time.Minute)
			w.wantRuns("claimed", false)
		})
	}
}

func TestMachinesOutliveANodeThatIsCutOff(t *testing.T) {
	withMachines(t, func(w *world, _ *provisioner) {
		w.setSick("a", errors.New("no route"))
		w.launch("a")
		w.pass(5 * time.Second)
		w.set(func(c *cluster) { c.cut = errors.New("cut off") })
		w.pass(5 * time.Minute)
		w.Must(fsm.NodeDown{Node: node, Incarnation: epoch, Term: 1})
		w.set(func(c *cluster) { c.cut = nil })
		w.pass(15 * time.Minute)
		w.want(t, "a", fsm.Running, fsm.Unknown)
		w.wantRuns("a", true)

		w.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1}) // no node is left for it
		w.want(t, "a", fsm.Running, fsm.Unknown)
		w.Must(withWebhook(node, epoch))
		w.pass(time.Minute)
		w.want(t, "a", fsm.Failed, fsm.Unknown) // now the verdict counts
		w.wantRuns("a", false)
	})
}

func TestMachinesThatNobodyWantsEnd(t *testing.T) {
	withMachines(t, func(w *world, p *provisioner) {
		p.losesAnswers.Store(true)
		w.launch("a")
		w.order(nobodys)
		w.pass(time.Minute)
		w.want(t, "a", fsm.Failed, fsm.Unknown)
		w.wantRuns("a", false)
		w.wantRuns(nobodys, true)
		w.set(func(c *cluster) { c.cut = errors.New("cut off") })
		w.pass(15 * time.Minute)
		w.wantRuns(nobodys, true) // this node's state may be old
		w.set(func(c *cluster) { c.cut = nil })
		w.pass(time.Minute)
		if st, listed, _ := driver.Find(t.Context(), p, nobodys); listed {
			t.Errorf("it is still there: %+v", st)
		}
	})
}

func TestMachinesSurviveTheirProvisioner(t *testing.T) {
	withMachines(t, func(w *world, p *provisioner) {
		w.launch("a", "b")
		w.pass(time.Minute)
		p.End("b", driver.Exit{Note: "reclaimed"}, "")
		w.pass(5 * time.Second)
		w.want(t, "b", fsm.Failed, fsm.Unknown)
		p.forgets.Store(true)
		w.pass(15 * time.Minute)
		p.hangs.Store(true)
		w.launch("1", "2", "3", "4", "5", "6", "7", "8")
		w.pass(time.Minute)
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "local", Driver: "fake"}}, fsm.PutGroup{Group: fsm.Group{Name: "local", Template: "local", MaxSize: 1}},
			fsm.LaunchInstances{Group: "local", Term: 1, Launches: []fsm.Launch{{ID: "local", Node: node}}})
		w.pass(time.Second)
		w.want(t, "local", fsm.Running, fsm.Healthy)
		w.want(t, "a", fsm.Running, fsm.Healthy)
	})
}

func TestMachinesSurviveARestore(t *testing.T) {
	withMachines(t, func(w *world, _ *provisioner) {
		w.Run("web", "a", "n2", "10.0.0.9:80", fsm.Healthy)
		w.order("a")
		snapshot := w.State()
		w.Must(fsm.RemoveNode{Node: "n2"})
		for cmd := range snapshot.RestoreCommands() {
			w.Must(cmd)
		}
		w.pass(time.Minute)
		w.wantRuns("a", true)
		w.Must(fsm.RemoveNode{Node: node})
		w.want(t, "a", fsm.Lost, fsm.Unknown)
	})
}

func TestMachineThatNeverBootsBlamesItsVersion(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		withMachines(t, func(w *world, p *provisioner) {
			p.neverBoots.Store(true)
			w.launch("a")
			w.pass(9*time.Minute + 30*time.Second)
			p.forgets.Store(forgotten)
			w.pass(40 * time.Second)
			if row := w.want(t, "a", fsm.Failed, fsm.Unknown); row.NodeFault != forgotten {
				t.Errorf("forgotten: %t, the node's fault: %t", forgotten, row.NodeFault)
			}
		})
	}
}

func TestMachineComesBackToANodeThatStillClaimsIt(t *testing.T) {
	withMachines(t, func(w *world, _ *provisioner) {
		w.set(func(c *cluster) { c.cut = errors.New("cut off") })
		w.launchAndWait("a")
		w.set(func(c *cluster) { // the agent sees all of this at once
			w.Must(fsm.NodeDown{Node: node, Incarnation: epoch, Term: 1})
			w.order("a")
			w.Must(fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{
				{ID: "a", State: fsm.Starting}, {ID: "a", State: fsm.Running, Address: "10.0.0.9:80", Incarnation: 1},
			}}, fsm.DrainNode{Node: "n2", Drain: true}, withWebhook(node, epoch))
			c.cut = nil
		})
		w.pass(time.Minute)
		w.want(t, "a", fsm.Running, fsm.Healthy)
		w.wantRuns("a", true)
	})
}
