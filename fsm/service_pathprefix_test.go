package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func prefixGroup(name, prefix string) fsm.PutGroup {
	return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: &fsm.Service{PathPrefix: prefix}}}
}

func TestNonASCIIPathPrefixes(t *testing.T) {
	for _, prefix := range []string{"/café", "/caf%C3%A9", "/caf%c3%a9/", "/商店", "/my%20files"} {
		withPorts(t, fsm.LevelOperations).wantKind("", "admin", prefixGroup("a", prefix))

		err := withPorts(t, fsm.LevelOperations-1).ask("admin", prefixGroup("a", prefix))
		if err == nil || !strings.Contains(err.Error(), "must be a path such as /shop, without //") {
			t.Errorf("%s at an earlier level: got %v, want the released error", prefix, err)
		}
	}

	h := withPorts(t, fsm.LevelOperations)
	for _, prefix := range []string{"/a b", "/a%2Fb", "/%2e%2e", "/%41", "/%", "/caf%E9", "/%C0%AE", "/%C2%85", "/é?", "/é/../a", "é"} {
		h.wantKind(fsm.Invalid, "admin", prefixGroup("a", prefix))
	}

	h.must(prefixGroup("a", "/café"))
	h.wantKind(fsm.Conflict, "admin", prefixGroup("b", "/caf%c3%A9/"))
}
