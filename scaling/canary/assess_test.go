package canary_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// traffic is what one version gets in each second. Its zero value is no instance.
type traffic struct {
	requests, errors, notFound int
	ms                         int // 20 by default
	isCold                     bool
	// sessions pins the requests, and only the first brokenSessions fail. onFirstNode puts the errors and the latency on
	// one of two nodes.
	sessions, brokenSessions int
	isEstablished            bool
	onFirstNode              bool
	// node is where all requests go otherwise.
	node int
}

type phase struct {
	seconds  int
	new, old traffic
}

func (l traffic) attempt(k int) canary.Attempt {
	a := canary.Attempt{Status: 200, IsCold: l.isCold, Node: l.node, Ended: 20 * time.Millisecond}
	if l.onFirstNode && k >= l.requests/2 {
		a.Node = 1
		return a
	}

	if l.ms > 0 {
		a.Ended = time.Duration(l.ms) * time.Millisecond
	}
	if l.sessions > 0 {
		a.Affinity, a.Session = canary.Pinned, uint64(k%l.sessions)
	}
	if l.isEstablished {
		a.Affinity = canary.Established
	}
	switch {
	case k < l.errors || int(a.Session) < l.brokenSessions:
		a.Status = 500
	case k < l.errors+l.notFound:
		a.Status = 404
	}
	return a
}

// play returns the first proof of harm, or else the finding at the end.
func play(phases []phase) (canary.Finding, *canary.Reading) {
	m := canary.NewMeter(fsm.Comparison{New: fsm.Release{Template: "web", Version: 8}})
	m.NameNodes(0, []string{"n1", "n2", "n3"})

	var now time.Duration
	for _, p := range phases {
		m.Reroute(now, min(p.new.requests, 1), min(p.old.requests, 1))
		for range p.seconds {
			for side, l := range []traffic{p.new, p.old} {
				for k := range l.requests {
					a := l.attempt(k)
					a.IsNew, a.Began, a.Ended = side == 0, now, now+a.Ended
					m.Record(a)
				}
			}

			now += time.Second
			if now%(5*time.Second) == 0 && canary.Assess(m.Read(now), "v7").Harm == canary.HarmProven {
				return canary.Assess(m.Read(now), "v7"), m.Read(now)
			}
		}
	}
	return canary.Assess(m.Read(now), "v7"), m.Read(now)
}

func TestAssess(t *testing.T) {
	const unknown, none, likely, proven = canary.HarmUnknown, canary.HarmNone, canary.HarmLikely, canary.HarmProven
	good, flaky, down := traffic{requests: 20}, traffic{requests: 20, errors: 4}, traffic{requests: 20, errors: 20}
	slow, users := traffic{requests: 20, ms: 200}, traffic{requests: 32, sessions: 16}
	slowUsers, past := traffic{requests: 32, sessions: 16, ms: 200}, phase{5, traffic{}, good}
	halfOnFirst := traffic{requests: 20, errors: 8, onFirstNode: true}
	many, few := traffic{requests: 100}, traffic{requests: 100, errors: 3}
	calmOnBoth := traffic{requests: 200, onFirstNode: true}
	longPast := phase{20, traffic{}, many}

	for name, c := range map[string]struct {
		phases      []phase
		harm        canary.Harm
		isSuspected bool
		text        string
	}{
		"equal":               {[]phase{{20, good, good}}, none, false, "does as well as v7"},
		"little traffic":      {[]phase{{20, traffic{requests: 1}, traffic{requests: 1}}}, unknown, false, ""},
		"fails everything":    {[]phase{{1, down, good}}, proven, true, "fails more than v7: 20 of 20 requests failed, against 0 of 20"},
		"one in five":         {[]phase{{20, flaky, good}}, proven, true, ""},
		"not for long yet":    {[]phase{{10, flaky, good}}, likely, true, "may fail more"},
		"rough start":         {[]phase{{5, traffic{requests: 20, errors: 8}, good}, {45, good, good}}, none, false, ""},
		"after a good past":   {[]phase{{120, good, good}, {15, flaky, good}}, proven, true, ""},
		"4xx":                 {[]phase{{20, traffic{requests: 20, notFound: 20}, good}}, none, false, ""},
		"always one in five":  {[]phase{{20, flaky, flaky}, {20, flaky, traffic{}}}, unknown, false, ""},
		"alone":               {[]phase{{20, good, good}, {20, flaky, traffic{}}}, unknown, true, "against 0% for v7 before"},
		"alone, no past":      {[]phase{{20, flaky, traffic{}}}, unknown, true, "failed 80 of its last 400 requests (20%)"},
		"outage is over":      {[]phase{past, {10, down, traffic{}}, {12, good, traffic{}}}, unknown, false, ""},
		"shared outage":       {[]phase{past, {5, good, traffic{}}, {20, down, down}}, canary.HarmShared, true, "so does v7"},
		"old is worse":        {[]phase{{20, good, flaky}}, canary.HarmOld, false, ""},
		"earlier good result": {[]phase{{20, good, good}, {20, good, traffic{}}, {2, good, good}}, unknown, false, ""},
		"old only refuses":    {[]phase{past, {5, good, traffic{}}, {20, flaky, traffic{requests: 20, notFound: 20}}}, canary.HarmShared, true, "4xx"},
		"outage at a larger share": {[]phase{
			{20, traffic{requests: 2}, traffic{requests: 38}}, {20, traffic{requests: 38, errors: 19}, traffic{requests: 2, errors: 1}},
		}, canary.HarmShared, true, "25% of its requests failed, against 25%"},

		"slow":            {[]phase{{20, slow, good}}, proven, true, "median latency about 200ms, against 26ms"},
		"slow alone":      {[]phase{past, {20, slow, traffic{}}}, unknown, true, "for v7 before"},
		"slow while cold": {[]phase{{30, traffic{requests: 20, ms: 200, isCold: true}, good}}, none, false, ""},
		"twice as slow":   {[]phase{{20, traffic{requests: 20, ms: 50}, good}}, none, false, ""},
		"both slow":       {[]phase{past, {5, good, traffic{}}, {20, slow, slow}}, canary.HarmShared, true, ""},
		"old is cold":     {[]phase{past, {5, good, traffic{}}, {20, slow, traffic{requests: 20, ms: 200, isCold: true}}}, unknown, true, ""},
		"a stall":         {[]phase{{5, slow, good}, {45, good, good}}, none, false, ""},

		"one node fails":             {[]phase{{20, halfOnFirst, traffic{requests: 20, node: 1}}}, likely, true, ""},
		"old works on that node":     {[]phase{{20, halfOnFirst, good}}, proven, true, "fails more than v7 on node n1"},
		"old fails on that node too": {[]phase{past, {5, good, traffic{}}, {20, halfOnFirst, traffic{requests: 10, errors: 8}}}, canary.HarmShared, true, "on node n1, but so does v7"},
		"the only new node is sick":  {[]phase{{20, traffic{requests: 10, errors: 8}, halfOnFirst}}, likely, true, ""},
		"the new version fails a little more on its sick node": {[]phase{
			{20, traffic{requests: 10, errors: 9}, halfOnFirst},
		}, likely, true, ""},
		"the old instance has left the sick node": {[]phase{
			{10, traffic{requests: 10, errors: 8}, halfOnFirst}, {30, traffic{requests: 10, errors: 8}, traffic{requests: 20, node: 1}},
		}, likely, true, ""},
		"an outage begins as the second new instance starts": {[]phase{
			{10, traffic{requests: 10, errors: 8}, halfOnFirst}, {10, traffic{requests: 10, errors: 8}, traffic{requests: 20, node: 1}},
			{1, traffic{requests: 20, errors: 20, node: 1}, traffic{requests: 20, errors: 20, node: 1}},
		}, likely, true, ""},
		"the new version fails far more on its sick node": {[]phase{
			{5, down, traffic{requests: 20, errors: 3, onFirstNode: true}},
		}, proven, true, ""},
		"an outage is no sick node": {[]phase{
			{40, down, down}, {15, down, good},
		}, proven, false, ""},
		"a burst on one node": {[]phase{
			{3, traffic{requests: 200, errors: 40, onFirstNode: true}, many}, {17, calmOnBoth, many}, {150, calmOnBoth, traffic{}},
		}, unknown, false, ""},
		"a burst on one node, then an outage": {[]phase{
			{3, traffic{requests: 200, errors: 40, onFirstNode: true}, many}, {17, calmOnBoth, many}, {20, calmOnBoth, traffic{}}, {20, down, traffic{}},
		}, unknown, true, ""},
		"one node, diluted": {[]phase{longPast, {20, traffic{requests: 100, errors: 4, onFirstNode: true}, traffic{}}}, unknown, true, "on node n1 (8%)"},

		"3 in 100":               {[]phase{{60, few, many}}, proven, true, "fails more than v7"},
		"3 in 100, not for long": {[]phase{{30, few, many}}, unknown, false, ""},
		"3 in 100 while cold":    {[]phase{{60, traffic{requests: 100, errors: 3, isCold: true}, many}, {50, many, many}}, none, false, ""},
		"3 in 100 of both":       {[]phase{longPast, {1, many, traffic{}}, {60, few, few}}, canary.HarmShared, true, "so does v7"},
		"3 in 100 alone":         {[]phase{longPast, {60, few, traffic{}}}, unknown, true, "(3%), against 0% for v7 before"},
		"3 in 100, as always":    {[]phase{{60, traffic{}, few}, {60, few, traffic{}}}, unknown, false, ""},
		"a burst of as many":     {[]phase{longPast, {50, many, traffic{}}, {5, traffic{requests: 100, errors: 30}, traffic{}}}, unknown, false, ""},

		"one node is slow": {[]phase{{20, traffic{requests: 20, ms: 200, onFirstNode: true}, good}}, unknown, true, ""},

		"all sessions fail":    {[]phase{{5, traffic{requests: 32, sessions: 16, brokenSessions: 16}, users}}, proven, true, ""},
		"one broken client":    {[]phase{{20, traffic{requests: 32, sessions: 8, brokenSessions: 1}, users}}, likely, false, ""},
		"three broken clients": {[]phase{{20, traffic{requests: 32, sessions: 16, brokenSessions: 3}, users}}, likely, true, ""},
		"slow sessions":        {[]phase{{20, slowUsers, users}}, proven, true, ""},
		"old has little load":  {[]phase{{20, slowUsers, traffic{requests: 8, sessions: 8}}}, likely, true, ""},
		"established sessions": {[]phase{{20,
			traffic{requests: 32, sessions: 16, errors: 12, isEstablished: true}, traffic{requests: 32, sessions: 16, isEstablished: true},
		}}, unknown, true, ""},
		"all established sessions fail": {[]phase{{5,
			traffic{requests: 32, sessions: 16, errors: 32, isEstablished: true}, traffic{requests: 32, sessions: 16, isEstablished: true},
		}}, proven, true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, reading := play(c.phases)
			if got.Harm != c.harm || (got.Suspicion != "") != c.isSuspected || !strings.Contains(got.Reason+got.Suspicion, c.text) {
				t.Errorf("got %+v", got)
			}

			var sent canary.Reading
			encoded, err := json.Marshal(reading)
			if err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(encoded, &sent); err != nil {
				t.Fatal(err)
			}
			sum := canary.Reading{Comparison: reading.Comparison}
			sum.Add(&sent)
			if remote := canary.Assess(&sum, "v7"); remote != got {
				t.Errorf("the leader finds %+v", remote)
			}
		})
	}
}

// TestSickNodeIsRememberedWhenNodesChange has both versions fail on n2. After the old instance there has stopped, the
// nodes get other numbers.
func TestSickNodeIsRememberedWhenNodesChange(t *testing.T) {
	for name, later := range map[string][]string{
		"a node joins":         {"n0", "n1", "n2", "n3"},
		"a node leaves":        {"n2", "n3"},
		"the sick node leaves": {"n1", "n3"},
	} {
		t.Run(name, func(t *testing.T) {
			m := canary.NewMeter(fsm.Comparison{})
			var now time.Duration
			serve := func(seconds int, nodes, oldOn []string) {
				m.NameNodes(now, nodes)
				m.Reroute(now, 1, len(oldOn))
				for range seconds {
					for k, on := range append([]string{"n2"}, oldOn...) {
						recordSecond(m, now, k == 0, slices.Index(nodes, on), on == "n2")
					}

					now += time.Second
					if f := canary.Assess(m.Read(now), "v7"); f.Harm == canary.HarmProven {
						t.Fatalf("after %s: %s", now, f.Reason)
					}
				}
			}

			nodes := []string{"n1", "n2", "n3"}
			serve(30, nodes, []string{"n2", "n3"})
			serve(20, nodes, []string{"n3"})
			serve(40, later, []string{"n3"})
		})
	}
}

// recordSecond records ten attempts at an instance, of which eight fail on a sick node. A node that has left gets none.
func recordSecond(m *canary.Meter, now time.Duration, isNew bool, node int, isSick bool) {
	if node < 0 {
		return
	}

	for k := range 10 {
		a := canary.Attempt{IsNew: isNew, Node: node, Began: now, Ended: now, Status: 200}
		if isSick && k < 8 {
			a.Status = 500
		}
		m.Record(a)
	}
}

func TestSickNodeRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "a sick node proves nothing", File: "assess.go", With: " && !e.restsOnSickNode(s)", Without: ""},
		{Name: "most attempts suffice", File: "nodes.go", With: "2*p.Attempts > s.", Without: "p.Attempts >= 0.999*s."},
		{Name: "an outage is no sick node", File: "nodes.go", With: "return isSick && ", Without: "return (isSick || true) && "},
		{Name: "far more errors count", File: "nodes.go", With: " && !grossErrorsOnNode.isExceeded(w.New.onNode(node).errors(), here)", Without: ""},
		{Name: "a node keeps its counts when others join", File: "meter.go", With: "m.comparable.numberedBy(m.allNodes)", Without: "m.comparable"},
	}, "^Test(Assess|SickNodeIsRemembered.*)$")
}

// TestTimeoutsFromBeforeTheComparisonProveNothing has an outage that ends as the old instance starts.
func TestTimeoutsFromBeforeTheComparisonProveNothing(t *testing.T) {
	m := canary.NewMeter(fsm.Comparison{})
	m.Reroute(0, 3, 0)
	m.Reroute(time.Minute, 3, 1)
	for now := time.Minute; now < 90*time.Second; now += 100 * time.Millisecond {
		m.Record(canary.Attempt{IsNew: true, Began: now - 30*time.Second, Ended: now})
		m.Record(canary.Attempt{IsNew: true, Began: now, Ended: now, Status: 200})
		m.Record(canary.Attempt{Began: now, Ended: now, Status: 200})
	}

	if got := canary.Assess(m.Read(90*time.Second), "v7"); got.Harm != canary.HarmUnknown || got.Suspicion == "" {
		t.Errorf("got %+v", got)
	}
}
