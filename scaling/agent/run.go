package agent

import (
	"context"
	"errors"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// tellRun shows a state to the worker of a row, if the row is a run of this node.
func (a *Agent) tellRun(ctx context.Context, s *fsm.State, row any) {
	if r, _ := row.(*fsm.Run); r != nil && r.Node == a.cfg.Node {
		a.tell(ctx, s, r.Instance, a.rowOf(s, r.Instance))
	}
}

// finishRun holds a run until its end, and reports its exit status. A run is neither checked nor measured.
func (w *worker) finishRun(ctx context.Context, st driver.Status, exit <-chan driver.Status) {
	if w.rowOrEmpty().State == fsm.Starting {
		w.report(fsm.InstanceReport{State: fsm.Running})
	}
	w.killIfAbandoned(ctx, st)
	ended := false
	for !ended && w.wanted() {
		select {
		case st = <-exit:
			ended = true
		case <-w.wake:
		case <-ctx.Done():
			return
		}
	}
	if !ended {
		w.wasStopped.Store(true)
		if st, ended = w.stop(ctx); !ended {
			return
		}
	}
	w.exitCode = exitCode(st.Exit)
	w.settle(ctx, fsm.Stopped, w.consoleNote(st)+reasonOf(st))
	if r := w.agent.cfg.Cluster.State().RunByInstance(w.id); r != nil && r.State.Terminal() {
		w.agent.met.runs.WithLabelValues(string(r.State)).Inc()
	}
}

// signalNumbers are those of the signals that terminate a process on Linux, where processes and containers run.
var signalNumbers = map[string]int{
	"HUP": 1, "INT": 2, "QUIT": 3, "ILL": 4, "TRAP": 5, "ABRT": 6, "BUS": 7, "FPE": 8, "KILL": 9, "USR1": 10, "SEGV": 11, "USR2": 12,
	"PIPE": 13, "ALRM": 14, "TERM": 15, "STKFLT": 16, "XCPU": 24, "XFSZ": 25, "VTALRM": 26, "PROF": 27, "IO": 29, "PWR": 30, "SYS": 31,
}

// signalNumber returns the number of a signal, which stands for the name of one that has none.
func signalNumber(name string) int {
	if number, err := strconv.Atoi(name); err == nil {
		return number
	}
	return signalNumbers[name]
}

// exitCode is the status that a shell would show; nil if the end says nothing about the command.
func exitCode(e *driver.Exit) *int {
	switch {
	case e == nil || !e.Known || e.NodeFault:
		return nil
	case e.Signal != "":
		return new(128 + signalNumber(e.Signal))
	}
	return new(e.Code)
}

// provesNotBegun reports whether the error of a Start proves that nothing has run. An engine
// may have started a container before its answer was lost.
func provesNotBegun(driverName string, err error) bool {
	switch fsm.KindOf(err) {
	case fsm.Invalid, fsm.Forbidden, fsm.NotFound, fsm.Exhausted:
		return true
	case fsm.Unavailable:
		return driverName != fsm.DriverDocker || errors.Is(err, driver.ErrNotBegun)
	}
	return false
}
