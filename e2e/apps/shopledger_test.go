package apps_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// entry is a line of testdata/ledger_client.py: a new connection, an acknowledged commit or an error.
type entry struct {
	Host string
	// System is the identifier that initdb gave the database which a new connection has reached.
	System string
	// Row was inserted at the time At, by the server that was started at the time Server.
	Row        int64
	Server, At float64
	Error      string
}

// rowLedger is what the clients of one database were told.
type rowLedger struct {
	mu        sync.Mutex
	commits   []entry
	systems   []string          // each once, in the order in which they were seen
	lastError map[string]string // by host
}

func newRowLedger() *rowLedger { return &rowLedger{lastError: map[string]string{}} }

func (l *rowLedger) add(e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case e.Error != "":
		l.lastError[e.Host] = e.Error
	case e.Row != 0:
		l.commits = append(l.commits, e)
	case !slices.Contains(l.systems, e.System):
		l.systems = append(l.systems, e.System)
	}
}

// committed returns the commits so far, oldest first.
func (l *rowLedger) committed() []entry {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.SortedFunc(slices.Values(l.commits), func(a, b entry) int { return cmp.Compare(a.At, b.At) })
}

// checkCommitsSince reports a host through which nothing was committed after a time.
func (l *rowLedger) checkCommitsSince(since time.Time, hosts ...string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, host := range hosts {
		isNew := func(e entry) bool { return e.Host == host && e.At > unixSeconds(since) }
		if !slices.ContainsFunc(l.commits, isNew) {
			return fmt.Errorf("no commit through %s; its last error: %s", host, l.lastError[host])
		}
	}
	return nil
}

// checkOneDatabase reports a connection that found another database than the first.
func (l *rowLedger) checkOneDatabase() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.systems) > 1 {
		return fmt.Errorf("the database was created again: clients saw the system identifiers %s", strings.Join(l.systems, ", "))
	}
	return nil
}

// checkNoRowLost reports commits whose rows are not stored.
func checkNoRowLost(commits []entry, stored map[int64]bool) error {
	lost := slices.DeleteFunc(slices.Clone(commits), func(e entry) bool { return stored[e.Row] })
	if len(lost) > 0 {
		return fmt.Errorf("%d of %d committed rows are lost; the first is %+v", len(lost), len(commits), lost[0])
	}
	return nil
}

// checkServersTakeTurns reports a server that commits after one that was started later.
func checkServersTakeTurns(commits []entry) error {
	for k := 1; k < len(commits); k++ {
		if commits[k].Server < commits[k-1].Server {
			return fmt.Errorf("two servers committed at once: %+v, then %+v", commits[k-1], commits[k])
		}
	}
	return nil
}

// longestPause returns the longest time between two commits through one host, of those that end after a time.
func longestPause(commits []entry, since time.Time) time.Duration {
	longest, previous := 0.0, map[string]float64{}
	for _, e := range commits {
		if previous[e.Host] > 0 && e.At > unixSeconds(since) {
			longest = max(longest, e.At-previous[e.Host])
		}
		previous[e.Host] = e.At
	}
	return time.Duration(longest * float64(time.Second))
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMicro()) / 1e6 }

func TestRowLedgerFindsPlantedViolations(t *testing.T) {
	l := newRowLedger()
	stored := map[int64]bool{1: true, 2: true, 3: true, 99: true} // 99 was never acknowledged
	failures := func() []bool {
		commits := l.committed()
		return []bool{checkNoRowLost(commits, stored) != nil, checkServersTakeTurns(commits) != nil, l.checkOneDatabase() != nil}
	}

	for _, step := range []struct {
		entry entry
		want  []bool
	}{
		{entry{Host: "a", System: "7"}, []bool{false, false, false}},
		{entry{Host: "a", Row: 3, Server: 20, At: 25}, []bool{false, false, false}},
		{entry{Host: "a", Row: 1, Server: 10, At: 11}, []bool{false, false, false}},
		{entry{Host: "b", Error: "refused"}, []bool{false, false, false}},
		{entry{Host: "b", Row: 4, Server: 20, At: 26}, []bool{true, false, false}},
		{entry{Host: "b", Row: 2, Server: 10, At: 27}, []bool{true, true, false}},
		{entry{Host: "b", System: "8"}, []bool{true, true, true}},
	} {
		l.add(step.entry)
		if got := failures(); !slices.Equal(got, step.want) {
			t.Errorf("after %+v, the checks fail as %v, want %v", step.entry, got, step.want)
		}
	}

	if got := longestPause(l.committed(), time.Unix(20, 0)); got != 14*time.Second {
		t.Errorf("the longest pause is %s, want 14s", got)
	}
}
