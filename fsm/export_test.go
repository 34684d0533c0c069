package fsm

import (
	"iter"
	"strings"

	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// Planted is a command that exists in tests only: it does what its field says.
type Planted struct {
	Do string `json:"do"`
}

// Name implements [Command].
func (Planted) Name() string { return "Planted" }

// Apply implements [Command].
func (c Planted) Apply(tx *Tx) (any, error) {
	tx.put(&tx.State.Clusters, &ClusterInfo{ID: "written before the end: " + c.Do})
	do, with := strings.CutPrefix(c.Do, "assign ")
	if with { // sessions are written before the end as well
		_, _ = affinity.AssignSessions{Group: "g1", Keys: make([]byte, 16)}.Apply(tx.sessions())
		_, _ = affinity.DeleteSessions{Group: "g1", Keys: append(make([]byte, 31), 7)}.Apply(tx.sessions())
	}
	if plantedRefusal != nil {
		return nil, plantedRefusal
	}
	switch do {
	case "panic":
		panic("planted")
	case "fail":
		return nil, Errorf(Conflict, "planted", "", "fails after a write")
	}
	return "done", nil
}

// PlantCommands adds the test-only commands to the table until undo is called.
func PlantCommands() (undo func()) {
	commandsByName["Planted"] = entry[Planted]()
	return func() { delete(commandsByName, "Planted") }
}

// PlantRefusal makes the command Planted fail with an error until undo is called.
func PlantRefusal(with *Error) (undo func()) {
	plantedRefusal = with
	unplant := PlantCommands()
	return func() {
		unplant()
		plantedRefusal = nil
	}
}

var plantedRefusal *Error

// Corrupt changes a row in place, as a reader must never do.
func Corrupt(s *State, group string) {
	g, _ := s.Groups.Get(group)
	g.Desired++
}

// TableNames lists the tables that are hashed and saved.
func TableNames(s *State) []string {
	var names []string
	for _, t := range s.tables() {
		names = append(names, t.Name())
	}
	return names
}

// Rows yields the rows of the table that has a name. It panics if there is none.
func Rows(s *State, name string) iter.Seq[any] {
	return table.Named(s.tables(), name).(*table.Rows).Values
}

// FieldEntryName is the name of a field in levels.txt.
var FieldEntryName = fieldEntryName

// LevelEntry is an entry of levels.txt.
type LevelEntry struct {
	Level   int
	Ungated bool
}

// ListedLevels returns the entries of levels.txt.
func ListedLevels() map[string]LevelEntry {
	listed := map[string]LevelEntry{}
	for name, entry := range levels {
		listed[name] = LevelEntry{Level: entry.level, Ungated: entry.ungated}
	}
	return listed
}

// CommandBodies returns an empty body of each command, by the command's name.
func CommandBodies() map[string]any {
	bodies := map[string]any{}
	for _, c := range commands {
		empty, _ := Envelope{Name: c.name, Body: []byte("{}")}.Open()
		bodies[c.name] = bodyOf(empty)
	}
	return bodies
}

// SectionNames returns the names of the tables in a snapshot.
func SectionNames() (names []string) {
	for _, t := range NewState().tables() {
		names = append(names, t.Name())
	}
	return names
}
