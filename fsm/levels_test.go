package fsm_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// releasedLevels has a checksum of the entries up to the level of each release. Nodes of that
// release know exactly those entries, so a checksum never changes.
var releasedLevels = map[int]string{
	1:  "da6060ed2c087a4c",
	10: "2fce33f3d48eb8e0",
}

// inventory is everything that the log and the snapshots can hold, by its name in levels.txt.
type inventory struct {
	names   map[string]bool
	always  map[string]bool // fields that are encoded even when they are not set
	visited map[reflect.Type]bool
}

func takeInventory() *inventory {
	inv := &inventory{names: map[string]bool{}, always: map[string]bool{}, visited: map[reflect.Type]bool{}}
	for name, body := range fsm.CommandBodies() {
		inv.names["command "+name] = true
		inv.addType(reflect.TypeOf(body))
	}
	for _, name := range fsm.SectionNames() {
		inv.names["table "+name] = true
	}

	inv.addTables(reflect.TypeFor[fsm.State]())
	inv.addTables(reflect.TypeFor[affinity.Store]())
	inv.addType(reflect.TypeFor[fsm.Restore]())
	inv.addType(reflect.TypeFor[fsm.SnapshotHeader]())
	inv.addType(reflect.TypeFor[fsm.Entry]())

	return inv
}

// addTables adds the row type of each table in a struct.
func (inv *inventory) addTables(owner reflect.Type) {
	for field := range owner.Fields() {
		if strings.HasPrefix(field.Type.Name(), "Table[") {
			get, _ := reflect.PointerTo(field.Type).MethodByName("Get")
			inv.addType(get.Type.Out(0))
		}
	}
}

func (inv *inventory) addType(t reflect.Type) {
	if inv.visited[t] {
		return
	}
	inv.visited[t] = true

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		inv.addType(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if name, encoded := fsm.FieldEntryName(t, field); encoded {
				inv.names["field "+name] = true
				inv.always["field "+name] = encodedWhenUnset(t, field)
				inv.addType(field.Type)
			}
		}
	}
}

// encodedWhenUnset reports whether a field shows in the encoding of a row that does not use it.
func encodedWhenUnset(owner reflect.Type, field reflect.StructField) bool {
	if owner == reflect.TypeFor[fsm.Envelope]() || field.Anonymous {
		return false // an envelope has a binary encoding, and an embedded struct shows only by its fields
	}

	tag := field.Tag.Get("json")
	kind := field.Type.Kind()
	omitsEmpty := strings.Contains(tag, ",omitempty") && kind != reflect.Struct && kind != reflect.Array
	return !omitsEmpty && !strings.Contains(tag, ",omitzero")
}

// problems compares the inventory with a list of levels.
func (inv *inventory) problems(listed map[string]int) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(inv.names)) {
		if _, has := listed[name]; !has {
			problems = append(problems, name+" has no feature level: add it to levels.txt with a level that no release has")
		}
	}

	for _, name := range slices.Sorted(maps.Keys(listed)) {
		subject, _, _ := strings.Cut(strings.Replace(name, "value ", "field ", 1), "=")
		switch {
		case !inv.names[subject]:
			problems = append(problems, name+" is gone, but stored logs and snapshots may hold it")
		case listed[name] < fsm.LevelFirst || listed[name] > fsm.NewestLevel:
			problems = append(problems, name+" has a level that level.go does not define")
		case inv.always[name] && listed[name] > levelOfOwner(listed, name):
			problems = append(problems, name+" needs omitzero or omitempty, or it changes the digest of rows that do not use it")
		}
	}

	for _, level := range slices.Sorted(maps.Keys(releasedLevels)) {
		if got := checksumUpTo(listed, level); got != releasedLevels[level] {
			problems = append(problems, fmt.Sprintf("level %d is released, and its entries have changed (checksum %s): new content needs a new level", level, got))
		}
	}
	return problems
}

// levelOfOwner returns the lowest level among the fields of the type that a field belongs to.
func levelOfOwner(listed map[string]int, field string) int {
	owner := field[:strings.LastIndex(field, ".")+1]
	lowest := listed[field]
	for name, level := range listed {
		if strings.HasPrefix(name, owner) {
			lowest = min(lowest, level)
		}
	}
	return lowest
}

func checksumUpTo(listed map[string]int, level int) string {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if listed[name] <= level {
			text = fmt.Appendln(text, name, listed[name])
		}
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

func TestEverythingReplicatedHasALevel(t *testing.T) {
	for _, problem := range takeInventory().problems(fsm.ListedLevels()) {
		t.Error(problem)
	}
}

func TestPlantedLevelMistakesAreFound(t *testing.T) {
	type Planted struct {
		Name     string `json:"name"`
		Priority int    `json:"priority"`
	}
	const name, priority = "field fsm_test.Planted.name", "field fsm_test.Planted.priority"

	for want, change := range map[string]func(listed map[string]int){
		priority + " has no feature level": func(listed map[string]int) { listed[name] = 1 },
		priority + " needs omitzero":       func(listed map[string]int) { listed[name], listed[priority] = 1, 2 },
		priority + " has a level that":     func(listed map[string]int) { listed[priority] = fsm.NewestLevel + 1 },
		"level 10 is released":             func(listed map[string]int) { listed[name], listed[priority] = 10, 10 },
		"command Removed is gone":          func(listed map[string]int) { listed["command Removed"] = 1 },
	} {
		inv, listed := takeInventory(), fsm.ListedLevels()
		inv.addType(reflect.TypeFor[Planted]())
		change(listed)

		if got := strings.Join(inv.problems(listed), "\n"); !strings.Contains(got, want) {
			t.Errorf("want %q among:\n%s", want, got)
		}
	}
}

func stateAtLevel(t *testing.T, level int) *fsm.State {
	t.Helper()
	s, err := fsm.NewState().Suppose(start, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCheckLevel(t *testing.T) {
	template := func(t fsm.Template) fsm.Command { return fsm.PutTemplate{Template: t} }
	group := func(g fsm.Group) fsm.Command { return fsm.PutGroup{Group: g} }
	policy := func(p fsm.Policy) fsm.Command { return fsm.PutPolicy{Policy: p, UsualCooldown: true} }

	for _, c := range []struct {
		command fsm.Command
		level   int
		because string
	}{
		{template(fsm.Template{Name: "web", Driver: "process", Secrets: map[string]fsm.SecretUse{}}), fsm.LevelFirst, ""},
		{template(fsm.Template{Secrets: map[string]fsm.SecretUse{"a": {}}}), fsm.LevelTokens, "field Template.secrets"},
		{template(fsm.Template{Driver: fsm.DriverDocker}), fsm.LevelDeployments, "value Template.driver=docker"},
		{template(fsm.Template{Artifact: "a", RunFirst: &fsm.RunSpec{}}), fsm.LevelCanaries, "field Template.runFirst"},
		{group(fsm.Group{Name: "web", MaxSize: 3}), fsm.LevelFirst, ""},
		{group(fsm.Group{Update: fsm.Update{BlueGreen: true}}), fsm.LevelCanaries, "field Update.blueGreen"},
		{policy(fsm.Policy{Type: fsm.PolicyStep}), fsm.LevelFirst, ""},
		{policy(fsm.Policy{Type: fsm.PolicyTarget}), fsm.LevelAutoscaling, "value Policy.type=target"},
		{fsm.PutKeyspace{Keyspace: fsm.Keyspace{InMemory: true}}, fsm.LevelKinds, "field Keyspace.inMemory"},
		{fsm.ReportInstances{Reports: []fsm.InstanceReport{{}, {PublicAddress: "a"}}}, fsm.LevelDeployments, "field InstanceReport.publicAddress"},
		{fsm.RetryGroup{}, fsm.LevelTruth, "command RetryGroup"},
		{fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.LevelFirst, ""},
		{fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte("k")}), fsm.LevelFirst, ""},
	} {
		if err := stateAtLevel(t, c.level).CheckLevel(c.command); err != nil {
			t.Errorf("%+v at level %d: %v", c.command, c.level, err)
		}
		if c.level == fsm.LevelFirst {
			continue
		}

		for _, s := range []*fsm.State{fsm.NewState(), stateAtLevel(t, c.level-1)} {
			err := s.CheckLevel(c.command)
			if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), c.because) {
				t.Errorf("%+v at level %d: %v, want a refusal for %s", c.command, s.Level(), err, c.because)
			}
		}
	}
}

func TestUnknownLevelIsNotProposed(t *testing.T) {
	if _, err := fsm.Seal(fsm.RaiseLevel{To: fsm.NewestLevel + 1}, "", ""); fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("got %v", err)
	}
}

func TestUnknownLevelStopsTheLog(t *testing.T) {
	raise := fsm.Envelope{Name: "RaiseLevel", Body: fmt.Appendf(nil, `{"to":%d}`, fsm.NewestLevel+1)}
	newer := fsm.Entry{Time: start, Commands: []fsm.Envelope{raise}}
	m := fsm.NewMachine()

	_, err := m.Apply([]fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "c"}), {Index: 2, Term: 1, Data: newer.Encode()}})
	if err == nil || !strings.Contains(err.Error(), "feature level") || m.State().Index() != 1 {
		t.Errorf("the log was applied up to %d: %v", m.State().Index(), err)
	}
}

func TestSnapshotOfUnknownLevelIsRefused(t *testing.T) {
	s := stateAtLevel(t, fsm.NewestLevel)
	for _, info := range s.Clusters.All() {
		info.FeatureLevel++ // as a newer version would have written it
	}
	var file bytes.Buffer
	if err := s.WriteSnapshot(&file); err != nil {
		t.Fatal(err)
	}

	if _, err := fsm.ReadSnapshot(&file); err == nil || !strings.Contains(err.Error(), "feature level") {
		t.Errorf("got %v", err)
	}
}
