//go:build linux

package process_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func oomScoreAdj(t *testing.T, pid int) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid))
	must(t, err)
	value, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(t, err)
	return value
}

func TestInstancesAreKilledBeforeTheNode(t *testing.T) {
	own := oomScoreAdj(t, os.Getpid())
	want := min(max(own, 0)+driver.OOMScoreAdj, 1000)
	// A process is the node's equal until the node has seen it start.
	awaitScore := fmt.Sprintf(`n=0; until read v </proc/$$/oom_score_adj && [ $v = %d ]; do [ $((n+=1)) -gt 600 ] && exit 1; /bin/sleep 0.05; done`, want)

	n := open(t, allowOnlyShell)
	first := n.run(t, shellSpec("host", "/bin/sleep 120 & echo $! forked; wait")).PID
	child, err := strconv.Atoi(strings.Fields(n.output(t, "host", "forked"))[0])
	must(t, err)
	expect := func(what string, pid, want int) {
		t.Helper()
		if got := oomScoreAdj(t, pid); got != want {
			t.Errorf("%s has %d, want %d", what, got, want)
		}
	}
	expect("the instance", first, want)
	drivertest.Eventually(t, "its child has the score", func() bool { return oomScoreAdj(t, child) == want })
	expect("the node", os.Getpid(), own)
	expect("the log writer", n.writer(t, 0), own)

	if err := n.Exec(t.Context(), "host", []string{"/bin/sh", "-c", awaitScore}); err != nil {
		t.Errorf("its health check: %v", err)
	}
	if _, wait := n.startConsole(t, awaitScore); !wait().Clean() {
		t.Error("its console has kept the node's score")
	}

	for _, pid := range []int{first, child} { // as an earlier version has left them
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(strconv.Itoa(own)), 0); err != nil {
			t.Skipf("this user cannot lower a score: %v", err)
		}
	}
	n.reopen(t)
	expect("the adopted instance", first, want)
	expect("its adopted child", child, want)
}
