package fsm_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestCommandsOfAnEntryShareNothing applies two commands of one type, which are decoded into the same value.
func TestCommandsOfAnEntryShareNothing(t *testing.T) {
	sent := []fsm.Template{
		{Name: "a", Driver: "process", Command: "@sample", Args: []string{"one"}, Labels: map[string]string{"first": "1"}, UserData: "only a"},
		{Name: "b", Driver: "process", Command: "@sample", Args: []string{"two"}, Labels: map[string]string{"second": "2"}},
	}
	o := applyNext(t, fsm.NewMachine(), fsm.PutTemplate{Template: sent[0]}, fsm.PutTemplate{Template: sent[1]})
	must(t, errors.Join(o.Errs...))

	for k, want := range sent {
		got := o.Results[k].Value.(*fsm.Template)
		want.Version, want.CreatedAt, want.Revision = 1, got.CreatedAt, got.Revision
		if !reflect.DeepEqual(*got, want) {
			t.Errorf("command %d has written %+v, want %+v", k, *got, want)
		}
	}
}

// TestOpenReturnsAValue guards the type switches of programs that read the log.
func TestOpenReturnsAValue(t *testing.T) {
	want := fsm.DeleteTemplate{Template: "web"}
	got, err := seal(t, want).Open()
	must(t, err)
	if got != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
}
