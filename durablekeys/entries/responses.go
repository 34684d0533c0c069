package entries

import (
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file removes the headers and bodies from stored responses. A receipt keeps its number, fingerprint, status and expiry,
// so a repeat never runs.

// IsWorthDropping reports whether a delivered response is large enough for [DropDelivered].
func IsWorthDropping[T string | []byte](response T) bool { return len(response) > smallResponse }

// DropDelivered empties the response in a proxy's own receipt, which nobody reads once its request has ended. It does nothing if
// a later request has reused the receipt's name.
func DropDelivered(shard Shard, owner string, r *Receipt, now time.Time) (_ Result, isDropped bool) {
	k := key{shard: shard, name: HeadName(owner), now: now}
	name := k.receiptName(r)
	value, _ := shard.Get(name)

	stored, err := parseReceipt(value)
	if err == nil && r.Number > 0 && stored.number == r.Number && IsWorthDropping(stored.response) {
		isDropped = k.emptyReceipt(name, value) > 0
	}
	return Result{IsUpkeep: true}, isDropped
}

// dropResponses empties the receipts of Idempotency-Keys in the whole shard, from a name on. It spares the proxies' own
// receipts, because their clients may still be waiting for a first response.
func (k *key) dropResponses(from string) {
	const prefix = receiptKind + "{"

	var b budget
	var dropped durablekeys.Size
	next := ""
	k.shard.ScanLazily(max(from, prefix), prefix, func(name string, value LazyValue) bool {
		if !b.spend(name) {
			next = name
			return false
		}

		if _, rest, _ := strings.Cut(name, "}"); !strings.HasPrefix(rest, ClientReceipt) {
			return true
		}
		if freed := k.emptyLazyReceipt(name, value, &b); freed > 0 {
			dropped.Add(durablekeys.Size{Count: 1, Bytes: freed})
		}
		return true
	})

	k.result.IsUpkeep = true
	k.result.Response = appendSize(replica.AppendText(nil, next), dropped)
}

// DecodeDropped decodes the response to DropResponses. next is the name at which to go on; "" at the end.
func DecodeDropped(b []byte) (dropped durablekeys.Size, next string, err error) {
	in := replica.Reader{B: b}
	next, dropped = string(in.Bytes()), readSize(&in)
	if in.Bad {
		return durablekeys.Size{}, "", errDamaged()
	}
	return dropped, next, nil
}

// emptyReceipts empties the key's receipts from a name on, except those of repairs. It returns the name at which to go on;
// "" at the end.
func (k *key) emptyReceipts(from string, b *budget) (next string) {
	prefix := k.receiptName(&Receipt{})
	k.shard.ScanLazily(from, prefix, func(name string, value LazyValue) bool {
		if !b.spend(name) {
			next = name
			return false
		}

		if !strings.HasPrefix(name[len(prefix):], repairReceipt) {
			k.emptyLazyReceipt(name, value, b)
		}
		return true
	})
	return next
}

// emptyLazyReceipt is [key.emptyReceipt] within a budget. A lost receipt becomes one that no request matches, so its repeat
// is refused, and never runs.
func (k *key) emptyLazyReceipt(name string, value LazyValue, b *budget) (freed int) {
	b.read += value.Size()
	if !value.IsLost() {
		return k.emptyReceipt(name, value.Read())
	}

	unmatched := replica.AppendText(appendNumbers(nil, 0, uint64(value.Expires())), "lost")
	k.shard.PutUntil(name, string(unmatched), value.Expires())
	return max(0, value.Size()-len(unmatched))
}

// emptyReceipt leaves only the status of a receipt's response, and returns how many bytes that frees. It deletes an expired
// receipt. It does not write an empty one again, because the disk may be full.
func (k *key) emptyReceipt(name, value string) (freed int) {
	stored, err := parseReceipt(value)
	empty := withoutContent(stored.response)
	switch {
	case err != nil || stored.response == empty || IsDeferral(stored.response):
		return 0
	case stored.hasExpired(k.now):
		k.shard.Delete(name)
		return 0
	}

	start := value[:len(value)-len(stored.response)]
	k.shard.PutUntil(name, start+empty, stored.expires)
	return max(0, len(stored.response)-len(empty))
}

// withoutContent returns a response in HTTP/1.1 that has only the status of another.
func withoutContent(response string) string {
	statusLine, _, _ := strings.Cut(response, "\r\n")
	return statusLine + "\r\nContent-Length: 0\r\n\r\n"
}
