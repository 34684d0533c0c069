package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// WriteLines sends JSON lines to a reader that may stall for a while.
func (s *Stream) WriteLines(b []byte) error {
	s.Open(TypeJSONLines)

	_ = s.Rc.SetWriteDeadline(time.Now().Add(limits.BulkWriteTimeout))
	if _, err := s.c.gin.Writer.Write(b); err != nil {
		return err
	}
	return s.Flush()
}

// WantsStream reports whether the client asks for a stream. A HEAD request never gets one, because it would wait forever.
func (c *Call) WantsStream() bool {
	return strings.Contains(c.gin.Request.Header.Get("Accept"), TypeEvents) && !WasHead(c.gin.Request)
}

// AwaitNews waits for more, with a sign of life now and then: a comment, which
// clients leave out. If the node loses the cluster, it ends the stream with the [staleFrame] of lastID.
func (s *Stream) AwaitNews(news <-chan struct{}, lastID string) bool {
	t := time.NewTimer(limits.Heartbeat)
	defer t.Stop()
	select {
	case <-news:
		return true
	case <-t.C:
		return s.Write([]byte(": still here\n\n")) == nil
	case <-s.contact.Done():
		_ = s.Write(staleFrame(s.c, lastID)) // the stream ends either way
		return false
	case <-s.Ctx.Done():
		return false
	}
}

// Stream is a response that is sent over time.
type Stream struct {
	c     *Call
	Ctx   context.Context // ends with the client, or with the server
	Rc    *http.ResponseController
	Begun bool
	// contact ends when the node has lost the cluster. Only streams of changes heed it.
	contact context.Context
}

// Stream counts a stream against the caller's limit, and runs it until run returns. io.EOF, and any error after the first byte,
// only end it.
func (c *Call) Stream(run func(*Stream) error) error {
	release, err := c.occupy(c.s.waits.streams)
	if err != nil {
		return err
	}
	defer release()
	return c.Follow(run)
}

// Follow runs a stream that is counted already.
func (c *Call) Follow(run func(*Stream) error) error {
	c.Unhurried()
	ctx, cancel := context.WithCancel(c.Ctx)
	defer cancel()
	defer context.AfterFunc(c.s.open, cancel)()
	defer c.s.holdToken(c.Caller, cancel)()
	defer c.s.sessions.Hold(c.gin.Request, time.Now(), cancel)()
	if _, err := c.s.stillValid(c.Caller); err != nil { // it was revoked before it was held
		return err
	}
	out := &Stream{c: c, Ctx: ctx, Rc: http.NewResponseController(c.gin.Writer), contact: c.s.contact.lost()}
	err := run(out)
	_ = out.Rc.SetWriteDeadline(time.Now().Add(limits.StreamTimeout)) // for the end of the response
	if errors.Is(err, io.EOF) || out.Begun {
		return nil
	}
	return err
}

// Open sends the head, once.
func (s *Stream) Open(mediaType string) {
	if s.Begun {
		return
	}
	s.Begun = true
	h := s.c.gin.Writer.Header()
	s.c.Headers(h)
	h.Set("Content-Type", mediaType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // proxies must not hold events back
	s.c.gin.Writer.WriteHeader(http.StatusOK)
	_ = s.Write(nil) // a failure shows at the next write
}

// Event writes one event; flush sends it.
func (s *Stream) Event(e client.Event) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	_ = s.Rc.SetWriteDeadline(time.Now().Add(limits.StreamTimeout))
	_, err = fmt.Fprintf(s.c.gin.Writer, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Type, WithoutOutput(data))
	return err
}

// Write sends bytes at once. A client that does not read them in time is disconnected, and can resume.
func (s *Stream) Write(b []byte) error {
	_ = s.Rc.SetWriteDeadline(time.Now().Add(limits.StreamTimeout))
	if _, err := s.c.gin.Writer.Write(b); err != nil {
		return err
	}
	return s.Flush()
}

// Flush sends what was written, and lifts the deadline: HTTP/2 resets a stream whose deadline
// passes, even while it has nothing to send.
func (s *Stream) Flush() error {
	if err := s.Rc.Flush(); err != nil {
		return err
	}
	_ = s.Rc.SetWriteDeadline(time.Time{})
	return nil
}

// DelayShutdown makes a shutdown wait until done is called. An upgraded connection needs it, because the HTTP server forgets those.
func (s *Stream) DelayShutdown() (done func()) {
	s.c.s.workers.Add(1)
	return s.c.s.workers.Done
}

// IsShuttingDown reports whether the server is ending its streams.
func (s *Stream) IsShuttingDown() bool { return s.c.s.open.Err() != nil }

// CheckToken returns an error if the caller's token was revoked or has expired.
func (s *Stream) CheckToken() error {
	_, err := s.c.s.stillValid(s.c.Caller)
	return err
}

// Tell sends a value as an event without an ID.
func (s *Stream) Tell(event string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	s.Open(TypeEvents)
	return s.Write(fmt.Appendf(nil, "event: %s\ndata: %s\n\n", event, data))
}
