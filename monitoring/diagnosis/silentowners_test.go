package diagnosis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

const (
	requestTimeout = 30 * time.Second
	alarmTimeout   = 2 * time.Minute
)

// reaction is what an owner does with an attempt.
type reaction int

const (
	serves reaction = iota
	fails
	hangs
	readsAndWaits // it calls its storage, and never responds
)

// owners plays the proxies of the durable group lots, second by second. The suspect is lots-1, on n1.
type owners struct {
	*cluster
	clock   time.Duration
	logs    map[[2]string]*silence.Log // by proxy and owner
	called  map[string]time.Duration   // by owner
	pending map[time.Duration][]func() // by the end of their timeout
	// spoil, if set, changes each report.
	spoil func(node string, r *diagnosis.Report)
}

func newOwners(t *testing.T, nodes ...string) *owners {
	o := &owners{cluster: newDurableCluster(t), clock: time.Hour}
	o.logs, o.called, o.pending = map[[2]string]*silence.Log{}, map[string]time.Duration{}, map[time.Duration][]func(){}
	o.runOn("lots", nodes...)
	o.pass(5 * time.Minute)
	return o
}

func (o *owners) log(proxy, owner string) *silence.Log {
	id := [2]string{proxy, owner}
	if o.logs[id] == nil {
		o.logs[id] = &silence.Log{}
	}
	return o.logs[id]
}

func (o *owners) after(d time.Duration, do func()) {
	o.pending[o.clock+d] = append(o.pending[o.clock+d], do)
}

func (o *owners) request(proxy, owner, key string, r reaction) {
	l, began := o.log(proxy, owner), o.clock
	l.NoteAttempt(began)
	if r == serves || r == fails {
		l.NoteResponse(r == fails, began)
		return
	}

	if r == readsAndWaits {
		o.called[owner] = began + time.Millisecond
	}
	o.after(requestTimeout, func() { l.NoteTimeout(witness.Named(key), began, o.clock) })
}

// alarm delivers one to the suspect through n3. It gets its response after a time, unless that is its timeout.
func (o *owners) alarm(takes time.Duration) {
	l, began := o.log("n3", "lots-1"), o.clock
	l.NoteAttempt(began)
	l.BeginAlarm()
	o.after(takes, func() {
		if takes == alarmTimeout {
			l.NoteTimeout(witness.Named("alarm"), began, o.clock)
		} else {
			l.NoteResponse(false, o.clock)
		}
		l.EndAlarm(began, takes == alarmTimeout)
	})
}

// ask sends an owner a request for one of seven keys, through n1 or n2.
func (o *owners) ask(owner string, second int, r reaction) {
	o.request(fmt.Sprint("n", 1+second%2), owner, fmt.Sprint(second%7), r)
}

// play calls each for every second of ten minutes. It returns after how long the suspect was found to hang, or 0, and its last hint.
func (o *owners) play(each func(second int)) (hungAfter time.Duration, hint string) {
	for second := range 600 {
		each(second)
		o.clock += time.Second
		for _, do := range o.pending[o.clock] {
			do()
		}
		if second%5 != 4 {
			continue
		}

		o.pass(diagnosis.Step)
		o.report()
		if p, isFound := o.findingsOfLots()["owner_not_responding"]; isFound {
			hint = p.Hint
		}
		if id := o.diagnose().HungOwners["lots"]; id == "lots-1" {
			return time.Duration(second+1) * time.Second, hint
		} else if id != "" {
			o.t.Fatalf("%s is accused", id)
		}
	}
	return 0, hint
}

func (o *owners) report() {
	for node, r := range o.in.Reports {
		r.Owners = map[string]silence.Seen{}
		for id, i := range o.State().InstancesOf("lots") {
			seen := o.log(node, id).Read(o.clock)
			if i.Node == node && o.called[id] != 0 {
				seen.Called = o.clock - o.called[id]
			}
			r.Owners[id] = seen
		}

		if o.spoil != nil {
			o.spoil(node, &r)
		}
		o.in.Reports[node] = r
	}
}

func when(is bool, then, otherwise reaction) reaction {
	if is {
		return then
	}
	return otherwise
}

func TestAHungOwnerIsReplaced(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes string
		each  func(o *owners, second int)
		after time.Duration
	}{
		"alone":           {"n1", func(o *owners, s int) { o.ask("lots-1", s, hangs) }, 35 * time.Second},
		"with idle peers": {"n1 n2 n3", func(o *owners, s int) { o.ask("lots-1", s, hangs) }, 35 * time.Second},
		"with a working peer": {"n1 n2", func(o *owners, s int) {
			o.ask("lots-1", s, when(s < 60, serves, hangs))
			o.ask("lots-2", s, serves)
		}, 95 * time.Second},
		"with a silent peer, and more that work": {"n1 n2 n3 n3", func(o *owners, s int) {
			o.ask("lots-1", s, hangs)
			o.request("n1", "lots-2", "a", hangs)
			o.ask("lots-3", s, serves)
			o.ask("lots-4", s, serves)
		}, 35 * time.Second},
		"with two requests, one after the other": {"n1", func(o *owners, s int) {
			if s == 0 || s == 100 {
				o.ask("lots-1", s, hangs)
			}
		}, 130 * time.Second},
		"although an alarm always waits for it": {"n1", func(o *owners, s int) {
			o.ask("lots-1", s, hangs)
			o.alarm(alarmTimeout)
		}, alarmTimeout},
		"after an outage of all, from which only it has not recovered": {"n1 n2", func(o *owners, s int) {
			o.ask("lots-1", s, hangs)
			o.ask("lots-2", s, when(s < 100, hangs, serves))
		}, 135 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwners(t, strings.Fields(tt.nodes)...)
			after, hint := o.play(func(second int) { tt.each(o, second) })
			if after != tt.after {
				t.Fatalf("it hangs after %s, want %s; the hint is %q", after, tt.after, hint)
			}
			contains(t, hint, "it is replaced automatically")
			contains(t, o.findingsOfLots()["owner_not_responding"].Message, "instance lots-1 of group lots on node n1 counts as healthy, but its requests time out")
		})
	}
}

func TestAnOwnerThatMayWorkKeepsItsKeys(t *testing.T) {
	silent := func(o *owners, s int) { o.ask("lots-1", s, hangs) }
	spoiled := func(spoil func(node string, r *diagnosis.Report)) func(*owners, int) {
		return func(o *owners, s int) {
			o.spoil = spoil
			silent(o, s)
		}
	}

	for name, tt := range map[string]struct {
		each func(o *owners, second int)
		hint string // "" for no finding
	}{
		"one key hangs": {func(o *owners, s int) { o.request(fmt.Sprint("n", 1+s%3), "lots-1", "a", hangs) }, "passes the health check tcp"},
		"another proxy gets errors": {func(o *owners, s int) {
			silent(o, s)
			o.request("n3", "lots-1", "a", fails)
		}, ""},
		"long polls, whose report is late": {func(o *owners, s int) {
			o.spoil = func(node string, r *diagnosis.Report) {
				if node == "n2" {
					r.At, r.Took = r.At.Add(time.Second), time.Second
				}
			}
			if s%60 == 0 {
				o.request("n2", "lots-1", "a", readsAndWaits)
				o.request("n2", "lots-1", "b", readsAndWaits)
			}
		}, ""},
		"it waits for its storage": {func(o *owners, s int) {
			silent(o, s)
			o.called["lots-1"] = o.clock
		}, ""},
		"long alarms occupy it": {func(o *owners, s int) {
			silent(o, s)
			if s%100 == 0 {
				o.alarm(100 * time.Second)
				o.alarm(alarmTimeout) // it has waited behind the first
			}
		}, "may be handling an alarm"},
		"the database hangs": {func(o *owners, s int) {
			silent(o, s)
			o.ask("lots-2", s, hangs)
		}, "other instances do not serve either"},
		"the database is down, and a peer reports that": {func(o *owners, s int) {
			silent(o, s)
			o.ask("lots-2", s, fails)
		}, "other instances do not serve either"},
		"the database is back, and only a peer has had requests since": {func(o *owners, s int) {
			if s < 100 {
				silent(o, s)
			}
			o.ask("lots-2", s, when(s < 110, hangs, serves))
		}, "other instances do not serve either"},
		"it pauses for longer than a short timeout": {func(o *owners, s int) {
			if s < 10 {
				o.log("n1", "lots-1").NoteTimeout(witness.Named(fmt.Sprint(s)), o.clock-time.Second, o.clock)
			}
		}, ""},
		"the proxies cannot reach its port": {spoiled(func(node string, r *diagnosis.Report) {
			if node == "n2" {
				r.Links = []diagnosis.BrokenLink{{To: "n1", Addr: "n1:8000", Fault: diagnosis.InstancePortBlocked}}
			}
		}), ""},
		"a report is missing": {spoiled(func(node string, r *diagnosis.Report) {
			if node == "n3" {
				r.At = r.At.Add(-time.Minute)
			}
		}), ""},
		"its release timeout is raised": {func(o *owners, s int) {
			if s == 0 {
				o.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "plain", Owners: "lots", Shards: 1, ReleaseTimeout: fsm.Duration(time.Minute)}})
			}
			silent(o, s)
		}, "may be saving or loading"},
		"a group that it needs is down": {func(o *owners, s int) {
			if s == 0 {
				o.putLinked("db")
				o.Must(fsm.SetDesired{Group: "db", To: 1})
				row, _ := o.State().Groups.Get("lots")
				g := *row
				g.StartAfter = []fsm.Dependency{{Group: "db"}}
				o.Must(fsm.PutGroup{Group: g})
				o.pass(5 * time.Minute)
			}
			silent(o, s)
		}, "may be waiting for group db"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwners(t, "n1", "n2")
			after, hint := o.play(func(second int) { tt.each(o, second) })
			if after != 0 || (hint == "") != (tt.hint == "") {
				t.Fatalf("it hangs after %s, and the hint is %q", after, hint)
			}
			contains(t, hint, tt.hint)
		})
	}
}

// failAtFirstOwner has the proxies count 30 requests in each step. The first owner gets a third, and fails all but one.
func (c *cluster) failAtFirstOwner(cause string) {
	c.send(func(string, int) diagnosis.Sample {
		return diagnosis.Sample{
			Groups:    map[string]diagnosis.Flow{"lots": {Requests: 30, Errors: 9, Causes: map[string]uint64{cause: 9}}},
			Instances: map[string]diagnosis.Flow{"lots-1": {Requests: 10, Errors: 9}},
		}
	})
}

func TestAnAlarmAlsoProtectsAnOwnerThatFailsAlone(t *testing.T) {
	o := newOwners(t, "n1", "n2")
	o.play(func(second int) {
		switch second {
		case 0:
			o.log("n3", "lots-1").BeginAlarm()
		case 500:
			o.failAtFirstOwner("timeout")
		}
		o.ask("lots-1", second, hangs)
	})
	if id := o.diagnose().FailingInstances["lots"]; id != "" {
		t.Errorf("%s is replaced", id)
	}
}

func TestOneFailingKeyIsNamedByItsShard(t *testing.T) {
	bad, good := []witness.Sighting{{Client: 1}}, []witness.Sighting{{Client: 2}}
	for name, tt := range map[string]struct {
		nodes, cause string
		failed       []witness.Sighting
		named        int
	}{
		"in a group of one": {"n1", "instance_5xx", bad, 1},
		"in a larger group": {"n1 n2 n3", "instance_5xx", bad, 2},
		"two keys":          {"n1 n2 n3", "instance_5xx", slices.Concat(bad, good), 0},
		"timeouts":          {"n1 n2 n3", "timeout", bad, 0},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwners(t, strings.Fields(tt.nodes)...)
			for node, r := range o.in.Reports {
				r.Clients = map[string]witness.Seen{"lots-1": {Failed: tt.failed, Served: good, FailedShard: new(17)}}
				o.in.Reports[node] = r
			}
			o.failAtFirstOwner(tt.cause)
			o.pass(time.Minute)

			named, found := 0, o.findingsOfLots()
			for _, p := range found {
				if strings.Contains(p.Message, "for one key, of shard 17") {
					named++
				}
				if tt.named > 0 && strings.Contains(p.Hint, "replace") {
					t.Errorf("the hint is %q", p.Hint)
				}
			}
			if named != tt.named {
				t.Errorf("%d findings name the shard: %+v", named, found)
			}
		})
	}
}
