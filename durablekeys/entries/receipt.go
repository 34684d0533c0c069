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

// FingerprintSize is the length in bytes of one hash of a client's request.
const FingerprintSize = 16

// Receipt names the entry that remembers a request's response.
type Receipt struct {
	// Name is unique in the key, and valid UTF-8.
	Name string
	// Number rises with each request that reuses the name. It is 0 for an Idempotency-Key.
	Number uint64
	// Fingerprint is a hash of the request, which a repeat must share. A client's may be followed by an identity hash, which
	// covers only the cookies that identify the client. A repeat must then share one of the two.
	Fingerprint string
	// OtherFingerprint, unless it is empty, is a second hash of the request. A stored receipt may have either.
	OtherFingerprint string
	// Keep is for how long after the commit, or after the last repeat, another repeat may begin.
	Keep time.Duration
	// Request is the ID of the request, by which a late response finds it.
	Request string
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

// matches reports whether the request repeats the one that has stored a fingerprint. It reads no setting of the service, so
// an unchanged request matches whichever cookies were named then or are named now.
func (r *Receipt) matches(stored string) bool {
	storedWhole, storedIdentity := r.splitFingerprint(stored)
	whole, identity := r.splitFingerprint(r.Fingerprint)

	isUnchanged := storedWhole == whole || (r.OtherFingerprint != "" && storedWhole == r.OtherFingerprint)
	isSameClient := identity != "" && storedIdentity == identity
	return isUnchanged || isSameClient
}

// splitFingerprint returns the hash of the whole request, and its identity hash or "".
func (r *Receipt) splitFingerprint(fingerprint string) (whole, identity string) {
	if len(fingerprint) != 2*FingerprintSize {
		return fingerprint, ""
	}
	return fingerprint[:FingerprintSize], fingerprint[FingerprintSize:]
}

// storedReceipt is the value of that entry.
type storedReceipt struct {
	number      uint64
	expires     int64
	fingerprint string
	response    string
}

func (s storedReceipt) hasExpired(now time.Time) bool { return s.expires <= now.UnixMilli() }

// encode returns the value of the receipt's entry.
func (s storedReceipt) encode() string {
	var spare [64]byte
	start := replica.AppendText(appendNumbers(spare[:0], s.number, uint64(s.expires)), s.fingerprint)
	return string(start) + s.response
}

// dueOf returns the cluster time at which a receipt with an expiry is due, whether or not it ages by a [ReceiptClock].
func dueOf(expires int64) int64 { return expires % replica.KeptFrom }

func (k *key) receiptName(r *Receipt) string { return receiptKind + tagOf(k.name) + r.Name }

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
	start := append(make([]byte, 0, longestStart), value[:min(len(value), longestStart)]...)
	in := replica.Reader{B: start}
	stored = storedReceipt{number: in.Uint(), expires: int64(in.Uint()), fingerprint: string(in.Bytes())}
	if in.Bad {
		return stored, errDamaged()
	}

	stored.response = value[len(start)-len(in.B):]
	return stored, nil
}

// find implements [Cause]. A client's repeat extends its receipt.
func (r *Receipt) find(k *key) (response string, isDone bool, err error) {
	stored, exists, err := k.receipt(r)
	switch {
	case !exists || stored.number < r.Number:
		return "", false, err
	case stored.number > r.Number: // nobody waits for this copy
		return "", false, fsm.Errorf(fsm.UnknownOutcome, "", "", "a later request has replaced this one's receipt")
	case !r.matches(stored.fingerprint):
		return "", false, fsm.Errorf(fsm.KeyReused, "", "", "a request with this Idempotency-Key has already been executed, with another method, target, body, cookies or credentials")
	}

	// An extension rewrites the response, so the margin must be used up first.
	if r.IsClients() && dueOf(stored.expires) < k.now.Add(r.Keep).UnixMilli() {
		k.storeReceipt(r, stored)
	}
	return stored.response, true, nil
}

// consume implements [Cause].
func (r *Receipt) consume(k *key, response []byte) error {
	earlier, _, err := k.receipt(r)
	if err != nil {
		return err
	}

	stored := storedReceipt{number: r.Number, expires: earlier.expires, fingerprint: r.Fingerprint, response: string(response)}
	if isDeferred := r.Request != "" && IsDeferral(response); isDeferred { // a repair's response may begin with any byte
		k.storeDeferral(r, stored)
	} else {
		k.storeReceipt(r, stored)
	}
	return nil
}

// storeReceipt writes a receipt, and raises its expiry to cover r.Keep from now.
func (k *key) storeReceipt(r *Receipt, stored storedReceipt) {
	stored.expires = max(dueOf(stored.expires), k.now.Add(r.Keep+ClockMargin).UnixMilli())
	if r.IsClients() {
		stored.expires += replica.KeptFrom
	}

	k.shard.PutUntil(k.receiptName(r), stored.encode(), stored.expires)
}

// KeepReceipt returns the value and the expiry with which an Idempotency-Key's receipt from before feature level 17 ages by a
// [ReceiptClock]. It returns those of any other entry, and of a damaged one, unchanged.
func KeepReceipt(name, value string, expires int64) (string, int64) {
	isClients := strings.HasPrefix(name, receiptKind) && MayStayOnDisk(name)
	if !isClients || expires <= 0 || expires >= replica.KeptFrom {
		return value, expires
	}

	stored, err := parseReceipt(value)
	if err != nil {
		return value, expires
	}
	stored.expires = replica.KeptFrom + expires
	return stored.encode(), stored.expires
}
