package apps_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"
)

// outcome is what a client saw of one request.
type outcome struct {
	id    string
	kind  string
	phase string // in which it ended
	err   error
}

var loggedID = regexp.MustCompile(`(?m) id=(\S+)$`)

// executions returns the instances that logged each request ID, once for each line.
func executions(logs map[string]string) map[string][]string {
	byID := map[string][]string{}
	for instance, log := range logs {
		for _, match := range loggedID.FindAllStringSubmatch(log, -1) {
			byID[match[1]] = append(byID[match[1]], instance)
		}
	}
	return byID
}

// verdict describes the requests that break a promise.
type verdict struct {
	failed   []string
	repeated []string
	unlogged []string // succeeded, but in no log
}

// judge compares what clients saw with the logs of the instances.
func judge(outcomes []outcome, logs map[string]string) verdict {
	executed := executions(logs)

	var v verdict
	for _, o := range outcomes {
		request := fmt.Sprintf("%s (%s, during %s)", o.id, o.kind, o.phase)
		instances := executed[o.id]
		slices.Sort(instances)

		if o.err != nil {
			v.failed = append(v.failed, fmt.Sprintf("%s failed: %v", request, o.err))
		}
		if len(instances) > 1 {
			v.repeated = append(v.repeated, fmt.Sprintf("%s was executed by %v", request, instances))
		}
		if o.err == nil && len(instances) == 0 {
			v.unlogged = append(v.unlogged, request+" is in no log")
		}
	}
	return v
}

func (v verdict) problems() []string { return slices.Concat(v.failed, v.repeated, v.unlogged) }

func TestJudgeFindsPlantedViolations(t *testing.T) {
	logs := map[string]string{
		"a": "GET / id=r1\nGET / id=r3\nGET / id=r4\nGET / id=r4\nGET / id=r50\nGET / id=r6\n",
		"b": "starting\nGET / id=r3\nGET / id=-\nGET / id=-\nGET / id=r6\n",
	}
	var outcomes []outcome
	for _, id := range []string{"r1", "r2", "r3", "r4", "r5", "r6"} {
		outcomes = append(outcomes, outcome{id: id, kind: "get", phase: "update"})
	}
	outcomes[1].err = errors.New("502")
	outcomes[5].err = errors.New("504")

	want := []string{
		"r2 (get, during update) failed: 502",
		"r6 (get, during update) failed: 504",
		"r3 (get, during update) was executed by [a b]",
		"r4 (get, during update) was executed by [a a]",
		"r6 (get, during update) was executed by [a b]",
		"r5 (get, during update) is in no log",
	}
	got := judge(outcomes, logs).problems()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
