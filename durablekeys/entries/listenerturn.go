package entries

import (
	"cmp"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has what a turn reads and writes of its key's listeners.

// FrameRef is the [Cause] of a frame's turn. A listener's frames are numbered from 1.
type FrameRef struct {
	Listener string
	Number   uint64
}

// find implements [Cause]. Its error has the kind Moved if the listener has ended.
func (r FrameRef) find(k *key) (response string, isDone bool, err error) {
	l, err := k.loadListener(r.Listener)
	switch {
	case err != nil:
		return "", false, err
	case l != nil && r.Number <= l.frames:
		return "", true, nil
	case l == nil || l.Reason != "":
		return "", false, errEnded()
	case r.Number != l.frames+1:
		return "", false, fsm.Errorf(fsm.Conflict, "", "", "an earlier frame has been lost")
	}
	return "", false, nil
}

// consume implements [Cause]. The turn then writes the frame's number.
func (r FrameRef) consume(k *key, _ []byte) error {
	_, _, err := r.find(k) // ending a listener does not wait for its key
	return err
}

// listenerID returns the listener that the turn is about; "" for none.
func (t *Turn) listenerID() string {
	switch cause := t.Cause.(type) {
	case FrameRef:
		return cause.Listener
	case *Listener:
		return cause.ID
	}
	return t.Opens
}

// readListener sets the view's attachment. For an opening, it finds the cursor of an earlier commit, or else checks the capacity.
func (t *Turn) readListener(k *key, v *View) error {
	if t.listenerID() == "" {
		return nil
	}
	f, err := k.loadFeed()
	if err != nil {
		return err
	}

	l, err := f.listener(t.listenerID())
	v.Attachment, t.Opened = "null", durablekeys.Cursor{}
	switch {
	case l != nil:
		v.Attachment, t.Opened = cmp.Or(l.attachment, "null"), l.first
	case err == nil && t.Opens != "" && !v.IsDone:
		err = f.checkCapacity()
	}
	return err
}

// HasListeners reports whether the effects concern a listener.
func (e *Effects) HasListeners() bool { return len(e.Publish)+len(e.Close)+len(e.Attachment) > 0 }

// commitListeners applies a turn to the key's feed and listeners. It returns by how many bytes the publication exceeds a small response.
func (t *Turn) commitListeners(k *key, e *Effects) (excess int, err error) {
	if t.listenerID() == "" && !e.HasListeners() {
		return 0, nil
	}
	f, err := k.loadFeed()
	if err != nil {
		return 0, err
	}

	was := *f
	own, err := t.ownListener(f, e)
	if err != nil {
		return 0, err
	}
	closed, err := f.end(e.Close, durablekeys.ByProgram, own)
	if err != nil {
		return 0, err
	}

	// Each opening has a cursor of its own, so that the loss of its commit is a gap.
	if e.Accepts || (f.listeners > 0 && len(e.Publish)+len(closed) > 0) {
		excess = max(0, f.publish(&durablekeys.Publication{Frames: e.Publish, Close: closed, Reason: durablekeys.ByProgram})-smallResponse)
	}
	if e.Accepts {
		own.first, t.Opened = f.last, f.last
	}

	if own != nil && own.Reason == "" {
		own.save()
	}
	if *f != was {
		f.save()
	}
	return excess, nil
}

// ownListener counts the listener that a turn opens or closes. It returns the record that an opening or a frame has changed, or nil.
func (t *Turn) ownListener(f *feed, e *Effects) (own *Listener, err error) {
	switch cause := t.Cause.(type) {
	case *Listener:
		f.listeners--
		return nil, nil
	case FrameRef:
		if own, err = f.listener(cause.Listener); own == nil {
			return nil, cmp.Or(err, errEnded())
		}
		own.frames = cause.Number
	default:
		if !e.Accepts {
			return nil, nil
		}
		if err := f.checkCapacity(); err != nil {
			return nil, err
		}
		own = &Listener{ID: t.Opens, k: f.k}
		f.listeners++
	}

	if e.Attachment != nil {
		own.attachment = string(e.Attachment)
	}
	return own, nil
}
