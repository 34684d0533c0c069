package serviceapi

import (
	"fmt"
	"io"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// followService sends a service's endpoints, and again all of them at each
// change: a reader that has missed some changes has missed nothing.
func (h *Handlers) followService(c *api.Call) error {
	group := c.Param("group")
	if err := c.Cluster().Halted(); err != nil {
		return err
	}
	w := &serviceStream{h: h, c: c, group: group, filter: requestedFilter(c)}
	s := c.Cluster().State()
	if _, err := s.Groups.Lookup(group); err != nil {
		return err
	}
	if err := foundEndpoints(c, s, group, w.filter); err != nil {
		return err
	}
	if id := c.Request().Header.Get("Last-Event-ID"); id != "" {
		sent, err := strconv.ParseUint(id, 10, 63)
		if err != nil {
			return api.InvalidField("request", "", "Last-Event-ID", "must be an event ID from this stream, such as 42")
		}
		if !c.Query.Flag("snapshot") {
			w.sent = sent
		}
	}
	release, err := api.CountWatcher(c)
	if err != nil {
		return err
	}
	defer release()
	c.Waited = true
	return c.Follow(w.run)
}

// serviceStream is one reader's stream of a service.
type serviceStream struct {
	h      *Handlers
	c      *api.Call
	group  string
	filter endpointFilter
	sent   uint64 // index of what the reader has; 0 for nothing
}

func (w *serviceStream) run(out *api.Stream) error {
	d := w.h.directory
	f := d.join(w.group)
	defer d.leave(f)
	out.Open(api.TypeEvents)
	if out.Write(fmt.Appendf(nil, "retry: %d\n\n", limits.EventRetry.Milliseconds())) != nil {
		return io.EOF
	}
	for {
		news := f.news.Wait()
		frame, last := w.next()
		if frame != nil && out.Write(frame) != nil || last || !out.AwaitNews(news, "") {
			return io.EOF
		}
	}
}

// next returns what the reader is to get now, or nil; last says that there will
// be no more.
func (w *serviceStream) next() (frame []byte, last bool) {
	confirmed := w.c.Cluster().Confirmed()
	s := w.c.Cluster().State()
	if !confirmed && len(w.filter.apply(endpointsOf(s, w.group))) == 0 {
		return nil, false // the node is still reading its log: they may come back
	}
	index := serviceIndex(s, w.group)
	if index == 0 {
		return fmt.Appendf(nil, "event: %s\ndata: {\"group\":%q}\n\n", client.EventServiceRemoved, w.group), true
	}
	if !w.due(s, index) {
		return nil, false
	}
	frame, w.sent = w.h.serviceFrame(s, w.group, w.filter)
	return frame, false
}

// due says whether the reader is to get the service as it is now. Where it has
// seen more than this node, on another one, it waits for this node to catch up.
// A node that has caught up and still has an older service was restored.
func (w *serviceStream) due(s *fsm.State, index uint64) bool {
	return index > w.sent || index < w.sent && s.Index() >= w.sent
}
