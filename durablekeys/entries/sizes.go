package entries

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file measures receipts and waiting messages. Receipts expire without a step of their key, so no stored counter could
// follow them.

// receiptOverhead is about what a receipt takes beside its name and its value.
const receiptOverhead = 40

// SizeOf returns about how many bytes the receipt takes in a key, with a response.
func (r *Receipt) SizeOf(key string, response []byte) int {
	const framing = len(receiptKind+"{}") + 8 // and the number, the expiry and a length
	return receiptOverhead + framing + len(key) + len(r.Name) + len(r.Fingerprint) + len(response)
}

// sizeOfReceipt measures the entry of a request's or a message's receipt. An expired one is about to be deleted, and has no size.
func sizeOfReceipt(name string, value LazyValue, now time.Time) durablekeys.Size {
	if expires := value.Expires(); expires != 0 && expires <= now.UnixMilli() {
		return durablekeys.Size{}
	}
	return durablekeys.Size{Count: 1, Bytes: receiptOverhead + len(name) + value.Size()}
}

// maxDeferralReceipt is more than the size of any receipt that awaits a late response.
const maxDeferralReceipt = 200

// measureReceipts measures the receipts whose names have a prefix, from a name on. It returns the name at which to go on; "" at the end.
func (k *key) measureReceipts(prefix, from string, b *budget) (size durablekeys.Size, deferred int, next string) {
	k.shard.ScanLazily(max(from, prefix), prefix, func(name string, value LazyValue) bool {
		if !b.spend(name) {
			next = name
			return false
		}

		size.Add(sizeOfReceipt(name, value, k.now))
		if value.Size() <= maxDeferralReceipt && k.awaitsResponse(name, value.Read()) {
			deferred++
		}
		return true
	})
	return size, deferred, next
}

// MeasureClientReceipts is one bounded step of measuring the receipts of a key's Idempotency-Keys. It begins at from, which is ""
// or an earlier step's next. next is "" at the end.
func MeasureClientReceipts(shard Shard, owner, from string, now time.Time) (size durablekeys.Size, next string) {
	k := key{shard: shard, name: HeadName(owner), now: now}
	size, _, next = k.measureReceipts(k.receiptName(&Receipt{Name: ClientReceipt}), from, new(budget))
	return size, next
}

// Walk is one bounded step through the keys of a shard.
type Walk struct {
	// Keys selects the keys to measure.
	Keys durablekeys.KeyRange
	// From is the name at which the last step has ended; "" at the beginning.
	From string
}

// KeyInShard returns a key that a shard of a group's data stores. A [Walk] is addressed to it.
func KeyInShard(data *fsm.Keyspace, shard int) string {
	slot := 0
	for slot < fsm.HashSlots-1 && fsm.ShardOfSlot(slot, data.Shards) != shard {
		slot++
	}
	return strconv.Itoa(int(slotTags()[slot]))
}

// measuredKinds are the kinds of the entries by which a walk finds keys, in the order in which it measures them.
var measuredKinds = [...]string{receivedKind, outboxKind, receiptKind}

// afterTag, appended to a hash tag, follows all names that have that tag. No name has this byte.
const afterTag = "\xff"

// measure responds with the sizes of the next keys that have receipts or waiting messages. A key can span several steps.
func (k *key) measure(w *Walk) {
	var b budget
	var rows []byte
	next := ""

	prefix, first, last := w.tags()
	tags := tagSearch{shard: k.shard, prefix: prefix}
	for tag := tags.first(first); tag != afterTag && tag <= last; tag = tags.first(tag + afterTag) {
		if !b.spend(tag) {
			next = measuredKinds[0] + tag
			break
		}

		other := key{shard: k.shard, name: headKind + tag, now: k.now}
		if !w.Keys.Only.Selects(other.exists()) {
			continue
		}

		var sizes durablekeys.Sizes
		sizes, next = other.measureFrom(w.From, &b)
		name, _ := keyIn(other.name)
		rows = appendSize(appendSize(replica.AppendText(rows, name), sizes.Receipts), sizes.Messages)
		rows = appendNumbers(rows, uint64(sizes.Deferred))
		if next != "" {
			break
		}
	}
	k.result.Response = append(replica.AppendText(nil, next), rows...)
}

// tags returns what the hash tags of the walk's keys begin with, and bounds that include the first and the last.
func (w *Walk) tags() (prefix, first, last string) {
	prefix = tagOf(HeadPrefix(w.Keys.Prefix))
	first, last = prefix, afterTag
	if w.Keys.First != "" {
		first = max(first, tagOf(HeadName(w.Keys.First)))
	}
	if w.Keys.After != "" {
		first = max(first, tagOf(HeadName(w.Keys.After))+afterTag)
	}
	if w.Keys.Last != "" {
		last = tagOf(HeadName(w.Keys.Last))
	}
	return prefix, max(first, tagIn(w.From)), last
}

// tagIn returns the hash tag in the name of a receipt or an outbox, with its braces; "" for none.
func tagIn(name string) string {
	start, end := strings.IndexByte(name, '{'), strings.IndexByte(name, '}')
	if start < 0 || end < start {
		return ""
	}
	return name[start : end+1]
}

// tagSearch finds the hash tags of the keys with receipts or waiting messages, in order.
type tagSearch struct {
	shard  Shard
	prefix string
	// ahead has the next tag of each kind, so that no deleted entry is passed twice.
	ahead [len(measuredKinds)]string
}

// first returns the first tag that is not before from; afterTag for none.
func (s *tagSearch) first(from string) string {
	for n, kind := range measuredKinds {
		if s.ahead[n] >= from {
			continue
		}

		s.ahead[n] = afterTag
		s.shard.ScanLazily(kind+from, kind+s.prefix, func(name string, _ LazyValue) bool {
			s.ahead[n] = cmp.Or(tagIn(name), afterTag)
			return false
		})
	}
	return slices.Min(s.ahead[:])
}

// exists reports whether the key has values or an alarm. A damaged head counts.
func (k *key) exists() bool { return k.load() != nil || !k.head.isEmpty() }

// measureFrom measures the key's entries. If from is one of their names, it leaves out the earlier ones.
func (k *key) measureFrom(from string, b *budget) (sizes durablekeys.Sizes, next string) {
	tag := tagOf(k.name)
	if tagIn(from) != tag {
		from = ""
	}

	if sizes.Receipts, _, next = k.measureReceipts(receivedKind+tag, from, b); next != "" {
		return sizes, next
	}
	if from < k.outboxName() {
		o := k.loadOutbox()
		sizes.Messages = durablekeys.Size{Count: o.count, Bytes: o.bytes}
	}

	ofRequests, deferred, next := k.measureReceipts(receiptKind+tag, from, b)
	sizes.Receipts.Add(ofRequests)
	sizes.Deferred = deferred
	return sizes, next
}

// DecodeSizes decodes the response to Measure. next is the name at which to go on; "" at the end.
func DecodeSizes(b []byte) (list []durablekeys.KeySizes, next string, err error) {
	in := replica.Reader{B: b}
	next = string(in.Bytes())
	for len(in.B) > 0 && !in.Bad {
		list = append(list, durablekeys.KeySizes{Key: string(in.Bytes()), Receipts: readSize(&in), Messages: readSize(&in)})
		list[len(list)-1].Deferred = int(in.Uint())
	}

	if in.Bad {
		return nil, "", errDamaged()
	}
	return list, next, nil
}

func appendSize(b []byte, s durablekeys.Size) []byte {
	return appendNumbers(b, uint64(s.Count), uint64(s.Bytes))
}

func readSize(in *replica.Reader) durablekeys.Size {
	return durablekeys.Size{Count: int(in.Uint()), Bytes: int(in.Uint())}
}

func (w *Walk) append(b []byte) []byte {
	for _, text := range []string{w.Keys.Prefix, w.Keys.After, w.Keys.First, w.Keys.Last, w.From} {
		b = replica.AppendText(b, text)
	}
	return appendNumbers(b, uint64(w.Keys.Only))
}

func readWalk(in *replica.Reader) *Walk {
	w := &Walk{}
	for _, text := range []*string{&w.Keys.Prefix, &w.Keys.After, &w.Keys.First, &w.Keys.Last, &w.From} {
		*text = string(in.Bytes())
	}
	w.Keys.Only = durablekeys.KeyFilter(in.Uint())
	return w
}
