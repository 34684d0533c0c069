//go:build linux

package volumemove_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// addGuests shares the database's volume with idle groups that each have one of their own.
func (w *world) addGuests(count int) (names []string) {
	put := func(name string, mounts ...fsm.VolumeMount) {
		w.state.Must(fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Volumes: mounts}})
		w.state.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1}})
	}

	put(group, fsm.VolumeMount{Name: "data", Shared: true}, fsm.VolumeMount{Name: "wal"})
	for k := range count {
		names = append(names, fmt.Sprint("guest", k))
		put(names[k], fsm.VolumeMount{Name: "own"}, fsm.VolumeMount{Name: "data", Owner: group})
	}

	instances, _ := w.state.State().VolumeUsers(group)
	w.stop(instances[0]) // its version does not share
	sleep(2 * time.Second)

	w.state.Must(fsm.LaunchInstances{Group: names[0], Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "binds", Node: source}}})
	w.state.Must(fsm.StopInstances{Instances: []string{"binds"}})
	sleep(2 * time.Second)
	return names
}

// They are more than a node receives at a time, and one of them is interrupted when the others are complete.
func TestConnectedVolumesSwitchTogether(t *testing.T) {
	inWorld(t, func(w *world) {
		guests := w.addGuests(5)

		var switches atomic.Int32
		w.onStep = func(step string) error {
			s := w.state.State()
			for _, name := range guests {
				if s.VolumeNode(name) != s.VolumeNode(group) {
					t.Errorf("at %q, the volumes of %s are apart", step, name)
				}
			}
			if step == target+" sends SwitchVolumes" && switches.Add(1) == int32(len(guests)) {
				return errUnreachable
			}
			return nil
		}

		w.state.Must(fsm.MoveVolumes{Group: group, To: target})
		sleep(2 * time.Minute)
		for _, vs := range w.state.State().VolumeSets.All() {
			if vs.Node != target || vs.Move != nil {
				t.Errorf("the volumes of %s are on %s, with the move %+v", vs.Group, vs.Node, vs.Move)
			}
		}
	})
}
