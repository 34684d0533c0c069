package entries

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The receiver of a message keeps a receipt, so that no later delivery runs it again:
//
//	i{TO}ID    nothing; it has no expiry until the sender releases it

func (k *key) receivedName(id MessageID) string { return receivedKind + tagOf(k.name) + string(id) }

// find implements [Cause].
func (m Message) find(k *key) (response string, isDone bool, err error) {
	_, isDone = k.shard.Get(k.receivedName(m.ID))
	return "", isDone, nil
}

// consume implements [Cause].
func (m Message) consume(k *key, _ []byte) error {
	name := k.receivedName(m.ID)
	if _, isReleased := k.shard.Get(name); isReleased { // the next Begin finds the receipt
		return fsm.Errorf(fsm.StaleRevision, "", "", "the message was discarded during its turn")
	}

	k.shard.Put(name, "")
	return nil
}

// Release lets the receipts of messages expire, because their sender has deleted them. Until then they have no expiry.
func Release(shard Shard, receiver string, ids []MessageID, now time.Time) Result {
	k := key{shard: shard, name: HeadName(receiver)}
	for _, id := range ids {
		shard.PutUntil(k.receivedName(id), "", now.Add(DeliveryWindow+ClockMargin).UnixMilli())
	}
	return Result{IsUpkeep: true}
}
