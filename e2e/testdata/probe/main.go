// Command probe is the only program in the containers of TestSameAsCompose. It prints what it sees as lines of JSON,
// performs the steps of $DO, which semicolons separate, and then waits for a signal.
//
// If its last argument ends in "check", it is a health check instead, which passes between the steps ready and sick.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The files by which the program and its health check communicate.
const (
	readyFile   = "/dev/shm/ready"
	checkedFile = "/dev/shm/checked"
)

var stopMark atomic.Value

func main() {
	if strings.HasSuffix(os.Args[len(os.Args)-1], "check") {
		_, err := os.Stat(readyFile)
		must(err)
		must(os.WriteFile(checkedFile, nil, 0o666))
		return
	}

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGUSR1)
	reportView()

	go func() {
		for step := range strings.SplitSeq(os.Getenv("DO"), ";") {
			if words := strings.Fields(step); len(words) > 0 {
				perform(words[0], words[1:])
			}
		}
		finish()
	}()

	report("signal", <-signals)
	if event := stopMark.Load(); event != nil {
		report("mark", event)
	}
	finish()
}

func perform(verb string, args []string) {
	switch verb {
	case "listen": // ADDRESS RESPONSE
		listen(args[0], args[1])
	case "listen-udp": // ADDRESS RESPONSE
		listenUDP(args[0], args[1])
	case "reach": // HOST PORT, which is expected to respond
		reach("tcp", args[0], args[1], patience)
	case "try": // HOST PORT, which may never respond
		reach("tcp", args[0], args[1], shortPatience)
	case "try-udp": // HOST PORT
		reach("udp", args[0], args[1], shortPatience)
	case "count": // HOST
		countAddresses(args[0])
	case "await-visit": // SECONDS
		report("visited", within(time.Duration(number(args[0]))*time.Second, isVisited.Load))
	case "see": // PATH
		reportFiles(args[0])
	case "write": // PATH TEXT
		report("writes "+args[0], outcome(appendTo(args[0], args[1])))
	case "await": // PATH
		awaitContent(args[0])
	case "ready":
		must(os.WriteFile(readyFile, nil, 0o666))
	case "await-check":
		report("checked", within(patience, func() bool { _, err := os.Stat(checkedFile); return err == nil }))
	case "sick":
		must(os.Remove(readyFile))
	case "mark": // EVENT
		report("mark", args[0])
	case "mark-stop": // EVENT, which is marked when a signal arrives
		stopMark.Store(args[0])
	case "sleep": // SECONDS
		time.Sleep(time.Duration(number(args[0])) * time.Second)
	case "first": // COUNT STEP, which only the first COUNT runs perform
		if runNumber() <= number(args[0]) {
			perform(args[1], args[2:])
		}
	case "exit": // STATUS
		finish()
		os.Exit(number(args[0]))
	default:
		must(fmt.Errorf("unknown step %q", verb))
	}
}

// runNumber counts the runs in a volume at /state.
var runNumber = sync.OnceValue(func() int {
	must(appendTo("/state/runs", "x"))
	return len(read("/state/runs"))
})

// finish reports that this run has no more steps.
var finish = sync.OnceFunc(func() { report("done", true) })

func report(key string, value any) {
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{"at": time.Now().UnixNano(), "key": key, "value": fmt.Sprint(value)}))
}

const (
	patience      = 2 * time.Minute
	shortPatience = 8 * time.Second
)

// within reports whether a condition holds before a time has passed.
func within(limit time.Duration, holds func() bool) bool {
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(250 * time.Millisecond) {
		if holds() {
			return true
		}
	}
	return false
}

func number(text string) int {
	n, err := strconv.Atoi(text)
	must(err)
	return n
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
