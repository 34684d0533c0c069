package session_test

//lint:file-ignore SA1019 This file uses the deprecated names on purpose.

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
)

// TestDeprecatedSessionNames uses sessions as programs did when they were part of package fsm.
func TestDeprecatedSessionNames(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "here"})
	c.Node(fsm.Node{Name: "n1"})
	c.Group("web", &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}})
	c.Run("web", "i1", "n1", "127.0.0.1:1", fsm.Healthy)

	key := fsm.SessionKey("anna")
	assign := fsm.AssignSessions{Group: "web", Keys: key[:]}
	if supposed, err := c.State().Suppose(time.Now(), assign); err != nil || supposed.SessionStats("web").Sessions != 1 {
		t.Errorf("applied without the log: %v", err)
	}
	placed := c.Must(assign).Value.([]fsm.Assignment)[0]
	if instance, incarnation, ok := c.State().ResolveSlot("web", placed.Slot); !ok || instance != "i1" || incarnation != placed.Incarnation {
		t.Errorf("the slot of %+v is %s, %d, %v", placed, instance, incarnation, ok)
	}
	if _, _, ok := c.State().ResolveSlot("web", placed.Slot+1); ok {
		t.Error("a slot that was never made is resolved")
	}

	c.Must(fsm.RotateSessionKeys{ID: c.State().NextCookieKey(), Secret: make([]byte, 16)})
	s := c.State()
	if keys := s.CookieKeys(); len(keys) != 1 || keys[0].ID != 1 || s.NextCookieKey() != 2 {
		t.Errorf("keys %v, next %d", keys, s.NextCookieKey())
	}

	moved := s.OfCluster("there")
	if moved.ClusterID() != "there" || s.ClusterID() != "here" || !moved.VerifyDigest() || moved.SessionStats("web").Sessions != 1 {
		t.Errorf("the copy belongs to %q, the original to %q", moved.ClusterID(), s.ClusterID())
	}
}
