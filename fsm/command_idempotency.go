package fsm

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"
)

// How long and how many answered requests are remembered.
const (
	requestTTL      = 24 * time.Hour
	maxRequests     = 100_000
	requestsPerSwep = 4
	originWindow    = 64
)

// Request is the remembered outcome of a write with an Idempotency-Key: the
// same key again gets the same answer and changes nothing. The row itself is
// not kept: its revision tells whether it still is the one that was answered.
type Request struct {
	ID      string `json:"id"`
	Seq     uint64 `json:"seq"`
	Command string `json:"command"`
	Hash    uint64 `json:"hash"`
	// Fingerprint is that of the [Envelope], from [LevelFingerprint] on.
	Fingerprint uint64    `json:"fingerprint,omitempty"`
	At          time.Time `json:"at"`
	// Revision is that of the row which the write was answered with, and
	// Created says that the write made it. They are kept from [LevelTruth] on.
	Revision uint64 `json:"revision,omitempty"`
	Created  bool   `json:"created,omitempty"`
	// Refused is the kind of Err, from [LevelSafeguards] on. It stands for Err in the digest,
	// so that versions may word an error differently. Err must stay the last field.
	Refused Kind   `json:"refused,omitempty"`
	Err     *Error `json:"err,omitempty"`
}

// Reused is the error for another request with the same id.
func (r *Request) Reused() *Error {
	return Errorf(KeyReused, "request", r.ID, "was used for another write").
		WithHint("this write was not applied; give each write its own Idempotency-Key")
}

var requestTable = tableSpec[Request]{
	Name: "requests", Noun: "request", Encoded: true,
	Key:    func(r *Request) string { return r.ID },
	Hashed: withoutWording,
}

// withoutWording cuts Err off the JSON of a [Request] that has Refused.
// The row decides, not the feature level, so that the rows of older snapshots keep their hashes.
func withoutWording(row string) string {
	// These texts cannot occur inside a JSON string, where quotes are escaped.
	head, _, failed := strings.Cut(row, `,"err":`)
	if failed && strings.Contains(head, `,"refused":`) {
		return head
	}
	return row
}

// RequestAge orders the remembered requests by age.
type RequestAge struct {
	Seq uint64    `json:"seq"`
	ID  string    `json:"id"`
	At  time.Time `json:"at"`
}

var requestAgeTable = tableSpec[RequestAge]{
	Name: "requestOrder", Noun: "request", Encoded: true,
	Key: func(a *RequestAge) string { return seqKey("", a.Seq) },
}

// askedFor is the body of a command as its client has asked for it, without what
// the accepting node has added: a retry may reach a node that adds something else.
func (tx *Tx) askedFor(c Envelope) []byte {
	if c.Name != (PutTemplate{}).Name() || tx.Level() < LevelTruth {
		return c.Body
	}
	mayHaveAdditions := bytes.Contains(c.Body, []byte(`"refusedEnv"`)) || bytes.Contains(c.Body, []byte(`"allowedEnv"`))
	if !mayHaveAdditions { // the command need not be decoded twice
		return c.Body
	}

	cmd, err := c.Open()
	p, _ := cmd.(PutTemplate)
	if err != nil || len(p.RefusedEnv)+len(p.Template.AllowedEnv) == 0 {
		return c.Body
	}
	p.RefusedEnv, p.Template.AllowedEnv = nil, nil
	body, err := json.Marshal(p)
	if err != nil {
		return c.Body
	}
	return body
}

// remember stores a request's outcome and drops a few that are too old or too
// many, so that the work of each command stays bounded.
func (tx *Tx) remember(r *Request) {
	r.Seq, r.At = 1, tx.Meta.Time
	for _, last := range tx.RequestOrder.Backward("") {
		r.Seq = last.Seq + 1
		break
	}
	var old []*RequestAge
	for _, a := range tx.RequestOrder.All() {
		tooMany := tx.Requests.Len()-len(old) >= maxRequests
		if len(old) == requestsPerSwep || (!tooMany && tx.Meta.Time.Sub(a.At) < requestTTL) {
			break
		}
		old = append(old, a)
	}
	for _, a := range old {
		tx.del(&tx.State.Requests, a.ID)
		tx.del(&tx.State.RequestOrder, seqKey("", a.Seq))
	}
	tx.put(&tx.State.Requests, r)
	tx.put(&tx.State.RequestOrder, &RequestAge{Seq: r.Seq, ID: r.ID, At: r.At})
}

// Origin is where batches of commands come from: one process of one node. It
// remembers which batches were applied, so that a batch which is sent again
// after a failover applies once.
type Origin struct {
	Node string `json:"node"`
	// Boot tells the processes of a node apart; a newer one starts afresh.
	Boot uint64 `json:"boot"`
	// High is the highest batch number applied. Bit k of Seen says that
	// batch High-k was.
	High uint64 `json:"high"`
	Seen uint64 `json:"seen"`
}

var originTable = tableSpec[Origin]{
	Name: "origins", Noun: "origin", Key: func(o *Origin) string { return o.Node },
}

// applied reports whether a batch has been applied. A batch of an earlier
// process, or one older than the window, counts as applied: nobody waits for
// it any more, and it must not be applied late.
func (o *Origin) applied(b BatchID) bool {
	switch {
	case b.Boot != o.Boot:
		return b.Boot < o.Boot
	case b.Seq > o.High:
		return false
	case o.High-b.Seq >= originWindow:
		return true
	}
	return o.Seen&(1<<(o.High-b.Seq)) != 0
}

// with returns the origin after a batch was applied.
func (o Origin) with(b BatchID) *Origin {
	if b.Boot != o.Boot {
		return &Origin{Node: b.Node, Boot: b.Boot, High: b.Seq, Seen: 1}
	}
	if b.Seq > o.High {
		o.Seen = o.Seen<<min(b.Seq-o.High, originWindow) | 1
		o.High = b.Seq
	} else {
		o.Seen |= 1 << (o.High - b.Seq)
	}
	return &o
}

// Quarantined is an entry whose command panicked while it was applied. Every
// replica drops its effects and goes on; the row says what to look at.
type Quarantined struct {
	Index   uint64    `json:"index"`
	Number  int       `json:"number"`
	Command string    `json:"command"`
	Panic   string    `json:"panic"`
	At      time.Time `json:"at"`
}

var quarantineTable = tableSpec[Quarantined]{
	Name: TableQuarantine, Noun: "quarantined entry",
	Key: func(q *Quarantined) string { return seqKey(seqKey("", q.Index), uint64(q.Number)) },
}
