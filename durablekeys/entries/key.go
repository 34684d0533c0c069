package entries

import (
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/clockoffset"
)

// Shard is a transaction on the newest entries of a shard. It need not show its own writes.
//
// An entry that [MayStayOnDisk] may not be at hand. Its value then reads as "", but the shard voids the whole step, loads the
// value, and runs the step again. So a step may run several times, and should read only the values that it needs.
type Shard interface {
	Values
	// Scan yields the entries that have a prefix, from a name on, in order.
	Scan(from, prefix string, yield func(name, value string) bool)
	// Compare returns the size of an entry's value, and whether that equals another. It reads none that it can tell apart.
	Compare(name string, value []byte) (size int, exists, isEqual bool)
	Put(name, value string)
	// PutUntil writes an entry that expires at a time, in milliseconds.
	PutUntil(name, value string, expires int64)
	Delete(name string)
	// ClockOffset is how far the time of the transaction, which is the cluster's, is ahead of the calendar.
	ClockOffset() clockoffset.Offset
	// ReceiptLimit is how many bytes the receipts of one key's Idempotency-Keys may take now. It is 0 while no key of the shard can have that many.
	ReceiptLimit() int
	// IsFull reports whether the store refuses writes that are no upkeep.
	IsFull() bool
}

// Values is the part of a [Shard] by which a key's values are read.
type Values interface {
	Get(name string) (value string, exists bool)
	// ScanLazily is [Shard.Scan] that reads only the values which are asked for. A value is valid during its call.
	ScanLazily(from, prefix string, yield func(name string, value LazyValue) bool)
	// ScanBackward is ScanLazily from the last entry before a name, which sorts no later than the end of the prefix. Only turns call it.
	ScanBackward(before, prefix string, yield func(name string, value LazyValue) bool)
}

// Result is the outcome of a request that was not refused.
type Result struct {
	// Response is for [DecodeResponse].
	Response []byte
	// Scheduled has, for each index, the first position that the request has given work.
	Scheduled []Position
	// IsUpkeep says that the request only deletes, or moves an alarm on. A full store accepts it, or it could never get
	// emptier, and its alarms would stop.
	IsUpkeep bool
	// Exchange lets a full store accept a turn that is no upkeep.
	Exchange Exchange
	// Unearned is how many of the bytes that the request frees make no room for it: a full store has accepted them unchecked.
	Unearned int
}

// key is a durable key during one request.
type key struct {
	shard Shard
	name  string // of its head
	now   time.Time
	// head begins as was. A key that is not stored has the revision of its slot's floor.
	head, was head
	isStored  bool
	result    Result
	// alarmTurn is the turn ID for an alarm that the request sets.
	alarmTurn turnID
	// indexGrowth is that of the request's write.
	indexGrowth indexGrowth
}

// Apply carries out a request that has passed [Request.Check], for the key whose head has a name. After an error, it has
// written nothing, except for the steps of operators, whose writes the caller must discard. The caller checks the fence.
func Apply(shard Shard, name string, r *Request, now time.Time) (Result, error) {
	k := key{shard: shard, name: name, now: now}
	switch r.Op { // the key of a walk only selects its shard
	case Measure:
		k.measure(r.Walk)
		return k.result, nil
	case ListBacklogs:
		k.listBacklogs(r.Walk.Keys.After, r.Query.Limit)
		return k.result, nil
	case DropResponses:
		k.dropResponses(r.Walk.From)
		return k.result, nil
	}

	if err := k.load(); err != nil {
		return Result{}, err
	}
	isOfHandler := r.IsFenced() && r.Alarm != 0
	if isOfHandler && !k.rings(r.Alarm) {
		return Result{}, fsm.Errorf(durablekeys.Moved, "", "", "this request's alarm has been moved, cancelled or handled").
			WithHint("respond with 421")
	}
	if isOfHandler && k.isPaused() {
		return Result{}, fsm.Errorf(durablekeys.Moved, "", "", "this request's alarm waits, because its key is paused").WithHint("respond with 421")
	}

	var err error
	switch r.Op {
	case Read, Inspect:
		if err = k.read(shard, r.Query); err == nil && r.Op == Inspect {
			k.addDetails(r.Query)
		}
		return k.result, err
	case Repair:
		k.alarmTurn = randomTurnID()
		err = k.repair(r.Repair, r.StartBy)
		return k.result, err
	case Sweep:
		err = k.sweep(r.Renewed)
		return k.result, err
	case ListMessages:
		err = k.listMessages(r.Query.After, r.Query.Limit)
		return k.result, err
	case ListTasks:
		err = k.listTasks(r.Query.After, r.Query.Limit)
		return k.result, err
	case SettleReleases:
		err = k.settleReleases(r.Released)
		return k.result, err
	case Write:
		err = k.write(r.Change, nil)
	case Ring:
		err = k.ring()
	case Settle:
		err = k.settle(r.Outcome)
	}

	k.result.Response = newResponse(k.head, 0)
	return k.result, err
}

// addDetails adds what only operators see to the response of a read.
func (k *key) addDetails(q durablekeys.Query) {
	if k.isPaused() {
		markPaused(k.result.Response)
	}
	if k.head.list != "" && q.After == "" {
		start := len(k.result.Response)
		k.result.Response = appendIndexEntries(k.result.Response, k.readIndexEntries())
		k.result.Response = appendCount(k.result.Response, indexFlag, len(k.result.Response)-start)
	}

	k.result.Response = appendCount(k.result.Response, tasksFlag, k.loadTaskCount().count)
	if f, err := k.loadFeed(); err == nil { // a damaged feed must not hide the key's values
		k.result.Response = appendCount(k.result.Response, listenersFlag, f.listeners)
	}
}

func (k *key) load() (err error) {
	var stored string
	if stored, k.isStored = k.shard.Get(k.name); k.isStored {
		k.was, err = decodeHead(stored)
	} else {
		k.was.revision, err = k.floor()
	}

	k.head = k.was
	return err
}

func (k *key) floor() (uint64, error) {
	stored, exists := k.shard.Get(floorName(tagOf(k.name)))
	if !exists {
		return 0, nil
	}

	floor, err := strconv.ParseUint(stored, 10, 64)
	if err != nil {
		return 0, errDamaged()
	}
	return floor, nil
}

// save writes the head, and moves the alarm's entry. It fails only before its first write.
func (k *key) save() error {
	if k.head.isEmpty() && !k.keepsEmptyHead() {
		if err := k.remove(); err != nil {
			return err
		}
	} else {
		k.shard.Put(k.name, k.head.encode())
	}

	old, next := k.position(k.was.alarm), k.position(k.head.alarm)
	if old != "" && old != next {
		k.shard.Delete(string(old))
	}
	if next != "" && old != next {
		k.shard.Put(string(next), "")
	}
	if next != "" && (k.head.alarm.id != k.was.alarm.id || old != next) { // a new alarm may have the position of one that was delivered
		k.result.schedule(next)
	}
	return nil
}

// remove deletes the head of an empty key. Its revision lives on in the floor, so that it never falls.
func (k *key) remove() error {
	floor, err := k.floor()
	if err != nil {
		return err
	}

	if k.head.revision > floor {
		k.shard.Put(floorName(tagOf(k.name)), strconv.FormatUint(k.head.revision, 10))
	}
	if k.isStored {
		k.shard.Delete(k.name)
	}
	k.head.revision = max(k.head.revision, floor)
	return nil
}

func (k *key) valueName(name string) string {
	if k.head.generation == 0 { // with one allocation
		return valueKind + tagOf(k.name) + name
	}
	return k.valuePrefix(k.head.generation) + name
}
