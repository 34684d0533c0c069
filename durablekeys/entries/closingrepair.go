package entries

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// This file has what operators do with the closing turns of a key's listeners.

// eachClosing passes the key's ended listeners to change, until the budget is spent. change spends what it writes.
func (r *repair) eachClosing(change func(*Listener, *budget)) error {
	r.k.result.IsUpkeep = true
	f, err := r.k.loadFeed()
	if err != nil || f.isDeleted {
		return err
	}

	var b budget
	prefix := r.k.listenerName("")
	r.k.shard.Scan(prefix, prefix, func(name, stored string) bool {
		id := name[len(prefix):]
		if isOpenRecord(stored) || (r.Message != "" && r.Message != id) {
			return true
		}

		var l *Listener
		if l, err = r.k.parseListener(id, stored); err == nil {
			change(l, &b)
		}
		return err == nil && !b.isSpent()
	})
	r.progress.HasMore = b.isSpent()
	return err
}

// spend counts the entries that saving or deleting an ended listener writes.
func (l *Listener) spend(b *budget) {
	b.spend(l.k.listenerName(l.ID))
	b.spend(string(l.stored))
	b.bytes += len(l.stored) + len(l.attachment)
}

func (r *repair) retryClosings() error {
	return r.eachClosing(func(l *Listener, b *budget) {
		r.retry(&l.Tries, l.nextTry, func(nextTry int64) {
			l.nextTry = time.UnixMilli(nextTry)
			l.save()
			l.spend(b)
		})
	})
}

// discardClosings deletes the ended listener with an ID, or all. Their key gets no closing turn for them.
func (r *repair) discardClosings() error {
	err := r.eachClosing(func(l *Listener, b *budget) {
		r.k.shard.Delete(r.k.listenerName(l.ID))
		r.k.shard.Delete(string(l.stored))
		l.spend(b)
		r.progress.Messages++
	})
	switch {
	case err != nil:
		return err
	case r.progress.Messages == 0 && r.Message != "":
		return fsm.Errorf(fsm.NotFound, "", "", "the key has no closing turn of the listener %.40q", r.Message).WithHint("it may have taken effect")
	case r.progress.Messages == 0:
		return nil
	}

	f, err := r.k.loadFeed()
	if err == nil {
		f.listeners -= r.progress.Messages
		f.save()
	}
	return err
}
