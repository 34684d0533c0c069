package fsm_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// acceptedCommand is the body of a command, and a state that accepts it.
type acceptedCommand struct {
	body  []byte
	state *fsm.State
}

// FuzzEntry varies each command in a state that accepts its seed, so that inputs get past the decoder and the first lookup.
func FuzzEntry(f *testing.F) {
	names := slices.Sorted(slices.Values(fsm.CommandNames()))
	accepted := acceptedInScripts(f, names)
	empty := fsm.NewState()
	for k, name := range names {
		if _, has := accepted[name]; !has {
			accepted[name] = acceptedCommand{[]byte("{}"), empty}
		}
		f.Add(uint16(k), accepted[name].body)
	}
	entry := fsm.Entry{Time: start, Commands: []fsm.Envelope{{Name: "InitCluster", Body: accepted["InitCluster"].body}}}
	f.Add(uint16(0), entry.Encode())
	f.Add(uint16(slices.Index(names, "RaiseLevel")), fmt.Appendf(nil, `{"to":%d}`, fsm.NewestLevel+1))

	m := fsm.NewMachine()
	f.Fuzz(func(t *testing.T, command uint16, body []byte) {
		name := names[int(command)%len(names)]
		for _, s := range []*fsm.State{accepted[name].state, empty} {
			m.Replace(s)
			applyRaw(t, m, name, body)
			if m.State().Quarantine.Len() != 0 {
				t.Fatalf("%s panics on %q", name, body)
			}
		}

		_, _ = fsm.NewMachine().Apply([]fsm.LogEntry{{Index: 1, Data: body}})
		_, _ = fsm.DecodeCommands(body)
		_, _ = fsm.ReadSnapshot(bytes.NewReader(body))
	})
}

// acceptedInScripts applies the commands in the scripts one by one, and returns the longest accepted one of each name.
func acceptedInScripts(t testing.TB, names []string) map[string]acceptedCommand {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	must(t, err)

	accepted := map[string]acceptedCommand{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)

		m := fsm.NewMachine()
		for line := range strings.Lines(string(text)) {
			name, body, _ := strings.Cut(strings.TrimSpace(line), " ")
			c := acceptedCommand{[]byte(sessionNames.ReplaceAllStringFunc(body, sessionKeys)), m.State()}
			if slices.Contains(names, name) && applyRaw(t, m, name, c.body) && len(c.body) > len(accepted[name].body) {
				accepted[name] = c
			}
		}
	}

	t.Logf("the scripts have seeds for %d of %d commands", len(accepted), len(names))
	if len(accepted) < len(names)/2 {
		t.Fatal("most commands have no seed")
	}
	return accepted
}

// applyRaw applies a command as the next entry.
func applyRaw(t testing.TB, m *fsm.Machine, name string, body []byte) (isAccepted bool) {
	index := m.State().Index() + 1
	e := fsm.Entry{Time: start.Add(time.Duration(index) * time.Second), Commands: []fsm.Envelope{{Name: name, Body: body}}}
	outcomes, err := m.Apply([]fsm.LogEntry{{Index: index, Term: 1, Data: e.Encode()}})
	if err != nil {
		c, _ := e.Commands[0].Open()
		if raise, is := c.(fsm.RaiseLevel); is && raise.To > fsm.NewestLevel {
			return false // intended: see TestUnknownLevelStopsTheLog
		}
		t.Fatal(err)
	}
	return outcomes[0].Errs[0] == nil
}
