package proxy

import (
	"reflect"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/rounds"
)

// HoldRound makes the turns for an owner wait until begin is called. waiting counts them. The gate uses the real clock, so
// only a round that lies in the future is never overdue on a slow machine.
func (p *Proxy) HoldRound(group, id string) (waiting func() int, begin func()) {
	gate := &p.plans.targets()[group].all[id].rounds
	for range 1000 {
		gate.NoteReply(0)
	}

	var held [3]*rounds.Round[*roundTurn]
	for n := range held {
		held[n], _ = gate.Join(nil, nil)
		*fieldOf[time.Time](held[n], "began") = time.Now().Add(time.Hour)
	}

	waiting = func() int {
		mu := fieldOf[sync.Mutex](gate, "mu")
		mu.Lock()
		defer mu.Unlock()

		if next := *fieldOf[*rounds.Round[*roundTurn]](gate, "next"); next != nil {
			return *fieldOf[int](next, "present")
		}
		return 0
	}
	return waiting, func() {
		for _, round := range held {
			round.Leave()
		}
	}
}

func fieldOf[T any](pointer any, name string) *T {
	field := reflect.ValueOf(pointer).Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
}

// ResumeBatches ends an owner's pause.
func (p *Proxy) ResumeBatches(group, id string) {
	p.plans.targets()[group].all[id].batchesResumeAt.Store(0)
}

// SuspectWait sets how long a suspect that hangs or is lost holds up the next one.
func (p *Proxy) SuspectWait(d time.Duration) { p.timing.suspectTurn = d }
