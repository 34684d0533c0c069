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
	1:  "4dafaa62ab0490f7",
	10: "378ddb3497bf98e6",
	11: "78658e0710884a0c",
	12: "57d0ac51e7433801",
	13: "e41540388b6d3778",
	14: "f5ac69a8f4b67c4c",
	15: "7f63b85e773cc12e",
	16: "8714facd2d20e092",
	17: "a4e0af4bbdf98ced",
}

// inventory is everything that the log and the snapshots can hold, by its name in levels.txt.
type inventory struct {
	names  map[string]bool
	always map[string]bool // fields that are encoded even when they are not set
	text   map[string]bool // fields that are strings, or lists of them
	// embeddedAs has the fields that embed a type, by the beginning of the names of that type's fields.
	embeddedAs map[string][]string
	visited    map[reflect.Type]bool
}

func takeInventory() *inventory {
	inv := &inventory{
		names: map[string]bool{}, always: map[string]bool{}, text: map[string]bool{},
		embeddedAs: map[string][]string{}, visited: map[reflect.Type]bool{},
	}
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
			inv.addType(field.Type.Field(0).Type.Elem()) // the field is a [0]*T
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
			inv.addField(t, field)
		}
	}
}

func (inv *inventory) addField(owner reflect.Type, field reflect.StructField) {
	name, encoded := fsm.FieldEntryName(owner, field)
	if !encoded {
		return
	}

	name = "field " + name
	inv.names[name] = true
	inv.always[name] = encodedWhenUnset(owner, field)
	inv.text[name] = field.Type.Kind() == reflect.String || field.Type == reflect.TypeFor[[]string]()
	if field.Anonymous {
		inner := "field " + strings.TrimPrefix(field.Type.String(), "fsm.") + "."
		inv.embeddedAs[inner] = append(inv.embeddedAs[inner], name)
	}
	inv.addType(field.Type)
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
func (inv *inventory) problems(listed map[string]fsm.LevelEntry) (problems []string) {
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
		case listed[name].Level < fsm.LevelFirst || listed[name].Level > fsm.NewestLevel:
			problems = append(problems, name+" has a level that level.go does not define")
		case subject != name && !inv.text[subject]:
			problems = append(problems, name+" is not enforced, because its field is no string")
		case inv.always[name] && listed[name].Level > inv.levelOfObject(listed, name):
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

// levelOfObject returns the lowest level among the fields of the JSON objects that a field is part of.
func (inv *inventory) levelOfObject(listed map[string]fsm.LevelEntry, field string) int {
	owner := field[:strings.LastIndex(field, ".")+1]
	lowest := listed[field].Level
	for name, entry := range listed {
		if strings.HasPrefix(name, owner) {
			lowest = min(lowest, entry.Level)
		}
	}

	for _, embedding := range inv.embeddedAs[owner] {
		lowest = min(lowest, inv.levelOfObject(listed, embedding))
	}
	return lowest
}

func checksumUpTo(listed map[string]fsm.LevelEntry, level int) string {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if listed[name].Level <= level {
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

func TestEveryReleasedLevelIsFrozen(t *testing.T) {
	for line := range strings.Lines(string(readFile(t, "../internal/testing/release/releases.txt"))) {
		var commit string
		var level int
		if _, err := fmt.Sscan(line, &commit, &level); err == nil && releasedLevels[level] == "" {
			t.Errorf("release %.7s has level %d: add %q to releasedLevels", commit, level, checksumUpTo(fsm.ListedLevels(), level))
		}
	}
}

func TestPlantedLevelMistakesAreFound(t *testing.T) {
	type Embedded struct {
		Weight int `json:"weight"`
	}
	type Planted struct {
		Name     string `json:"name"`
		Priority int    `json:"priority"`
		Embedded
	}
	const name, priority, weight = "field fsm_test.Planted.name", "field fsm_test.Planted.priority", "field fsm_test.Embedded.weight"
	type entries = map[string]fsm.LevelEntry

	for _, c := range []struct {
		want    string
		planted entries
	}{
		{priority + " has no feature level", entries{name: {Level: 1}}},
		{priority + " needs omitzero", entries{name: {Level: 1}, priority: {Level: 2}}},
		{weight + " needs omitzero", entries{name: {Level: 1}, "field fsm_test.Planted.Embedded": {Level: 2}, weight: {Level: 2}}},
		{priority + " has a level that", entries{priority: {Level: fsm.NewestLevel + 1}}},
		{"level 10 is released", entries{name: {Level: 10}}},
		{"level 10 is released", entries{"command CreateToken": {Level: fsm.LevelTokens, Ungated: true}}},
		{"command Removed is gone", entries{"command Removed": {Level: 1}}},
		{"value Group.desired=3 is not enforced", entries{"value Group.desired=3": {Level: 1}}},
	} {
		inv, listed := takeInventory(), fsm.ListedLevels()
		inv.addType(reflect.TypeFor[Planted]())
		maps.Copy(listed, c.planted)

		if got := strings.Join(inv.problems(listed), "\n"); !strings.Contains(got, c.want) {
			t.Errorf("want %q among:\n%s", c.want, got)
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
		{template(fsm.Template{Stop: &fsm.Stop{Signal: "WINCH"}}), fsm.LevelOperations, "value Stop.signal=WINCH"},
		{template(fsm.Template{Artifact: "a", RunFirst: &fsm.RunSpec{}}), fsm.LevelCanaries, "field Template.runFirst"},
		{group(fsm.Group{Name: "web", MaxSize: 3}), fsm.LevelFirst, ""},
		{group(fsm.Group{Update: fsm.Update{BlueGreen: true}}), fsm.LevelCanaries, "field Update.blueGreen"},
		{group(fsm.Group{Service: &fsm.Service{PathPrefix: "/cafe"}}), fsm.LevelFirst, ""},
		{group(fsm.Group{Service: &fsm.Service{PathPrefix: "/café"}}), fsm.LevelOperations, "Service.pathPrefix"},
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
