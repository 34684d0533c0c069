package fsm

import "reflect"

// StatesWithOneRow returns, by the name of each kind, a state that has nothing but one empty row of it.
func StatesWithOneRow() map[string]*State {
	states := map[string]*State{}
	for _, k := range kinds {
		s := NewState()
		k.rows(s).SetHashed(s.generation, reflect.New(k.Type).Interface(), 1)
		states[k.Name] = s
	}
	return states
}
