package helperrpc

import (
	"encoding/json"
	"errors"

	"github.com/pacelinehq/paceline/fsm"
)

// wireError is an error on its way to the other end.
type wireError struct {
	Text string
	// Known is the [fsm.Error] in it, if any.
	Known *fsm.Error
	// Number identifies it at the sender, and Returned the receiver's own error that it wraps.
	Number, Returned int
}

// remoteError is an error of the other end.
type remoteError struct {
	text   string
	number int
	causes []error
}

// Error implements error.
func (r *remoteError) Error() string { return r.text }

// Unwrap returns what is known of its causes.
func (r *remoteError) Unwrap() []error { return r.causes }

// encodeError returns nil for no error.
func (e *End) encodeError(err error) []byte {
	if err == nil {
		return nil
	}

	w := wireError{Text: err.Error()}
	w.Known, _ = errors.AsType[*fsm.Error](err)
	if returned, is := errors.AsType[*remoteError](err); is {
		w.Returned = returned.number
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	e.sentCount++
	w.Number = e.sentCount
	e.sent[w.Number] = err
	delete(e.sent, w.Number-maxSentErrors)

	raw, _ := json.Marshal(w) // texts and numbers always encode
	return raw
}

func (e *End) decodeError(raw []byte) error {
	var w wireError
	if err := json.Unmarshal(raw, &w); err != nil {
		return broken(err)
	}

	e.mu.Lock()
	own := e.sent[w.Returned]
	e.mu.Unlock()

	r := &remoteError{text: w.Text, number: w.Number}
	switch {
	case own != nil && own.Error() == w.Text:
		return own
	case own != nil:
		r.causes = []error{own}
	case w.Known != nil:
		r.causes = []error{w.Known}
	}
	return r
}
