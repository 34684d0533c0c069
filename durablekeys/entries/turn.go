package entries

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// A turn has two steps, each under the shard's lock: Begin reads what the program gets, and Commit applies its reply. The
// caller keeps the key's other turns out between them, and makes sure that both happen under one leader. See ADR 129.

// Turn is one change or read of a key by its program.
type Turn struct {
	Key string
	// Cause is nil for a turn that only reads.
	Cause Cause
	// StartBy, unless it is zero, is when the turn must have begun. Its receipt may have expired after that.
	StartBy time.Time
	// Refusal, unless it is nil, is the error of both steps. It does not concern a cause that has taken effect before.
	Refusal error
	// Process may begin the tasks that the turn starts.
	Process *Process
	// StoredTrace is what its tasks and its messages without a delay continue.
	StoredTrace durablekeys.Trace
	// Opens is the ID of the listener that a request asks for; "" for none. The steps set Opened once that has a cursor.
	Opens  string
	Opened durablekeys.Cursor
}

// isClients reports whether a client waits for the turn.
func (t *Turn) isClients() bool {
	switch t.Cause.(type) {
	case *Receipt, FrameRef:
		return true
	}
	return false
}

// Cause is why a turn runs, such as a request's [*Receipt], a [Message] or a [RingingAlarm]. It takes effect once.
type Cause interface {
	// find reports whether the cause has taken effect, and returns its response if it has one. An error refuses the turn.
	find(k *key) (response string, isDone bool, err error)
	// consume records that the cause takes effect, before the turn's other writes. An error refuses the commit.
	consume(k *key, response []byte) error
}

// Text is a value as it is stored.
type Text struct{ Name, JSON string }

// View is what a turn finds.
type View struct {
	// IsDone says that the turn has taken effect before. Only Response is set then, if the cause has one.
	IsDone   bool
	Response string

	Version Version
	// Time is the calendar's.
	Time time.Time
	// Values are those without a slash in their names, and Folders the beginnings of the others, up to their first slash.
	// Both are sorted. IsTooLarge says that they exceed the limits of a read, and were left out.
	Values     []Text
	Folders    []string
	IsTooLarge bool
	// Results has the JSON of each of the turn's reads, and HasPage says that one has read values. The caller of Begin sets both.
	Results [][]byte
	HasPage bool
	// Alarm is zero for none. A ringing one counts, except in its own turn.
	Alarm time.Time
	// Attachment is the JSON of the turn's listener; "" for a turn without one.
	Attachment string
	// ReceiptLimit is that of the [Shard], for a request with an Idempotency-Key.
	ReceiptLimit int

	// head locates the values.
	head head
}

// Reads returns how many reads of all kinds the turn has made.
func (v *View) Reads() int { return len(v.Results) }

// Size returns the bytes of the view's values and results.
func (v *View) Size() (bytes int) {
	for _, value := range v.Values {
		bytes += len(value.Name) + len(value.JSON)
	}
	for _, result := range v.Results {
		bytes += len(result)
	}
	return bytes
}

// IsWhole reports whether the view has all values of its key.
func (v *View) IsWhole() bool { return len(v.Folders) == 0 && !v.IsTooLarge }

// Find returns the JSON of a value that the view has, or "".
func (v *View) Find(name string) string {
	n, exists := v.search(name)
	if !exists {
		return ""
	}
	return v.Values[n].JSON
}

// search returns the position that a name has among the view's values, or would have.
func (v *View) search(name string) (n int, exists bool) {
	return slices.BinarySearchFunc(v.Values, name, func(t Text, name string) int { return strings.Compare(t.Name, name) })
}

// Version identifies the state that a turn has read.
type Version struct {
	revision uint64
	// pendingAlarm is the ID of an alarm that had yet to ring.
	pendingAlarm uint64
	// isEmpty says that the key had neither values nor an alarm.
	isEmpty bool
}

// Changes reports whether the effects do more than send back what a turn has got.
func (e *Effects) Changes(v *View) bool {
	isChanged := func(value durablekeys.Value) bool {
		isUnknown := v.IsTooLarge || FolderOf(value.Name) != ""
		return isUnknown || !bytes.Equal(durablekeys.Shorten([]byte(v.Find(value.Name))), durablekeys.Shorten(value.JSON))
	}
	movesAlarm := e.Alarm != nil && (e.Alarm.At.IsZero() || !e.Alarm.At.Equal(v.Alarm))

	others := *e
	others.Values, others.Alarm = nil, nil
	return movesAlarm || !others.IsEmpty() || slices.ContainsFunc(e.Values, isChanged)
}

// Check refuses effects that are past the limits whatever the key has.
func (e *Effects) Check() error { return checkValues(e.Values) }

// CheckQuery refuses a query that is past the limits whatever the key has.
func CheckQuery(q durablekeys.Query) error { return checkQuery(q) }

// Begin reads the key, and writes only to extend a receipt. Its error has the kind Moved if the turn's alarm no longer rings.
// Here and in Commit, the kind Paused refuses scheduled work.
func (t *Turn) Begin(shard Shard, now time.Time) (v View, err error) {
	k, err := t.open(shard, now)
	if err != nil {
		return v, err
	}

	if t.Cause != nil {
		if v.Response, v.IsDone, err = t.Cause.find(k); err != nil {
			return v, err
		}
	}
	if err := t.readListener(k, &v); v.IsDone || err != nil {
		return v, err
	}
	if err := cmp.Or(t.Refusal, t.checkPause(k)); err != nil {
		return v, err
	}
	if !t.StartBy.IsZero() && now.After(t.StartBy) {
		return v, fsm.Errorf(fsm.Unavailable, "", "", "the key's turn has not come in time")
	}

	if r, is := t.Cause.(*Receipt); is && r.IsClients() {
		v.ReceiptLimit = shard.ReceiptLimit()
	}

	a := k.head.alarm
	v.head = k.head
	v.Version = Version{revision: k.head.revision, isEmpty: !k.isStored}
	v.Time = shard.ClockOffset().Calendar(now)
	if !a.isRinging {
		v.Version.pendingAlarm = a.id
	}
	if a.id != 0 && !t.isAlarm() {
		v.Alarm = time.UnixMilli(a.at)
	}

	if k.head.count > 0 {
		k.readTopLevel(&v)
	}
	return v, nil
}

func (t *Turn) open(shard Shard, now time.Time) (*key, error) {
	k := &key{shard: shard, name: HeadName(t.Key), now: now}
	return k, k.load()
}

func (t *Turn) isAlarm() bool {
	_, is := t.Cause.(RingingAlarm)
	return is
}

// readTopLevel skips each folder with one search, so its cost does not depend on the values in folders.
func (k *key) readTopLevel(v *View) {
	prefix, bytes := k.valueName(""), 0
	for from := prefix; from != "" && !v.IsTooLarge; {
		start := from
		from = ""
		k.shard.ScanLazily(start, prefix, func(entry string, value LazyValue) bool {
			name := entry[len(prefix):]
			if folder := FolderOf(name); folder != "" {
				v.Folders = append(v.Folders, folder)
				bytes += len(folder)
				from = prefix + strings.TrimSuffix(folder, "/") + "0" // the character after the slash
			} else {
				v.Values = append(v.Values, Text{name, value.Read()})
				bytes += len(name) + value.Size()
			}

			v.IsTooLarge = !FitsTurn(len(v.Values)+len(v.Folders), bytes)
			return from == "" && !v.IsTooLarge
		})
	}

	if v.IsTooLarge {
		v.Values, v.Folders = nil, nil
	}
}

// FolderOf returns the beginning of a value's name with its first slash, or "" if it has none.
func FolderOf(name string) string { return name[:strings.IndexByte(name, '/')+1] }

// FitsTurn reports whether a turn can carry so many values and folders, whose names and JSON take so many bytes.
func FitsTurn(count, bytes int) bool {
	return count <= durablekeys.MaxReadValues && bytes <= durablekeys.MaxRead
}

// smallResponse is the size of a response that a full store keeps for a turn which only deletes.
const smallResponse = 1 << 10

// Commit applies the effects of a turn, and writes its receipt. After an error, the caller must discard the writes. The kind
// StaleRevision says that the key has changed since Begin.
func (t *Turn) Commit(shard Shard, seen Version, e *Effects, response []byte, now time.Time) (Result, error) {
	k, err := t.reopen(shard, seen, now)
	if err != nil {
		return Result{}, err
	}
	if t.Cause != nil {
		if err := t.Cause.consume(k, response); err != nil {
			return Result{}, err
		}
	}

	k.alarmTurn = e.alarmTurn
	change := durablekeys.Change{Revision: k.head.revision, Values: e.Values, Alarm: t.alarmChange(k, e.Alarm)}
	if len(change.Values) > 0 || change.Alarm != nil || e.Index != nil {
		if err := k.write(change, e.Index); err != nil {
			return Result{}, err
		}
	}
	if err := t.schedule(k, e); err != nil {
		return Result{}, err
	}

	published, err := t.commitListeners(k, e)
	if err != nil {
		return Result{}, err
	}

	k.result.IsUpkeep, k.result.Exchange = t.admission(k, e, response, published+k.respond(e.Respond))
	return k.result, nil
}

// Recheck returns the error with which Commit would refuse any effects.
func (t *Turn) Recheck(shard Shard, seen Version, now time.Time) error {
	_, err := t.reopen(shard, seen, now)
	return err
}

func (t *Turn) reopen(shard Shard, seen Version, now time.Time) (*key, error) {
	k, err := t.open(shard, now)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(t.Refusal, t.checkPause(k)); err != nil {
		return nil, err
	}
	if !k.isAt(seen) {
		return nil, fsm.Errorf(fsm.StaleRevision, "", "", "the key has changed during the turn")
	}
	return k, nil
}

// isAt reports whether the key is as a turn has seen it. An alarm that has begun to ring changes nothing for a turn.
// Nor does the revision of an empty key, which rises with the floor that it shares with other keys.
func (k *key) isAt(seen Version) bool {
	isStillEmpty := seen.isEmpty && !k.isStored
	hasOnlyRung := k.head.revision == seen.revision+1 && seen.pendingAlarm != 0 && k.rings(seen.pendingAlarm)
	return k.head.revision == seen.revision || hasOnlyRung || isStillEmpty
}

// alarmChange returns the change of the alarm that a reply causes. An alarm's own turn clears it. Any other leaves it alone
// if it names its present time, also while it rings.
func (t *Turn) alarmChange(k *key, asked *durablekeys.AlarmChange) *durablekeys.AlarmChange {
	switch {
	case t.isAlarm() && asked == nil:
		return &durablekeys.AlarmChange{Cancel: true}
	case !t.isAlarm() && asked != nil && k.head.alarm.id != 0 && !asked.At.IsZero() && roundUp(asked.At) == k.head.alarm.at:
		return nil
	}
	return asked
}

// outboxShare returns how full a turn may make its key's outbox.
func (t *Turn) outboxShare(e *Effects) share {
	switch t.Cause.(type) {
	case *Receipt, FrameRef:
		return ofClients
	case Message:
		if len(e.Send) == 1 {
			return ofForwards
		}
	}
	return ofOthers
}
