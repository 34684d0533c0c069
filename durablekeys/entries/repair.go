package entries

import (
	"cmp"
	"encoding/json"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// uploadLapse is how long an upload waits for its next part.
const uploadLapse = time.Minute

// Progress is the response to a Repair or a Sweep.
type Progress struct {
	Revision uint64
	Messages int
	// HasMore says that there are further messages to repair, or further entries to sweep.
	HasMore bool
	// Unrenewed is the revision of a repair that needs a new epoch and a sweep; 0 for none.
	Unrenewed uint64
}

// CheckRepair refuses a repair that is invalid whatever its key has.
func CheckRepair(r *durablekeys.Repair) error {
	if err := durablekeys.CheckKey(r.Key); err != nil {
		return err
	}

	isReplacement := r.Action == durablekeys.Stage || r.Action == durablekeys.Replace
	isOfMessages := r.Action == durablekeys.RetryMessages || r.Action == durablekeys.DiscardMessages
	takesID := slices.Contains([]durablekeys.Action{durablekeys.DiscardMessages, durablekeys.CancelTasks, durablekeys.DiscardTasks, durablekeys.DiscardClosings}, r.Action)
	switch {
	case repairs[r.Action] == nil:
		return fsm.Errorf(fsm.Invalid, "", "", "%.40q is not an action", r.Action)
	case r.ID == "" || len(r.ID) > durablekeys.MaxRepairID || !utf8.ValidString(r.ID):
		return fsm.Errorf(fsm.Invalid, "", "", "the ID must have 1 to %d bytes of UTF-8", durablekeys.MaxRepairID)
	case r.Action == durablekeys.Set && len(r.Values) == 0:
		return fsm.Errorf(fsm.Invalid, "", "", "the action set needs values")
	case r.Action != durablekeys.Set && !isReplacement && len(r.Values) > 0:
		return fsm.Errorf(fsm.Invalid, "", "", "the action %s takes no values", r.Action)
	case r.Part < 0 || (r.Part > 0 && !isReplacement):
		return fsm.Errorf(fsm.Invalid, "", "", "the action %s cannot have part %d", r.Action, r.Part)
	case r.Action != durablekeys.Replace && !r.Alarm.IsZero():
		return fsm.Errorf(fsm.Invalid, "", "", "the action %s takes no alarm", r.Action)
	case r.Action != durablekeys.Replace && len(r.Index) > 0:
		return fsm.Errorf(fsm.Invalid, "", "", "the action %s takes no index entries", r.Action)
	case r.ToGroup != "" && (r.To == "" || !fsm.ValidName(r.ToGroup)):
		return fsm.Errorf(fsm.Invalid, "", "", "the receiver's group must be the name of a group, and needs the receiver's key")
	case (r.To != "" && !isOfMessages) || (r.Message != "" && !takesID):
		return fsm.Errorf(fsm.Invalid, "", "", "the action %s cannot select messages in this way", r.Action)
	}
	return cmp.Or(checkPart(r.Values, !isReplacement), CheckIndexEntries(r.Index))
}

// CheckIndexEntries refuses entries that no program could have declared for one key.
func CheckIndexEntries(list []durablekeys.IndexEntry) error {
	isJSON := func(text []byte) bool { return len(text) == 0 || (json.Valid(text) && utf8.Valid(text)) }
	for _, e := range list {
		if !isJSON(e.At) || !isJSON(e.Body) {
			return fsm.Errorf(fsm.Invalid, "", "", "in the index %.64q, at and body must be JSON in UTF-8", e.Index)
		}
	}

	_, err := NewIndexChange(nil, list)
	return err
}

func checkPart(values []durablekeys.Value, mayDelete bool) error {
	if err := checkValues(values); err != nil {
		return err
	}

	bytes := 0
	for _, v := range values {
		if v.JSON == nil && mayDelete {
			continue
		}
		if err := CheckValue(v); err != nil {
			return err
		}
		bytes += len(v.Name) + len(v.JSON)
	}

	if len(values) > durablekeys.MaxPartValues || bytes > durablekeys.MaxPart {
		return fsm.Errorf(fsm.TooLarge, "", "", "the change has %d values of %d bytes; at most %d values and %d bytes are allowed",
			len(values), bytes, durablekeys.MaxPartValues, durablekeys.MaxPart)
	}
	return nil
}

// CheckValue refuses a value that no program could have stored.
func CheckValue(v durablekeys.Value) error {
	if err := checkValues([]durablekeys.Value{v}); err != nil {
		return err
	}
	if !json.Valid(v.JSON) || !utf8.Valid(v.JSON) || durablekeys.IsNull(v.JSON) {
		return fsm.Errorf(fsm.Invalid, "", "", "the value %q must be JSON in UTF-8, other than null", v.Name)
	}
	return nil
}

// repair is one repair of a key.
type repair struct {
	*durablekeys.Repair
	k        *key
	cleanup  *cleanup
	progress Progress
	// index is nil unless the repair replaces the key.
	index *IndexChange
}

var repairs = map[durablekeys.Action]func(*repair) error{
	durablekeys.Set:             (*repair).set,
	durablekeys.Stage:           (*repair).stage,
	durablekeys.Replace:         (*repair).restore,
	durablekeys.Delete:          (*repair).delete,
	durablekeys.Erase:           (*repair).delete,
	durablekeys.RingAlarm:       (*repair).ringAlarm,
	durablekeys.CancelAlarm:     (*repair).cancelAlarm,
	durablekeys.RetryMessages:   (*repair).retryMessages,
	durablekeys.DiscardMessages: (*repair).discardMessages,
	durablekeys.Pause:           (*repair).pause,
	durablekeys.Resume:          (*repair).resume,
	durablekeys.RetryTasks:      (*repair).retryTasks,
	durablekeys.CancelTasks:     (*repair).cancelTasks,
	durablekeys.DiscardTasks:    (*repair).discardTasks,
	durablekeys.RetryClosings:   (*repair).retryClosings,
	durablekeys.DiscardClosings: (*repair).discardClosings,
}

// repair carries out a repair, unless its receipt shows that it has taken effect.
func (k *key) repair(asked *durablekeys.Repair, startBy time.Time) error {
	receipt := Receipt{Name: repairReceipt + asked.ID, Fingerprint: fingerprintOf(asked), Keep: durablekeys.RepairTTL}
	response, isDone, err := receipt.find(k)
	switch isOther := fsm.KindOf(err) == fsm.KeyReused; {
	case isOther && asked.Action == durablekeys.Stage: // a late copy finds the receipt of the last part
		k.result.Response = Progress{Revision: k.head.revision}.append(nil)
		return nil
	case isOther:
		return fsm.Errorf(fsm.KeyReused, "", "", "another change of the key had this ID").WithHint("nothing was changed; give each change its own ID")
	case isDone || err != nil:
		k.result.Response = []byte(response)
		return err
	case k.now.After(startBy):
		return fsm.Errorf(fsm.Unavailable, "", "", "the change has not reached the key in time")
	}
	if err := k.checkCondition(asked.IfRevision); err != nil {
		return err
	}

	r := &repair{Repair: asked, k: k}
	if r.cleanup, err = k.loadCleanup(); err != nil {
		return err
	}
	if err := repairs[r.Action](r); err != nil {
		return err
	}

	if k.head.revision != k.was.revision {
		r.cleanup.unrenewed = k.head.revision
		r.progress.Unrenewed = k.head.revision
	}
	r.cleanup.save()

	r.progress.Revision = k.head.revision
	k.result.Response = r.progress.append(nil)
	if r.Action != durablekeys.Stage {
		return receipt.consume(k, k.result.Response)
	}
	return nil
}

// fingerprintOf returns a checksum that a repeat shares with its repair.
func fingerprintOf(r *durablekeys.Repair) string {
	return string(order.AppendUint32(nil, crc32.ChecksumIEEE(appendRepair(nil, r))))
}

func (k *key) checkCondition(revision *uint64) error {
	switch {
	case revision == nil, *revision == 0 && k.head.isEmpty(), *revision == k.head.revision:
		return nil
	case *revision == 0:
		return fsm.Errorf(fsm.StaleRevision, "", "", "the key exists")
	}
	return fsm.Errorf(fsm.StaleRevision, "", "", "the key has revision %d, not %d", k.head.revision, *revision)
}

func (r *repair) write(values []durablekeys.Value, alarm *durablekeys.AlarmChange) error {
	return r.k.write(durablekeys.Change{Revision: r.k.head.revision, Values: values, Alarm: alarm}, r.index)
}

func (r *repair) set() error { return r.write(r.Values, nil) }

// stage adds the values to the key's upload. A first part abandons any other upload.
func (r *repair) stage() error {
	u := &r.cleanup.upload
	switch {
	case u.id == r.ID && r.Part < u.parts && r.Action == durablekeys.Stage: // it is a repeat
		return nil
	case u.id != r.ID && r.Part == 0:
		*u = upload{id: r.ID, generation: max(1, rand.Uint64())}
	case u.id != r.ID || r.Part != u.parts:
		return fsm.Errorf(fsm.Conflict, "", "", "the earlier parts of the key's new values are gone, or were not %d", r.Part).
			WithHint("nothing was changed; another replacement may have begun, or none followed for %s", uploadLapse)
	}

	for _, v := range r.Values {
		name := r.k.valuePrefix(u.generation) + v.Name
		if _, exists, _ := r.k.shard.Compare(name, nil); exists {
			return fsm.Errorf(fsm.Invalid, "", "", "the value %q is in two parts", v.Name)
		}

		r.k.shard.Put(name, string(v.JSON))
		u.count++
		u.bytes += len(v.Name) + len(v.JSON)
	}

	u.parts++
	u.lapses = r.k.now.Add(uploadLapse).UnixMilli()
	return CheckSize(u.count, u.bytes)
}

// restore also closes the key's listeners, which know its former values.
func (r *repair) restore() error {
	if f, err := r.k.loadFeed(); err == nil && f.listeners > 0 {
		f.skip()
		f.save()
	}
	return r.replace()
}

func (r *repair) replace() (err error) {
	if r.index, err = NewIndexChange(nil, r.Index); err != nil {
		return err
	}
	r.index.isWhole = true

	alarm := &durablekeys.AlarmChange{Cancel: r.Alarm.IsZero(), At: r.Alarm}
	if r.Part == 0 && r.k.head.count <= durablekeys.MaxPartValues {
		return r.write(append(r.deletions(), r.Values...), alarm)
	}

	if err := r.stage(); err != nil {
		return err
	}
	u := r.cleanup.upload
	r.cleanup.upload = upload{}

	r.k.head.generation = u.generation
	r.k.head.count, r.k.head.bytes = u.count, u.bytes
	err = r.write(nil, alarm)
	r.k.result.IsUpkeep = len(r.Values) == 0 && !r.k.indexGrowth.stores
	return err
}

// deletions returns those of the key's values that the repair lacks.
func (r *repair) deletions() (list []durablekeys.Value) {
	prefix := r.k.valueName("")
	r.k.shard.ScanLazily(prefix, prefix, func(entry string, _ LazyValue) bool {
		name := entry[len(prefix):]
		if !slices.ContainsFunc(r.Values, func(v durablekeys.Value) bool { return v.Name == name }) {
			list = append(list, durablekeys.Value{Name: name})
		}
		return true
	})
	return list
}

// delete also abandons an upload, whose values must not outlast an erasure.
func (r *repair) delete() error {
	for _, kind := range storedKinds {
		if kind.beforeDelete == nil {
			continue
		}
		if err := kind.beforeDelete(r.k); err != nil {
			return err
		}
	}

	r.cleanup.upload = upload{}
	if err := r.replace(); err != nil {
		return err
	}

	r.cleanup.receiptsFrom = r.k.emptyReceipts(r.k.receiptName(&Receipt{}), new(budget))
	if _, hasFeed := r.k.shard.Get(r.k.feedName()); hasFeed && !r.k.deleteFeed(new(budget)) {
		r.cleanup.hasGarbage = true
	}
	r.k.result.IsUpkeep = true
	return nil
}

// retry makes failed work of any kind due now, also if it is parked. save stores the work with the time of its next try.
func (r *repair) retry(t *durablekeys.Tries, nextTry time.Time, save func(nextTry int64)) {
	if t.Failures > 0 && (nextTry.After(r.k.now) || t.Crashes.Count > 0) {
		t.Crashes = durablekeys.Crashes{}
		save(min(nextTry.UnixMilli(), r.k.now.UnixMilli()))
		r.progress.Messages++
	}
}

// ringAlarm makes the alarm due, and keeps the ID of its turn, from which those of its tasks derive. An alarm without a stored
// turn ID keeps that ID only if it is due already.
func (r *repair) ringAlarm() (err error) {
	a := &r.k.head.alarm

	switch {
	case a.id == 0:
		return errNoAlarm()
	case r.k.isPaused():
		return fsm.Errorf(fsm.Conflict, "", "", "the key is paused").WithHint("nothing was changed; resume it with `paceline durable resume`")
	case a.isRinging:
		a.nextTry = r.k.now.UnixMilli()
		a.Crashes = durablekeys.Crashes{}
		err = r.k.save()
	case !a.turn.isZero():
		r.k.alarmTurn = a.turn
		err = r.write(nil, &durablekeys.AlarmChange{})
	case !r.k.alarmTurn.isZero() && !r.k.isBefore(time.UnixMilli(a.at)): // a write would give it a random turn ID
		a.nextTry = min(a.nextTry, r.k.now.UnixMilli())
		err = r.k.save()
	default:
		err = r.write(nil, &durablekeys.AlarmChange{})
	}

	r.k.result.IsUpkeep = true
	return err
}

func (r *repair) cancelAlarm() error {
	if r.k.head.alarm.id == 0 {
		return errNoAlarm()
	}
	return r.write(nil, &durablekeys.AlarmChange{Cancel: true})
}

func errNoAlarm() error { return fsm.Errorf(fsm.NotFound, "", "", "the key has no alarm") }
