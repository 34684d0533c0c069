package eventapi

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// EventRoutes returns the route that lists and streams events.
func (h *Handlers) EventRoutes() []*api.Route {
	return []*api.Route{{
		ID: "list-events", Method: http.MethodGet, Path: "/v1/events", Tag: "events", Access: api.Viewer, Stream: true, Paged: true,
		Summary: "List events, newest first, or stream them with Accept: text/event-stream",
		Query: []api.Param{
			{Name: "type", Kind: "string", Doc: "Only events of this type (group.scaled) or resource kind (group); separate several with commas."},
			{Name: "group", Kind: "string", Doc: "Only events of this group."},
			{Name: "instance", Kind: "string", Doc: "Only events of this instance."},
			{Name: "node", Kind: "string", Doc: "Only events of this node."},
			{Name: "text", Kind: "string", Doc: "Only events whose type or message contains this text, ignoring case."},
		},
		Answer: client.List[client.Event]{}, Handle: h.events,
	}}
}

// events lists recent events, or streams them to a client that accepts an event stream.
func (h *Handlers) events(c *api.Call) error {
	if c.WantsStream() {
		return c.Stream(func(out *api.Stream) error { return h.followEvents(c, out) })
	}
	p, err := c.Page()
	if err != nil {
		return err
	}
	sets, keep := h.hub.recent(), h.keepEvent(c)
	backward := func(yield func(string, *client.Event) bool) {
		for _, set := range slices.Backward(sets) {
			for _, e := range slices.Backward(EventsOf(h.deps.Kinds, set)) {
				if !yield(e.ID, &e) {
					return
				}
			}
		}
	}
	seen, _ := placeOf(p.After)
	skip := func(id string) bool {
		at, _ := placeOf(id)
		return !at.before(seen)
	}
	return api.ListPage(c, p, backward, skip, keep)
}

// keepEvent makes the filter of the request.
func (h *Handlers) keepEvent(c *api.Call) func(*client.Event) bool {
	group, instance, node := c.Query.Get("group"), c.Query.Get("instance"), c.Query.Get("node")
	text := strings.ToLower(c.Query.Get("text"))
	var types []string
	if v := c.Query.Get("type"); v != "" {
		types = strings.Split(v, ",")
	}
	return func(e *client.Event) bool {
		if e.Type == client.EventReset {
			return true
		}
		ofType := func(t string) bool { return e.Type == t || strings.HasPrefix(e.Type, t+".") }
		return h.deps.Kinds.MaySee(c, e) && (group == "" || e.Group == group) && (instance == "" || e.Instance == instance) &&
			(node == "" || e.Node == node) && (len(types) == 0 || slices.ContainsFunc(types, ofType)) &&
			(text == "" || strings.Contains(strings.ToLower(e.Type+" "+e.Message), text))
	}
}

// followEvents sends the events after Last-Event-ID, or the new ones, for as
// long as the client listens.
func (h *Handlers) followEvents(c *api.Call, out *api.Stream) error {
	at := h.hub.end()
	if id := c.Request().Header.Get("Last-Event-ID"); id != "" {
		last, ok := placeOf(id)
		if !ok {
			return api.InvalidField("request", "", "Last-Event-ID", "must be an event ID such as 42.1")
		}
		at = last
	}
	out.Open(api.TypeEvents)
	// The first id lets a client that has seen no event resume where it began.
	head := fmt.Sprintf("retry: %d\nid: %s\n\n", limits.EventRetry.Milliseconds(), eventID(at.index, at.n))
	if err := out.Write([]byte(head)); err != nil {
		return io.EOF
	}
	keep := h.keepEvent(c)
	for {
		sets, hole, news := h.hub.after(at)
		if hole {
			at = h.hub.end()
			if err := out.Event(lagged(at)); err != nil {
				return io.EOF
			}
			continue
		}
		next, err := h.sendEvents(out, sets, at, keep)
		if err != nil {
			return io.EOF
		}
		if next != at {
			at = next
			continue
		}
		if !out.AwaitNews(news, eventID(at.index, at.n)) {
			return io.EOF
		}
	}
}

// sendEvents sends what is new in the sets and returns the reader's place
// after it.
func (h *Handlers) sendEvents(out *api.Stream, sets []fsm.ChangeSet, at place, keep func(*client.Event) bool) (place, error) {
	for _, set := range sets {
		for _, e := range EventsOf(h.deps.Kinds, set) {
			here, _ := placeOf(e.ID)
			if !at.before(here) {
				continue
			}
			at = here
			if !keep(&e) {
				continue
			}
			if err := out.Event(e); err != nil {
				return at, err
			}
		}
		if at.index < set.Index { // none of its changes is an event
			at = place{index: set.Index}
		}
	}
	return at, out.Flush()
}
