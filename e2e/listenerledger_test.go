//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
)

// roomEvent is a turn as testdata/ledgerchat stores and publishes it. Name is that of its connection.
type roomEvent struct {
	Number                              int
	Kind, Listener, Name, Text, Version string
}

// roomView is what one connection knows of its room. It is the JSON of the first frame.
type roomView struct {
	roomEvent
	// Present has the names of the room's listeners by their IDs.
	Present map[string]string
}

// apply adds an event, which must be the next.
func (v *roomView) apply(e roomEvent) error {
	_, isPresent := v.Present[e.Listener]
	switch {
	case e.Number <= v.Number:
		return fmt.Errorf("a repeat: %+v follows event %d", e, v.Number)
	case e.Number > v.Number+1:
		return fmt.Errorf("a gap: %+v follows event %d", e, v.Number)
	case e.Kind == "open" && isPresent:
		return fmt.Errorf("a second opening: %+v", e)
	case e.Kind != "open" && !isPresent:
		return fmt.Errorf("a turn of a listener that is not open: %+v", e)
	}

	v.Number = e.Number
	v.Present[e.Listener] = e.Name
	if e.Kind == "close" {
		delete(v.Present, e.Listener)
	}
	return nil
}

// readRooms returns the stored events of each room.
func readRooms(f *fleet) (map[string][]roomEvent, error) {
	rooms := map[string][]roomEvent{}
	err := readValues(f, "chat", "room-", "log/", func(room, value string) error {
		var e roomEvent
		err := json.Unmarshal([]byte(value), &e)
		rooms[room] = append(rooms[room], e)
		return err
	})
	return rooms, err
}

// checkRoomLog checks the events of a room whose listeners have all left. Posts that are numbers count from 1 on each connection.
func checkRoomLog(log []roomEvent) error {
	view, posts := roomView{Present: map[string]string{}}, map[string]int{}
	for _, e := range log {
		if err := view.apply(e); err != nil {
			return err
		}

		if number, err := strconv.Atoi(e.Text); err == nil {
			posts[e.Listener]++
			if number != posts[e.Listener] {
				return fmt.Errorf("a post out of order: %+v is its listener's post %d", e, posts[e.Listener])
			}
		}
	}

	if len(log) == 0 {
		return errors.New("the room has no events")
	}
	if len(view.Present) > 0 {
		return fmt.Errorf("no closing turn for %v", view.Present)
	}
	return nil
}

// checkSeenEvents checks that a room has stored all events that its listeners have got.
func checkSeenEvents(log []roomEvent, seen map[roomEvent]bool) error {
	unstored := maps.Clone(seen)
	for _, e := range log {
		delete(unstored, e)
	}

	for e := range unstored {
		return fmt.Errorf("%d events were published but not stored, such as %+v", len(unstored), e)
	}
	return nil
}

func TestListenersLedgerShowsPlantedFaults(t *testing.T) {
	t.Parallel()
	parse := func(text string) (events []roomEvent) {
		for event := range strings.SplitSeq(text, ",") {
			e := roomEvent{Listener: "anna"}
			_, _ = fmt.Sscan(event, &e.Number, &e.Kind, &e.Text) // only a frame has a text
			events = append(events, e)
		}
		return events
	}

	for _, c := range []struct{ log, seen, want string }{
		{"1 open, 2 frame 1, 3 frame 2, 4 close", "2 frame 1", "<nil>"},
		{"1 open, 3 close", "1 open", "a gap"},
		{"1 open, 2 frame 1, 2 frame 1, 3 close", "1 open", "a repeat"},
		{"1 open, 2 frame 1, 3 frame 1, 4 close", "1 open", "out of order"},
		{"1 open, 2 frame 2, 3 close", "1 open", "out of order"},
		{"1 open, 2 open, 3 close", "1 open", "a second opening"},
		{"1 open, 2 close, 3 close", "1 open", "not open"},
		{"1 open, 2 frame 1", "1 open", "no closing turn"},
		{"1 open, 2 close", "2 frame 1", "not stored"},
	} {
		err := errors.Join(checkRoomLog(parse(c.log)), checkSeenEvents(parse(c.log), map[roomEvent]bool{parse(c.seen)[0]: true}))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %s", c.log, err, c.want)
		}
	}
}
