package entries

import (
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// ClockMargin is by how much a receipt outlives the time by which a copy of its request or message must begin. The next
// leader's clock may be behind.
const ClockMargin = time.Minute

// Receipt names the entry that remembers a request's response.
type Receipt struct {
	// Name is unique in the key, and valid UTF-8.
	Name string
	// Number rises with each request that reuses the name. It is 0 for an Idempotency-Key.
	Number uint64
	// Fingerprint is a hash of the request, which a repeat must share.
	Fingerprint string
	// OtherFingerprint, unless it is empty, is a second hash of the request. A stored receipt may have either.
	OtherFingerprint string
	// Keep is for how long after the commit, or after the last repeat, another repeat may begin.
	Keep time.Duration
}

// The beginnings of the names of receipts.
const (
	// ClientReceipt is for a request with an Idempotency-Key.
	ClientReceipt = "c"
	// repairReceipt is for a repair.
	repairReceipt = "o"
)

// IsClients reports whether the receipt belongs to an Idempotency-Key.
func (r *Receipt) IsClients() bool { return strings.HasPrefix(r.Name, ClientReceipt) }

func (r *Receipt) matches(fingerprint string) bool {
	return fingerprint == r.Fingerprint || (r.OtherFingerprint != "" && fingerprint == r.OtherFingerprint)
}

// storedReceipt is the value of that entry.
type storedReceipt struct {
	number      uint64
	expires     int64
	fingerprint string
	response    string
}

func (k *key) receiptName(r *Receipt) string { return receiptKind + tagOf(k.name) + r.Name }

func (k *key) receivedName(id MessageID) string { return receivedKind + tagOf(k.name) + string(id) }

func (k *key) receipt(r *Receipt) (stored storedReceipt, exists bool, err error) {
	value, exists := k.shard.Get(k.receiptName(r))
	if !exists {
		return stored, false, nil
	}

	stored, err = parseReceipt(value)
	return stored, err == nil, err
}

func parseReceipt(value string) (stored storedReceipt, err error) {
	const longestStart = 128 // of the fields before the response, which is not copied
	start := []byte(value[:min(len(value), longestStart)])
	in := replica.Reader{B: start}
	stored = storedReceipt{number: in.Uint(), expires: int64(in.Uint()), fingerprint: string(in.Bytes())}
	if in.Bad {
		return stored, errDamaged()
	}

	stored.response = value[len(start)-len(in.B):]
	return stored, nil
}

// findReceipt reports whether the turn has taken effect, and returns its response. A client's repeat extends its receipt.
func (t *Turn) findReceipt(k *key) (response string, isDone bool, err error) {
	if t.Message.ID != "" {
		_, isDone = k.shard.Get(k.receivedName(t.Message.ID))
		return "", isDone, nil
	}
	if t.Receipt.Name == "" {
		return "", false, nil
	}

	stored, exists, err := k.receipt(&t.Receipt)
	switch {
	case !exists || stored.number < t.Receipt.Number:
		return "", false, err
	case stored.number > t.Receipt.Number: // nobody waits for this copy
		return "", false, fsm.Errorf(fsm.UnknownOutcome, "", "", "a later request has replaced this one's receipt")
	case !t.Receipt.matches(stored.fingerprint):
		return "", false, fsm.Errorf(fsm.KeyReused, "", "", "a request with this Idempotency-Key has already been executed, with another method, target, body, cookies or credentials")
	}

	// An extension rewrites the response, so the margin must be used up first.
	if t.Receipt.IsClients() && stored.expires < k.now.Add(t.Receipt.Keep).UnixMilli() {
		k.storeReceipt(&t.Receipt, stored)
	}
	return stored.response, true, nil
}

func (t *Turn) putReceipt(k *key, response []byte) {
	if t.Message.ID != "" {
		name := k.receivedName(t.Message.ID)
		if _, isReleased := k.shard.Get(name); !isReleased { // a message that is discarded during its turn is released early
			k.shard.Put(name, "")
		}
	}
	if t.Receipt.Name == "" {
		return
	}

	earlier, _, _ := k.receipt(&t.Receipt) // Begin has reported a damaged one
	k.storeReceipt(&t.Receipt, storedReceipt{number: t.Receipt.Number, expires: earlier.expires, fingerprint: t.Receipt.Fingerprint, response: string(response)})
}

// storeReceipt writes a receipt, and raises its expiry to cover r.Keep from now.
func (k *key) storeReceipt(r *Receipt, stored storedReceipt) {
	expires := max(stored.expires, k.now.Add(r.Keep+ClockMargin).UnixMilli())

	var spare [64]byte
	start := replica.AppendText(appendNumbers(spare[:0], stored.number, uint64(expires)), stored.fingerprint)
	k.shard.PutUntil(k.receiptName(r), string(start)+stored.response, expires)
}

// Release lets the receipts of messages expire, because their sender has deleted them. Until then they have no expiry.
func Release(shard Shard, receiver string, ids []MessageID, now time.Time) Result {
	k := key{shard: shard, name: HeadName(receiver)}
	for _, id := range ids {
		shard.PutUntil(k.receivedName(id), "", now.Add(DeliveryWindow+ClockMargin).UnixMilli())
	}
	return Result{IsUpkeep: true}
}
