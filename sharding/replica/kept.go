package replica

import (
	"github.com/tidwall/btree"

	"github.com/pacelinehq/paceline/sharding/keytree"
)

// A kept value has an expiry that is never reached, and that only orders it. The replica's user moves a mark through that
// order, and the values before the mark are overdue (ADR 144). The mark is neither stored nor sent.

// KeptFrom is the expiry from which a value stays until its user deletes it.
const KeptFrom = keytree.KeptFrom

const (
	// keptStep is the span of expiries, in milliseconds, whose values become overdue together.
	keptStep = 10_000
	// stepBytes is the memory of one step in a [keptIndex].
	stepBytes = 56
)

// keptBytes is what some kept values take, as [table.packed] and [table.resident] count it.
type keptBytes struct{ packed, resident int }

func (b *keptBytes) add(other keptBytes, sign int) {
	b.packed += sign * other.packed
	b.resident += sign * other.resident
}

// keptIndex sums the kept values by steps of their expiry, so that the overdue bytes are known without a scan.
type keptIndex struct {
	// steps has the bytes of each step that has values, including its own stepBytes, by its first expiry.
	steps btree.Map[int64, keptBytes]
	// mark is the beginning of a step, and overdue the sum of the steps before it.
	mark    int64
	overdue keptBytes
}

func stepOf(at int64) int64 { return at / keptStep * keptStep }

// add counts a value in, or out if its bytes are negative. It returns by how much the index's own memory has grown.
func (x *keptIndex) add(at int64, delta keptBytes) (own int) {
	start := stepOf(at)
	step, exists := x.steps.Get(start)
	switch {
	case !exists:
		own = stepBytes
	case step.packed+delta.packed == stepBytes:
		own = -stepBytes
	}

	delta.add(keptBytes{own, own}, 1)
	step.add(delta, 1)
	if own < 0 {
		x.steps.Delete(start)
	} else {
		x.steps.Set(start, step)
	}

	if start < x.mark {
		x.overdue.add(delta, 1)
	}
	return own
}

// setMark moves the mark either way, to the beginning of a time's step. It visits only the steps in between.
func (x *keptIndex) setMark(at int64) {
	from, to, sign := x.mark, stepOf(at), 1
	x.mark = to
	if to < from {
		from, to, sign = to, from, -1
	}

	x.steps.Ascend(from, func(start int64, step keptBytes) bool {
		if start < to {
			x.overdue.add(step, sign)
		}
		return start < to
	})
}

func (v items) HasKept() bool { return v.r.table.kept.steps.Len() > 0 }

func (v items) ScanKept(yield func(item) bool) {
	v.r.table.keys.AscendDeadlines(keytree.Kept, func(value keytree.Ref) bool { return yield(unpack(value)) })
}

func (v items) MarkOverdue(before int64) { v.r.table.kept.setMark(before) }

func (v items) OverdueBefore() int64 { return v.r.table.kept.mark }

func (v items) ScanOverdue(yield func(end int64, packed, resident int) bool) {
	x := &v.r.table.kept
	x.steps.Scan(func(start int64, step keptBytes) bool {
		return start < x.mark && yield(start+keptStep, step.packed, step.resident)
	})
}
