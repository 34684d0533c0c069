package sim

import (
	"runtime"
	"strings"
	"testing/synctest"
	"time"
)

// leakTimeout is how long a node's goroutines may take to end after the node.
const leakTimeout = 5 * time.Second

// maxStacks limits the size of a dump of all stacks.
const maxStacks = 16 << 20

// bubbleGoroutines returns the stacks of all other goroutines in the caller's
// synctest bubble.
func bubbleGoroutines() []string {
	synctest.Sleep(leakTimeout)
	buf := make([]byte, maxStacks)
	buf = buf[:runtime.Stack(buf, true)]
	stacks := strings.Split(string(buf), "\n\n")
	mine := bubbleOf(stacks[0])
	var left []string
	for _, s := range stacks[1:] {
		if mine != "" && bubbleOf(s) == mine && !strings.Contains(s, "testing/synctest.") {
			left = append(left, s)
		}
	}
	return left
}

// bubbleOf returns the number of the synctest bubble that a stack belongs to, or
// "".
func bubbleOf(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, after, ok := strings.Cut(head, "synctest bubble ")
	if !ok {
		return ""
	}
	return strings.TrimRight(after, "]:, durable")
}

// checkLeaks checks that the nodes have left no goroutine behind.
func (w *World) checkLeaks() {
	if left := bubbleGoroutines(); len(left) > 0 {
		w.violate("no leak", "%d goroutines are left:\n%s", len(left), strings.Join(left, "\n\n"))
	}
}
