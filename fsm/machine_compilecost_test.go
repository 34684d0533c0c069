package fsm_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestStateBringsNoGenericCode looks for generic types with plain methods among the fields of the state, at any depth.
// Each package that mentions the state would compile those methods again; see internal/table/DESIGN.md.
func TestStateBringsNoGenericCode(t *testing.T) {
	visited := map[reflect.Type]bool{}

	var visit func(path string, of reflect.Type)
	visit = func(path string, of reflect.Type) {
		if visited[of] {
			return
		}
		visited[of] = true

		isGeneric := strings.Contains(of.Name(), "[")
		if methods := reflect.PointerTo(of).NumMethod(); isGeneric && methods > 0 {
			t.Errorf("%s has the generic type %s with %d plain methods: give each a type parameter, or hold the value as any", path, of, methods)
			return
		}

		switch of.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(path, of.Elem())
		case reflect.Struct:
			for field := range of.Fields() {
				visit(path+"."+field.Name, field.Type)
			}
		}
	}

	visit("Tx", reflect.TypeFor[fsm.Tx]())
}
