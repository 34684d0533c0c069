package outlet

import (
	"bytes"
	"context"
	"encoding/base64"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// Events is an outlet for server-sent events.
type Events struct{ *Outlet }

// NewEvents returns an outlet for a response whose head has been sent.
func NewEvents(to Transport, claim *budget.Claim) Events {
	return Events{newOutlet(eventProtocol{}, to, claim)}
}

var comment = []byte(":\n\n")

// Serve keeps the stream alive until it has been closed, or until the context of its client ends.
func (e Events) Serve(client context.Context) {
	tick := time.NewTimer(untilKeepAlive())
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
			e.SendRaw(comment)
			tick.Reset(untilKeepAlive())
		case <-e.flushed:
			return
		case <-client.Done():
			return
		}
	}
}

type eventProtocol struct{}

// frame gives each line a field, so that no text can end its event. Bytes become an event of the type base64.
func (eventProtocol) frame(f *durablekeys.SharedFrame) []byte {
	switch {
	case f.AsEvent != nil:
	case f.IsBinary:
		f.AsEvent = append(base64.StdEncoding.AppendEncode([]byte("event: base64\ndata: "), f.Data), "\n\n"...)
	default:
		text := bytes.ReplaceAll(bytes.ReplaceAll(f.Data, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
		f.AsEvent = append(append([]byte("data: "), bytes.ReplaceAll(text, []byte("\n"), []byte("\ndata: "))...), "\n\n"...)
	}
	return f.AsEvent
}

// closing is an event, because EventSource shows no other reason.
func (eventProtocol) closing(why durablekeys.Reason) []byte {
	return []byte("event: close\ndata: " + why + "\n\n")
}
