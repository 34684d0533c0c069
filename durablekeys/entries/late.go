package entries

import (
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// A deferred request has a receipt that waits, until a later turn writes a response into it (ADR 135):
//
//	r{KEY}c ID      with an Idempotency-Key; the deferral is followed by the receipt's Keep, which begins with the response
//	r{KEY}w ID      without one. The proxy's own receipt has a deferral for good, because a later request may reuse its name

// Deferral takes the place of a deferred request's response. No response in HTTP/1.1 begins with it.
const Deferral = "?"

// lateReceipt begins the name of the second receipt of a deferred request without an Idempotency-Key.
const lateReceipt = "w"

// IsDeferral reports whether a request's response is only a [Deferral].
func IsDeferral[T string | []byte](response T) bool {
	return len(response) > 0 && response[0] == Deferral[0]
}

// Late returns the receipt that gets the late response to r's request.
func (r *Receipt) Late() *Receipt {
	late := *r
	if !r.IsClients() {
		late.Name = lateReceipt + r.Request
	}
	return &late
}

// storeDeferral writes the receipts of a deferred request.
func (k *key) storeDeferral(r *Receipt, stored storedReceipt) {
	if r.IsClients() {
		stored.response += strconv.FormatInt(r.Keep.Milliseconds(), 10)
		stored.expires = k.now.Add(durablekeys.MaxDeferral).UnixMilli()
	} else {
		k.storeReceipt(r.Late(), stored)
	}
	k.storeReceipt(r, stored)
}

// respond writes a turn's late responses, and returns by how many bytes they exceed a small response each. A full store does
// not count the rest, because it accepts no deferral: each waiting receipt grows only once.
func (k *key) respond(list []durablekeys.LateResponse) (excess int) {
	for _, late := range list {
		if k.storeResponse(ClientReceipt+late.To, late.Response) || k.storeResponse(lateReceipt+late.To, late.Response) {
			excess += max(0, len(late.Response)-smallResponse)
		}
	}
	return excess
}

// storeResponse writes a response into a receipt, and reports whether that was waiting for one. It skips a damaged receipt,
// because an error would block the turn for ever.
func (k *key) storeResponse(name string, response []byte) bool {
	r := &Receipt{Name: name}
	stored, exists, _ := k.receipt(r)
	keep, isWaiting := strings.CutPrefix(stored.response, Deferral)
	if !exists || !isWaiting || stored.hasExpired(k.now) {
		return false
	}

	if milliseconds, err := strconv.ParseInt(keep, 10, 64); err == nil {
		r.Keep = time.Duration(milliseconds) * time.Millisecond
		stored.expires = 0 // Keep counts from now
	}
	stored.response = string(response)
	k.storeReceipt(r, stored)
	return true
}

// awaitsResponse reports whether an entry of the key is the receipt into which a turn can write a late response.
func (k *key) awaitsResponse(name, value string) bool {
	rest := name[len(receiptKind)+len(tagOf(k.name)):]
	if !strings.HasPrefix(name, receiptKind) || (!strings.HasPrefix(rest, ClientReceipt) && !strings.HasPrefix(rest, lateReceipt)) {
		return false
	}

	stored, err := parseReceipt(value)
	return err == nil && IsDeferral(stored.response) && !stored.hasExpired(k.now)
}

// ReadLate returns the response to the deferred request that has a receipt, or a [Deferral] while it has none. The error has
// the kind UnknownOutcome if the request is no longer known, as after a restore.
func ReadLate(shard Shard, owner string, r *Receipt, now time.Time) (response string, _ error) {
	k := key{shard: shard, name: HeadName(owner), now: now}
	stored, exists, _ := k.receipt(r.Late())
	if !exists || !r.matches(stored.fingerprint) {
		return "", fsm.Errorf(fsm.UnknownOutcome, "", "", "the receipt of the deferred request is gone")
	}
	return stored.response, nil
}
