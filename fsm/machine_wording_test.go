package fsm_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// Two versions refuse the same request. From level 12 their digests differ only if the kinds do.
func TestWordingIsNoPartOfTheDigest(t *testing.T) {
	stored := fsm.Error{Kind: fsm.Conflict, Noun: "group", Key: "web", Message: "is busy"}
	reworded := fsm.Error{
		Kind: fsm.Conflict, Noun: "scaling group", Message: `is "busy","refused":`, Hint: "wait",
		Fields: []fsm.FieldError{{Field: "size", Message: "is changing"}},
	}
	otherKind := stored
	otherKind.Kind = fsm.Invalid

	for _, c := range []struct {
		name     string
		level    int
		id       string
		other    fsm.Error
		wantSame bool
	}{
		{"reworded at level 12", fsm.LevelSafeguards, "r", reworded, true},
		{"another kind at level 12", fsm.LevelSafeguards, "r", otherKind, false},
		{"another kind, and an ID that imitates a field", fsm.LevelSafeguards, `r","refused":"x","err":{`, otherKind, false},
		{"reworded at level 11", fsm.LevelOperations, "r", reworded, false},
		{"reworded at level 11, and an ID that imitates a field", fsm.LevelOperations, `r","refused":"x`, reworded, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := refuse(t, c.level, c.id, stored), refuse(t, c.level, c.id, c.other)
			if same := a.State().Digest() == b.State().Digest(); same != c.wantSame {
				t.Errorf("the digests are the same: %t, want %t", same, c.wantSame)
			}
		})
	}
}

// A retry gets the whole error, also from a snapshot of a cluster whose level has risen since.
func TestARememberedErrorKeepsItsWording(t *testing.T) {
	want := fsm.Error{Kind: fsm.Conflict, Noun: "group", Key: "web", Message: "is busy", Hint: "wait"}

	for _, level := range []int{fsm.LevelOperations, fsm.LevelSafeguards} {
		m := refuse(t, level, "r", want)
		applyNext(t, m, fsm.RaiseLevel{To: fsm.LevelSafeguards})
		m.Replace(roundTrip(t, m.State()))

		out := applyRequest(t, m, "r", fsm.Error{Message: "was applied again"})
		got, err := json.Marshal(out.Errs[0])
		must(t, err)
		if !out.Results[0].Replayed || string(got) != `{"kind":"conflict","noun":"group","key":"web","message":"is busy","hint":"wait"}` {
			t.Errorf("refused at level %d: replayed: %t, with %s", level, out.Results[0].Replayed, got)
		}
	}
}

// A field after Err would be cut off with it.
func TestErrIsTheLastFieldOfARequest(t *testing.T) {
	request := reflect.TypeFor[fsm.Request]()
	if last := request.Field(request.NumField() - 1); last.Name != "Err" {
		t.Errorf("%s is no part of the digest; declare it before Refused", last.Name)
	}
}

// refuse returns a machine at a feature level that has refused a request with an error.
func refuse(t *testing.T, level int, id string, with fsm.Error) *fsm.Machine {
	m := fsm.NewMachine()
	applyNext(t, m, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	applyRequest(t, m, id, with)
	return m
}

// applyRequest applies a request that fails with an error, unless it is remembered.
func applyRequest(t *testing.T, m *fsm.Machine, id string, with fsm.Error) fsm.Outcome {
	defer fsm.PlantRefusal(&with)()

	command := fsm.Envelope{Name: "Planted", Body: []byte("{}"), RequestID: id}
	e := fsm.Entry{Time: start, Commands: []fsm.Envelope{command}}
	return apply(t, m, []fsm.LogEntry{{Index: m.State().Index() + 1, Term: 1, Data: e.Encode()}})[0]
}
