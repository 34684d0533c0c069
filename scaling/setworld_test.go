package scaling_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// The members of the set, and how their versions may behave beyond good and exits.
const (
	db1, db2, db3  = "shop-db1", "shop-db2", "shop-db3"
	neverCatchesUp = "never catches up"
)

var members = []string{db1, db2, db3}

// catchUpTime is longer than the bake time, so that each of the two holds the next stop back in some test.
const catchUpTime = 15 * time.Second

// setWorld plays the reconciler and the nodes of a replicated database, second by second. Each member begins on the node
// with its number, and db1 is the primary.
type setWorld struct {
	*cluster
	writeChecks
	t   *testing.T
	id  func() string
	now time.Time
	// edit changes each version of the templates; it may be nil.
	edit     func(*fsm.Template)
	versions int
	// crashing is a member all of whose instances exit, unless they have the newest version; "*" stands for all members.
	crashing string
	// silent nodes report nothing, and avoid is what the reconciler has found out about them.
	silent  map[string]bool
	avoid   map[string]string
	primary string
	// stopped lists the members whose healthy instance a plan has stopped, and failovers counts the changes of primary.
	stopped   []string
	failovers int
}

func privateNode(name, zone string) fsm.RegisterNode {
	c := node(name, zone, 16)
	c.Node.PrivateInstances = new(true)
	return c
}

// newUnstartedSet returns a set that has been applied, on three nodes.
func newUnstartedSet(t *testing.T, behaviour string, edit func(*fsm.Template)) *setWorld {
	w := &setWorld{cluster: newCluster(), t: t, id: newIDs(), edit: edit, silent: map[string]bool{}}
	w.now = w.State().Time()
	w.Clock = func() time.Time { return w.now }
	w.must(t, privateNode("n1", "a"), privateNode("n2", "b"), privateNode("n3", "c"))
	w.deploy(behaviour)
	return w
}

func newSetWorld(t *testing.T, edit func(*fsm.Template)) *setWorld {
	w := newUnstartedSet(t, good, edit)
	w.settle()
	return w
}

func withoutVolumes(t *fsm.Template) { t.Volumes = nil }

// deploy gives all members a new version in one entry.
func (w *setWorld) deploy(behaviour string) {
	w.versions++
	var list []fsm.Command
	for _, name := range members {
		t := fsmtest.MemberTemplate(name)
		t.Args = []string{behaviour, strconv.Itoa(w.versions)}
		if w.edit != nil {
			w.edit(&t)
		}
		list = append(list, fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: fsmtest.MemberGroup(name)})
	}
	w.Must(list...)
}

func (w *setWorld) group(name string) *fsm.Group { g, _ := w.State().Groups.Get(name); return g }
func (w *setWorld) node(name string) *fsm.Node   { n, _ := w.State().Nodes.Get(name); return n }

// instance returns a member's living instance, or an empty one.
func (w *setWorld) instance(member string) *fsm.Instance {
	for _, i := range w.State().InstancesOf(member) {
		if !i.State.Terminal() {
			return i
		}
	}
	return &fsm.Instance{}
}

func (w *setWorld) report(i *fsm.Instance, r fsm.InstanceReport) {
	r.ID = i.ID
	w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: w.node(i.Node).Incarnation, Reports: []fsm.InstanceReport{r}})
}

func (w *setWorld) crash(member string) {
	w.report(w.instance(member), fsm.InstanceReport{State: fsm.Failed, Reason: "exit status 3"})
}

func (w *setWorld) isAway(node string) bool {
	return w.silent[node] || w.node(node).State == fsm.NodeStateDown
}

// reboot registers a node anew. Its rows stay as they were.
func (w *setWorld) reboot(name string) {
	c := privateNode(name, w.node(name).Zone)
	c.Node.Incarnation = w.node(name).Incarnation + 1
	w.must(w.t, c)
}

func (w *setWorld) markDown(name string) {
	w.must(w.t, fsm.NodeDown{Node: name, Incarnation: w.node(name).Incarnation, Term: fsmtest.Term})
}

func (w *setWorld) tick() {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	w.elect()
	for _, name := range members {
		w.attendVolumes(name)
		if i := w.instance(name); i.ID != "" && !w.isAway(i.Node) {
			w.attend(i)
		}
		w.attendWrites(w.t, w.cluster, name)
	}

	for _, g := range w.plan().Groups {
		before := w.instance(g.Group)
		for _, c := range g.Commands {
			if _, err := w.Propose(w.t.Context(), c); err != nil && c.Name() != "AdvanceRollout" { // another member may have rolled it back
				w.t.Fatalf("%s of %s: %v", c.Name(), g.Group, err)
			} else if err != nil {
				break
			}
		}
		if before.Serves() && !w.instance(g.Group).Serves() {
			w.stopped = append(w.stopped, g.Group)
			w.checkOthers(g.Group)
		}
	}
}

func (w *setWorld) plan() scaling.Plan {
	return scaling.Planner{Term: fsmtest.Term, NewID: w.id, Avoid: w.avoid}.Plan(w.State(), w.now)
}

// checkOthers checks the other members after a stop, unless the set has never had a primary.
func (w *setWorld) checkOthers(stopped string) {
	w.t.Helper()
	for _, name := range members {
		i := w.instance(name)
		isUp := i.Serves() && !w.isAway(i.Node) && w.now.Sub(i.Since) >= 10*time.Second
		if name != stopped && w.primary != "" && (!isUp || (i.CatchUp == fsm.CheckFailing && name != w.primary)) {
			w.t.Fatalf("%s was stopped while %s has %+v", stopped, name, i)
		}
	}
}

// elect makes the first healthy member the primary, if there is none.
func (w *setWorld) elect() {
	canLead := func(name string) bool {
		i := w.instance(name)
		return i.Serves() && !w.isAway(i.Node) && w.behaviourOf(i) == good
	}
	k := slices.IndexFunc(members, canLead)
	if k < 0 || (w.primary != "" && canLead(w.primary)) {
		return
	}
	if w.primary != "" {
		w.failovers++
	}
	w.primary = members[k]
}

func (w *setWorld) behaviourOf(i *fsm.Instance) string {
	t, err := w.State().TemplateAt(i.Template, i.Version)
	must(w.t, err)
	if (w.crashing == "*" || w.crashing == i.Group) && t.Args[1] == "1" {
		return exits
	}
	return t.Args[0]
}

// attendVolumes plays the node of a member's volumes, and the target of their move.
func (w *setWorld) attendVolumes(member string) {
	vs := w.State().AttachedVolumes(member)
	if vs == nil || vs.Node == "" || w.isAway(vs.Node) {
		return
	}

	incarnation, v := w.node(vs.Node).Incarnation, vs.Volumes[0]
	if v.State == fsm.VolumeCreating {
		w.must(w.t, fsm.ReportVolumes{Node: vs.Node, NodeIncarnation: incarnation, Reports: []fsm.VolumeReport{{Group: member, ID: v.ID, Generation: v.Generation}}})
	}
	if prepared := (fsm.VolumePreparation{Release: w.group(member).Release()}); vs.Prepared != prepared {
		w.must(w.t, fsm.ReportPrepared{Node: vs.Node, NodeIncarnation: incarnation, Group: member, VolumePreparation: prepared})
	}

	switch {
	case vs.Move == nil:
	case !vs.IsFrozen():
		w.must(w.t, fsm.FreezeVolumes{MoveAttempt: w.MoveAttempt(member)})
	case w.instance(member).ID == "":
		w.must(w.t, fsm.SwitchVolumes{MoveAttempt: w.MoveAttempt(member)})
	}
}

// attend plays the node of an instance. A stop takes five seconds.
func (w *setWorld) attend(i *fsm.Instance) {
	result := map[bool]fsm.CheckResult{true: fsm.CheckPassing, false: fsm.CheckFailing}
	age, behaviour := w.now.Sub(i.Since), w.behaviourOf(i)
	switch {
	case i.State == fsm.Planned:
		w.report(i, fsm.InstanceReport{State: fsm.Starting})
	case i.State == fsm.Draining:
		if age >= 5*time.Second {
			w.report(i, fsm.InstanceReport{State: fsm.Stopped})
		}
	case behaviour == exits:
		w.crash(i.Group)
	case i.State == fsm.Starting:
		w.report(i, fsm.InstanceReport{State: fsm.Running, Health: fsm.Healthy, Address: i.Node + ":80"})
	default:
		isPrimary := i.Group == w.primary && behaviour == good
		traffic, catchUp := result[isPrimary], result[!isPrimary && behaviour == good && age >= catchUpTime]
		if (i.Traffic != "" && traffic != i.Traffic) || (i.CatchUp != "" && catchUp != i.CatchUp) {
			w.report(i, fsm.InstanceReport{Traffic: traffic, CatchUp: catchUp})
		}
	}
}

func (w *setWorld) run(d time.Duration) {
	w.t.Helper()
	for range d / time.Second {
		w.tick()
	}
}

func (w *setWorld) until(what string, isDone func() bool) {
	w.t.Helper()
	for waited := time.Duration(0); !isDone(); waited += time.Second {
		if w.tick(); waited > 15*time.Minute {
			w.t.Fatalf("it never happens that %s:\n%s\n%s\n%s", what, w.explain(db1), w.explain(db2), w.explain(db3))
		}
	}
}

// settle waits until all members serve and no rollout or move is left, and then until they have caught up.
func (w *setWorld) settle() {
	w.t.Helper()
	isBusy := func(name string) bool {
		vs := w.State().AttachedVolumes(name)
		return w.State().ActiveRollout(name) != nil || !w.instance(name).Serves() || (vs != nil && vs.Move != nil)
	}
	w.until("the set settles", func() bool { return !slices.ContainsFunc(members, isBusy) })
	w.run(time.Minute)
}

func (w *setWorld) explain(member string) string {
	e, err := scaling.Explain(w.State(), member, w.now, scaling.Limits{}, nil)
	must(w.t, err)
	return e.Sentence
}

func (w *setWorld) contains(text, want string) {
	w.t.Helper()
	if !strings.Contains(text, want) {
		w.t.Errorf("%q lacks %q", text, want)
	}
}

// wantStopped checks which members were stopped since the last call, in order.
func (w *setWorld) wantStopped(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.stopped, want) {
		w.t.Errorf("stopped %v, want %v", w.stopped, want)
	}
	w.stopped = nil
}

// wantVersions checks the version of each member's instance; 0 for none.
func (w *setWorld) wantVersions(want ...int) {
	w.t.Helper()
	var got []int
	for _, name := range members {
		got = append(got, w.instance(name).Version)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the members run the versions %v, want %v", got, want)
	}
}

func (w *setWorld) refuses(c fsm.Command, why string) {
	w.t.Helper()
	if _, err := w.Propose(w.t.Context(), c); err == nil || !strings.Contains(err.Error(), why) {
		w.t.Errorf("%s: got %v, want %q", c.Name(), err, why)
	}
}
