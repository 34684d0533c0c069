//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// healthyPast is how long a group needs healthy traffic, so that the verdict knows its usual times.
	healthyPast = 45 * time.Second
	// verdictDeadline is generous. The promise is two minutes, and the log has the time that it took.
	verdictDeadline = 3 * time.Minute
	// trialBeginsWithin is the time in which a fault makes the autoscaler begin a trial, if it does so at all.
	trialBeginsWithin = time.Minute
)

// The words of findings, as regular expressions.
const (
	outsideTheGroup = `outside the group`
	moreCapacity    = `--max\b|add instances|--(task|alarm)-concurrency`
	deletingData    = `delete (\w+ )?(keys|keyspaces|data)`
)

// symptomsOf are the findings about a group's requests, and about a trial that has not relieved them.
func symptomsOf(group string) expected {
	return about(group, "requests_slow", "requests_failing", "requests_waiting", "requests_hanging", "trial_undone", "group_at_max")
}

// nameOf is how a finding names an instance.
func nameOf(i fsm.Instance) string { return "instance " + i.ID + " on node " + i.Node }

// day is the story of one event of [TestBadWeek]. It also checks the words of each finding, and logs it.
type day struct {
	*story
	witness *node

	// The story's lock guards these.
	faultAt   time.Time
	forbidden []*regexp.Regexp
	sayings   map[string]int // by finding and forbidden words, the looks in a row
	logged    map[string]bool
}

func newDay(t *testing.T) *day { return dayOf(newStory(t)) }

func dayOf(s *story) *day {
	d := &day{story: s, faultAt: time.Now(), logged: map[string]bool{}}
	s.observe = d.noteWords
	return d
}

// serve deploys storySource for the host GROUP.test. The flags are separated by spaces, and more follow them.
func (d *day) serve(group, flags string, more ...string) {
	d.t.Helper()
	usual := []string{"--host", group + ".test", "--env", "DELAY=0.02"}
	d.deploy(group, slices.Concat(usual, strings.Fields(flags), more)...)
	d.t.Cleanup(func() { d.logActivities(group) })
}

// beginsWell starts the checks, and lets the traffic run until the groups have a past. The fault comes next.
func (d *day) beginsWell(witness *node, past time.Duration) {
	d.t.Helper()
	d.witness = witness
	d.begin(witness)
	d.pause(past)
	d.startClock()
}

// startClock sets the time from which the log counts.
func (d *day) startClock() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faultAt = time.Now()
}

func (d *day) sinceFault() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.faultAt)
}

// neverSays forbids some words in all messages and hints from now on.
func (d *day) neverSays(words ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range words {
		d.forbidden = append(d.forbidden, regexp.MustCompile(w))
	}
}

var numbers = regexp.MustCompile(`[\d.,]+ ?(ms|s|m)?`)

// noteWords logs each new wording of a finding, and fails the test for one that keeps its forbidden words.
func (d *day) noteWords(st *client.Status) {
	before := d.sayings
	d.sayings = map[string]int{}
	for _, p := range findingsOfFaults(st) {
		text := fmt.Sprintf("%s %s: %s; hint: %s", p.Code, p.Name, p.Message, p.Hint)
		if wording := numbers.ReplaceAllString(text, ""); !d.logged[wording] {
			d.logged[wording] = true
			d.t.Logf("at %.0f s: %s", time.Since(d.faultAt).Seconds(), text)
		}

		for _, words := range d.forbidden {
			if !words.MatchString(text) {
				continue
			}
			id := fmt.Sprint(p.Code, p.Name, words)
			d.sayings[id] = before[id] + 1
			if d.sayings[id] == wrongLooks {
				d.t.Errorf("status says %q: %s", words.FindString(text), text)
			}
		}
	}
}

// reports waits until the witness has a finding with some words, and logs the time since the fault.
func (d *day) reports(finding expected, words string) {
	d.t.Helper()
	pattern := regexp.MustCompile(words)
	hasWords := func(p client.StatusProblem) bool {
		return finding.matches(p) && pattern.MatchString(p.Message+"; "+p.Hint)
	}
	check := func(st *client.Status) error {
		if found := findingsOfFaults(st); !slices.ContainsFunc(found, hasWords) {
			return fmt.Errorf("it reports %+v", found)
		}
		return nil
	}

	for {
		err := statusHolds([]*node{d.witness}, check)
		if err == nil {
			d.t.Logf("named after %.0f s: %q about %s", d.sinceFault().Seconds(), words, finding.name)
			return
		}
		if d.sinceFault() > verdictDeadline || !async.Sleep(d.t.Context(), lookPause) {
			d.t.Errorf("status lacks %v with %q after %s: %v", finding, words, verdictDeadline, err)
			return
		}
	}
}

// outcomes counts the responses that some clients have got.
type outcomes struct {
	mu                sync.Mutex
	succeeded, failed int
	// inARow counts the successes since the last failure.
	inARow int
}

func (o *outcomes) add(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.failed++
		o.inARow = 0
		return
	}
	o.succeeded++
	o.inARow++
}

func (o *outcomes) counts() (succeeded, failed int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.succeeded, o.failed
}

// succeedInARow is the check that the last requests have all succeeded.
func (o *outcomes) succeedInARow(count int) func() error {
	return func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.inARow < count {
			return fmt.Errorf("only the last %d have succeeded, and %d have failed", o.inARow, o.failed)
		}
		return nil
	}
}

// noneFailed is the check that no request has failed.
func (o *outcomes) noneFailed() error {
	if succeeded, failed := o.counts(); failed > 0 {
		return fmt.Errorf("%d of %d requests have failed", failed, succeeded+failed)
	}
	return nil
}

func (d *day) nodeFor(turn int) *node { return d.nodes[turn%len(d.nodes)] }

// traffic sends requests to a group at a fixed rate, whether or not the earlier ones have ended.
func (d *day) traffic(group string, perSecond int) *outcomes {
	o := &outcomes{}
	keepDoing(d.t, time.Second/time.Duration(perSecond), func(ctx context.Context, turn int) {
		o.add(d.nodeFor(turn).request(ctx, group+".test", "/"))
	})
	return o
}

// guestsOf returns new clients of a group.
func guestsOf(group string, count int) []*guest {
	guests := make([]*guest, count)
	for k := range guests {
		guests[k] = &guest{group: group}
	}
	return guests
}

// keepVisiting has each guest send one request after the other, at most one in each interval, through some nodes in turn.
func (d *day) keepVisiting(guests []*guest, interval time.Duration, nodes ...*node) *outcomes {
	o := &outcomes{}
	ctx := d.t.Context()
	var visits sync.WaitGroup
	d.t.Cleanup(visits.Wait)

	for k, g := range guests {
		visits.Go(func() {
			pause := interval * time.Duration(k) / time.Duration(len(guests))
			for turn := k; async.Sleep(ctx, pause); turn++ {
				began := time.Now()
				_, err := g.get(ctx, nodes[turn%len(nodes)], "/")
				o.add(err)
				pause = max(interval-time.Since(began), time.Millisecond)
			}
		})
	}
	return o
}

// holds fails the test for each check that fails now.
func (d *day) holds(checks ...func() error) {
	d.t.Helper()
	for _, check := range checks {
		if err := check(); err != nil {
			d.t.Error(err)
		}
	}
}

// stayPut is the check that no guest has left its first instance, unless that is one of some instances.
func stayPut(guests []*guest, except ...fsm.Instance) func() error {
	return func() error {
		for _, g := range guests {
			used := g.servedBy()
			if len(used) == 0 {
				return errors.New("a guest has never been served")
			}
			mayMove := slices.ContainsFunc(except, func(i fsm.Instance) bool { return i.ID == used[0] })
			if len(used) > 1 && !mayMove {
				return fmt.Errorf("a session of %s has moved: %v", g.group, used)
			}
		}
		return nil
	}
}

// replacesNothing is the check that a group has lost no instance since the fault. A scale-in is no loss, and
// neither is the end of the instance that a watch has added for a comparison.
func (d *day) replacesNothing(group string) func() error {
	return func() error {
		list, err := d.reader.Activities(d.t.Context(), group)
		if err != nil {
			return err
		}

		for _, a := range list.Items {
			isSurplus := strings.HasPrefix(a.Cause, "scale-in") || strings.HasPrefix(a.Cause, "the comparison with")
			isStopped := a.Type == fsm.ActivityDrained && !isSurplus
			isLoss := isStopped || a.Type == fsm.ActivityReplaced || a.Type == fsm.ActivityFailed
			if isLoss && time.Since(a.At) < d.sinceFault() {
				return fmt.Errorf("group %s has %s an instance: %s", group, a.Type, a.Cause)
			}
		}
		return nil
	}
}

// isSized is the check that the desired size of a group is within a range.
func (d *day) isSized(group string, least, most int) func() error {
	return func() error {
		if size := d.group(group).Desired; size < least || size > most {
			return fmt.Errorf("%s has the size %d, want %d to %d: %+v", group, size, least, most, d.why(group).Why)
		}
		return nil
	}
}

func (d *day) why(group string) *client.Why {
	d.t.Helper()
	why, err := d.reader.WhyWithVerdict(d.t.Context(), group)
	must(d.t, err)
	return why
}

// learnedCapacity returns what "group why" says about the capacity per instance that an overload has shown.
func (d *day) learnedCapacity(group string) []string {
	return slices.DeleteFunc(d.why(group).Learned, func(text string) bool { return !strings.Contains(text, "an instance handled") })
}

// undoesGrowth lets a fault last until a trial has had time to begin, and waits until the group has its old size.
func (d *day) undoesGrowth(group string, size int) {
	d.t.Helper()
	d.pause(trialBeginsWithin - d.sinceFault())
	d.await(4*time.Minute, "the size from before the fault", d.isSized(group, size, size))
}

// forgetsOutage follows the repair. Status falls quiet, and the group has its old size, its instances and its target.
func (d *day) forgetsOutage(group string, size int) {
	d.t.Helper()
	d.end()
	d.lasts(20*time.Second, func() error {
		if learned := d.learnedCapacity(group); len(learned) > 0 {
			return fmt.Errorf("the outage has left a capacity: %q", learned)
		}
		return nil
	})
	d.holds(d.isSized(group, size, size), d.replacesNothing(group))
}

// logActivities logs what was done to a group, if the test has failed.
func (d *day) logActivities(group string) {
	if !d.t.Failed() {
		return
	}
	out, _ := paceline(context.Background(), "group", "activities", group, "-e", d.nodes[0].api()) // the test's context has ended
	d.t.Logf("the activities of %s:\n%s", group, out)
}

// instanceOn returns a group's instance on a node.
func (d *day) instanceOn(n *node, group string) fsm.Instance {
	d.t.Helper()
	active := d.active(group)
	k := slices.IndexFunc(active, func(i fsm.Instance) bool { return i.Node == n.name })
	if k < 0 {
		d.t.Fatalf("%s has no instance of %s", n.name, group)
	}
	return active[k]
}

// limitRequests sets the time after which the proxies give up a request to a group.
func (d *day) limitRequests(group string, timeout time.Duration) {
	d.t.Helper()
	g, err := d.reader.GetGroup(d.t.Context(), group)
	must(d.t, err)
	g.Service.Timeouts.Request = fsm.Duration(timeout)
	_, err = d.reader.PutGroup(d.t.Context(), *g)
	must(d.t, err)
}

// TestPlantedHarmfulHint gives the check of words the hints that have done harm, and those that have replaced them.
func TestPlantedHarmfulHint(t *testing.T) {
	for hint, want := range map[string]int{
		"raise its maximum: paceline group update web --max 18":   1,
		"raise the group's --task-concurrency":                    1,
		"delete keys or keyspaces, or free disk space on node n2": 1,
		"check the servers that the tasks call":                   0,
		"free disk space on node n2":                              0,
	} {
		recorder := &errorRecorder{TB: t}
		d := dayOf(&story{fleet: &fleet{t: recorder}})
		d.hasCauses(symptomsOf("web"))
		d.neverSays(moreCapacity, deletingData)
		for range 2 * wrongLooks {
			must(t, d.noteWrongCauses(&client.Status{Problems: []client.StatusProblem{{Code: "requests_waiting", Name: "web", Hint: hint}}}))
		}

		if len(recorder.errors) != want {
			t.Errorf("%q: got %q, want %d errors", hint, recorder.errors, want)
		}
	}
}
