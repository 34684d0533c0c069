package agent

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The results that are kept of one instance, and the bytes of each one's problem and output.
const (
	checksKept      = 100
	maxCheckProblem = 256
	maxCheckOutput  = 1024
)

// CheckResult is the outcome of one health check or heartbeat.
type CheckResult struct {
	At time.Time
	// Took is 0 for a heartbeat.
	Took time.Duration
	// Problem is empty for a check that passed.
	Problem string
	// Output is what the instance has said about the problem.
	Output string
	// Status is that of the response to an http check; 0 if there was none.
	Status int
}

// checkLog keeps the last results of each instance in memory. They outlive the
// instance for as long as its row does, because they say why it was replaced.
type checkLog struct {
	mu      sync.Mutex
	results map[string][]CheckResult
}

func (l *checkLog) add(id string, took time.Duration, status int, err error, output string) {
	r := CheckResult{At: time.Now(), Took: took, Status: status, Output: strings.Clone(output[:min(len(output), maxCheckOutput)])}
	if err != nil {
		text := err.Error()
		r.Problem = strings.Clone(text[:min(len(text), maxCheckProblem)])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.results[id]
	if len(list) == checksKept {
		list = slices.Delete(list, 0, 1)
	}
	l.results[id] = append(list, r)
}

func (l *checkLog) of(id string) []CheckResult {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.results[id])
}

// prune drops the results of instances that the state has forgotten.
func (l *checkLog) prune(s *fsm.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.results, func(id string, _ []CheckResult) bool { return !s.Instances.Has(id) })
}
