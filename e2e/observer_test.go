//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// Generous bounds for a busy machine. The table shows how long it really took.
const (
	shownDeadline    = 3 * namedWithin
	clearedDeadline  = 2 * clearedWithin
	notifiedDeadline = 3 * time.Minute
)

// symptom is a finding, and words that people read in it, in lower case.
type symptom struct {
	code, name, words string
}

func (s symptom) isIn(text string) bool { return strings.Contains(strings.ToLower(text), s.words) }

// observer watches a cluster as an operator does: by `paceline status`, the web UI and notifications.
type observer struct {
	majority []*node
	receiver *webhookReceiver
	window   *uiWindow // nil without Chromium
	times    *timeTable
}

// follow is called when a fault has begun. It waits until all of its symptoms are shown and notified,
// heals it, and waits until they are gone and their end is notified.
func (o *observer) follow(t *testing.T, heal func(), symptoms ...symptom) {
	t.Helper()
	row := []string{strings.TrimPrefix(t.Name(), "TestSituations/")}
	defer func() { o.times.add(row, symptoms) }()

	since := time.Now()
	await := func(what string, within time.Duration, check func(symptom) error) {
		t.Helper()
		deadline := time.Now().Add(within)
		for _, s := range symptoms {
			for err := check(s); err != nil; err = check(s) {
				if time.Now().After(deadline) || !async.Sleep(t.Context(), time.Second) {
					t.Fatalf("%s of %s is not %s within %s: %v", s.code, s.name, what, within, err)
				}
			}
		}
		row = append(row, fmt.Sprintf("%.0f", time.Since(since).Seconds()))
	}
	awaitUI := func(what string, isShown bool) {
		t.Helper()
		if o.window == nil {
			row = append(row, "-")
			return
		}
		await(what, shownDeadline, func(s symptom) error { return o.inUI(s, isShown) })
	}

	await("in status", shownDeadline, func(s symptom) error { return o.inStatus(s, true) })
	awaitUI("in the UI", true)
	o.checkCommand(t, symptoms)
	await("notified", notifiedDeadline, func(s symptom) error { return o.inEvents(s, "firing") })

	heal()
	since = time.Now()
	await("gone from status", clearedDeadline, func(s symptom) error { return o.inStatus(s, false) })
	awaitUI("gone from the UI", false)
	await("notified as resolved", notifiedDeadline, func(s symptom) error { return o.inEvents(s, "firing", "resolved") })
}

func (o *observer) inStatus(s symptom, isShown bool) error {
	return statusHolds(o.majority, func(st *client.Status) error {
		err := about(s.name, s.code).named(st)
		switch {
		case isShown:
			return err
		case err == nil:
			return fmt.Errorf("%s still reports it", st.Node)
		}
		return nil
	})
}

func (o *observer) inUI(s symptom, isShown bool) error {
	text, err := o.window.verdict()
	if err == nil && s.isIn(text) != isShown {
		err = fmt.Errorf("the page says %q", text)
	}
	return err
}

// inEvents checks that exactly these types of events have arrived for a symptom. A delivery may be repeated.
func (o *observer) inEvents(s symptom, want ...string) error {
	var got []string
	seen := map[string]bool{}
	for _, e := range o.receiver.events() {
		if e.Code == s.code && e.Name == s.name && s.isIn(e.Message) && !seen[e.ID] {
			seen[e.ID] = true
			got = append(got, e.Type)
		}
	}

	if !slices.Equal(got, want) {
		return fmt.Errorf("its events are %v, of %+v", got, o.receiver.events())
	}
	return nil
}

// checkCommand runs `paceline status --check` at each node of the majority.
func (o *observer) checkCommand(t *testing.T, symptoms []symptom) {
	t.Helper()
	var out string
	for _, n := range o.majority {
		var code int
		out, code = paceline(t.Context(), "status", "--check", "-e", n.api())

		hasProblem := strings.Contains(out, "\n! ")
		if strings.Contains(out, "all is well") || hasProblem != (code == 1) {
			t.Errorf("%s: exit status %d:\n%s", n.name, code, out)
		}
		for _, s := range symptoms {
			if !s.isIn(out) || !strings.Contains(out, "code: "+s.code) {
				t.Errorf("%s does not print %+v:\n%s", n.name, s, out)
			}
		}
	}

	for line := range strings.Lines(out) {
		if slices.ContainsFunc(symptoms, func(s symptom) bool { return s.isIn(line) }) {
			t.Log(strings.TrimSpace(line))
		}
	}
}

// timeTable has the seconds that each step of each situation took.
type timeTable struct {
	mu    sync.Mutex
	lines []string
}

var timeColumns = []string{"situation", "status", "UI", "notified", "healed: status", "UI", "notified"}

// add takes a row, which is short if the situation has failed.
func (tt *timeTable) add(row []string, symptoms []symptom) {
	for len(row) < len(timeColumns) {
		row = append(row, "never")
	}

	var codes []string
	for _, s := range symptoms {
		codes = append(codes, s.code)
	}

	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.lines = append(tt.lines, strings.Join(row, "\t")+"\t"+strings.Join(codes, ", "))
}

func (tt *timeTable) log(t *testing.T) {
	t.Helper()
	slices.Sort(tt.lines)

	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	_, err := fmt.Fprintf(w, "%s\tcodes\n%s\n", strings.Join(timeColumns, "\t"), strings.Join(tt.lines, "\n"))
	must(t, err)
	must(t, w.Flush())
	t.Logf("seconds after the fault began, and after it was healed\n%s", &text)
}
