package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// TestDeprecatedCommands: each has the log entry of the command that it stands for.
func TestDeprecatedCommands(t *testing.T) {
	key := fsm.SessionKey("anna")
	secret := bytes.Repeat([]byte{7}, 16)
	for _, tc := range []struct {
		old     fsm.Command
		current affinity.Command
	}{
		{fsm.AssignSessions{Group: "web", Keys: key[:]}, affinity.AssignSessions{Group: "web", Keys: key[:]}},
		{fsm.TouchSessions{Group: "web", Keys: key[:]}, affinity.TouchSessions{Group: "web", Keys: key[:]}},
		{fsm.DeleteSessions{Group: "web", Keys: key[:]}, affinity.DeleteSessions{Group: "web", Keys: key[:]}},
		{fsm.RehomeSessions{Group: "web", Limit: 3}, affinity.RehomeSessions{Group: "web", Limit: 3}},
		{fsm.ExpireSessions{Group: "web", Limit: 3}, affinity.ExpireSessions{Group: "web", Limit: 3}},
		{fsm.PutSessionData{Group: "web", Session: "anna", Data: secret}, affinity.PutSessionData{Group: "web", Session: "anna", Data: secret}},
		{fsm.DeleteSessionData{Group: "web", Session: "anna"}, affinity.DeleteSessionData{Group: "web", Session: "anna"}},
		{fsm.ExpireSessionData{Group: "web", Limit: 3}, affinity.ExpireSessionData{Group: "web", Limit: 3}},
		{fsm.RotateSessionKeys{ID: 1, Secret: secret}, affinity.RotateSessionKeys{ID: 1, Secret: secret}},
	} {
		got, err1 := fsm.Seal(tc.old, "ops", "r1")
		want, err2 := fsm.Seal(fsm.OnSessions(tc.current), "ops", "r1")
		if err := errors.Join(err1, err2); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%T: got %s %s, want %s %s (%v)", tc.old, got.Name, got.Body, want.Name, want.Body, err)
		}
	}

	if got, want := fmt.Sprint(fsm.RotateSessionKeys{Secret: secret}), fmt.Sprint(affinity.RotateSessionKeys{Secret: secret}); got != want {
		t.Errorf("the secret is not hidden: %s", got)
	}
	if fsm.CheckSessionID("") == nil || new(fsm.PutSessionData).Validate() == nil {
		t.Error("an empty session id is accepted")
	}
	if key != affinity.KeyOf("anna") {
		t.Error("SessionKey differs from affinity.KeyOf")
	}
}
