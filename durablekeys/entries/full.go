package entries

// What a full store accepts of a turn (ADR 129). The store cannot decide that from the turn's writes, because the sender
// deletes the message later, often in another shard. Receipts, heads and positions are bookkeeping, and do not count.

// Exchange says whether the turn of a message or an alarm replaces what it consumes with messages or an alarm, and stores no
// more than it frees. Such turns can follow each other for ever, so a store accepts them only while it has some capacity left.
type Exchange uint8

const (
	// NoExchange is for all other requests.
	NoExchange Exchange = iota
	// EvenExchange sends no more messages than it consumes. Full memory accepts it, unless it moves bytes from the disk there.
	EvenExchange
	// MultiplyingExchange sends more. The last turn of each message may store a little more than the message took, so a loop
	// of these could grow. So could turns that keep the outcome of a task, which have this kind too.
	MultiplyingExchange
)

// balance is how much more a turn stores than it and its message free. An item is a value, a message or an alarm.
// An index entry counts as a value.
type balance struct{ values, messages, alarms, bytes int }

func (b balance) isEven() bool { return b.values+b.messages+b.alarms <= 0 && b.bytes <= 0 }

// isAboutEven allows one more value, with a short name, and an alarm. So the message 5 can credit a new "balance".
func (b balance) isAboutEven() bool { return b.values <= 1 && b.bytes <= idLength }

// storedCause is a cause that its turn frees, such as a message.
type storedCause interface {
	size() int
}

var _ storedCause = Message{}

func (m Message) size() int { return len(m.JSON) }

func (t *Turn) balanceOf(k *key, e *Effects) balance {
	count, bytes := e.scheduled()
	b := balance{values: k.head.count - k.was.count, messages: count, bytes: k.head.bytes - k.was.bytes + bytes}
	b.alarms = k.head.alarms() - k.was.alarms()
	b.values += k.indexGrowth.count
	b.bytes += k.indexGrowth.bytes

	if cause, isStored := t.Cause.(storedCause); isStored {
		b.messages--
		b.bytes -= cause.size()
	}
	return b
}

func (h head) alarms() int {
	if h.alarm.id == 0 {
		return 0
	}
	return 1
}

// admission returns [Result.IsUpkeep] and [Result.Exchange] for a turn whose effects the key has. excess is what counts
// of its late responses and its publication.
func (t *Turn) admission(k *key, e *Effects, response []byte, excess int) (isUpkeep bool, exchange Exchange) {
	scheduled, _ := e.scheduled()
	sends := scheduled > 0
	if t.isClients() {
		return k.result.IsUpkeep && !sends && !e.Defers && !e.Accepts && e.Attachment == nil && excess == 0 && len(response) <= smallResponse, NoExchange
	}

	b := t.balanceOf(k, e)
	b.bytes += excess
	hasLargeFrames := excess > 0 && len(e.Publish) > 0 // they take memory, and what the turn frees may not

	switch _, isStored := t.Cause.(storedCause); {
	case isStored && !sends && b.isAboutEven() && hasLargeFrames:
		return false, EvenExchange
	case isStored && !sends && b.isAboutEven():
		return true, NoExchange
	case !b.isEven() && t.keepsOnlyOutcome(b, sends):
		return false, MultiplyingExchange
	case !b.isEven():
		return false, NoExchange
	case b.messages > 0:
		return false, MultiplyingExchange
	case sends || k.head.alarm.id != 0 || hasLargeFrames:
		return false, EvenExchange
	}
	return true, NoExchange
}

// keepsOnlyOutcome reports whether the turn of a result would be even if the task's outcome counted as freed.
func (t *Turn) keepsOnlyOutcome(b balance, sends bool) bool {
	task, isResult := t.Cause.(*Task)
	if !isResult {
		return false
	}

	b.bytes -= task.outcomeSize()
	return b.isEven() || (!sends && b.isAboutEven())
}

const (
	// maxWaitingResults is how many bytes of results may wait in a shard of a full store, beside the largest one.
	maxWaitingResults = 256 << 10
	// resultOverhead is what each result counts beside its JSON. It also bounds how many entries a measurement visits.
	resultOverhead = 256
)

// holdsTasksBack reports whether a shard begins no task. A full store accepts each result unchecked, so they could grow without
// bound. But some must be allowed to wait: the store may refuse their turns until other tasks have freed memory. The largest
// does not count, so that no single result stops a shard.
func holdsTasksBack(shard Shard) (isHeld bool) {
	if !shard.IsFull() {
		return false
	}

	total, largest := 0, 0
	shard.Scan(string(FirstResult), dueResultKind, func(position, _ string) bool {
		size, _, _ := shard.Compare(resultNameAt(position), nil)
		total += size + resultOverhead
		largest = max(largest, size)
		isHeld = total-largest > maxWaitingResults
		return !isHeld
	})
	return isHeld
}

// resultNameAt returns the name of the entry with the JSON of the result at a position.
func resultNameAt(position string) string {
	owner, id, _ := splitName(position)
	t := Task{k: &key{name: HeadName(owner)}}
	t.ID = id
	return t.resultName()
}
