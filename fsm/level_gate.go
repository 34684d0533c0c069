package fsm

import (
	"fmt"
	"reflect"
)

// CheckLevel refuses a command that some member might not know, or that sets a field which such a
// member would drop. It is the one gate of feature levels: cluster.Propose calls it, and levels.txt
// has its data. Levels only rise, so an old state may refuse too much but never admits too much.
func (s *State) CheckLevel(c Command) error {
	have := max(s.Level(), LevelFirst)
	if have >= NewestLevel {
		return nil
	}

	need := requirementOf(c)
	if need.level <= have {
		return nil
	}
	return Errorf(Unavailable, "cluster", "", "is at feature level %d, but %s needs level %d", have, need.name, need.level).
		WithHint("upgrade every node first; `paceline node list -o wide` shows their versions")
}

// requirement is the highest feature level found in a command, and the entry that asks for it.
type requirement struct {
	level int
	name  string
}

func requirementOf(c Command) requirement {
	var need requirement
	if g, is := c.(guarded); is {
		c = g.Command
		need.include("field Envelope.Precondition")
	}
	need.include("command " + c.Name())
	need.walk(reflect.ValueOf(bodyOf(c)))
	return need
}

// include raises the requirement to the level of an entry of levels.txt.
func (r *requirement) include(name string) {
	entry := levels[name]
	if !entry.ungated && entry.level > r.level {
		r.level = entry.level
		r.name = name
	}
}

// walk includes every field that is set in a value.
func (r *requirement) walk(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		r.walk(v.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for _, element := range v.Seq2() {
			r.walk(element)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			r.walkField(v.Type(), field, value)
		}
	}
}

func (r *requirement) walkField(owner reflect.Type, field reflect.StructField, value reflect.Value) {
	name, encoded := fieldEntryName(owner, field)
	if !encoded || isUnset(value) {
		return
	}

	r.include("field " + name)
	if value.Kind() == reflect.String {
		r.include(fmt.Sprintf("value %s=%s", name, value.String()))
	}
	if value.Type() == reflect.TypeFor[[]string]() {
		for _, text := range value.Seq2() {
			r.include(fmt.Sprintf("value %s=%s", name, text.String()))
		}
	}
	if name == "Service.pathPrefix" && isExtendedPathPrefix(value.String()) {
		r.include("value Service.pathPrefix=non-ASCII")
	}
	r.walk(value)
}

func isUnset(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// unknownLevel is the error for replicated content that a newer version has written.
func unknownLevel(noun string, level int) error {
	return Errorf(Conflict, noun, "", "has feature level %d, but this version supports only up to %d", level, NewestLevel).
		WithHint("use a newer paceline; a cluster cannot be downgraded once its feature level has risen")
}

// checkKnownLevel returns an error if a command raises the level beyond this version. Refusing the
// command and going on would fork the state, because newer members accept it.
func checkKnownLevel(e Envelope) error {
	if e.Name != (RaiseLevel{}).Name() {
		return nil
	}

	var raise RaiseLevel
	if decodeJSON(e.Body, &raise) == nil && raise.To > NewestLevel {
		return unknownLevel("log", raise.To)
	}
	return nil
}
