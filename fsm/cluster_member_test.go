package fsm_test

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// pair is the key pair number k.
func pair(k byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{k}, ed25519.SeedSize))
}

func public(k byte) []byte { return pair(k).Public().(ed25519.PublicKey) }

// comes is a node that comes in with its own key, and proves another one.
func comes(node string, own, proves byte) fsm.NewMember {
	m := fsm.NewMember{Node: node, Key: public(own), SealKey: bytes.Repeat([]byte{own}, 32), ClusterKey: []byte{proves}}
	m.Signature = ed25519.Sign(pair(proves), m.Signed())
	return m
}

func invites(id string, key byte, uses int, ttl time.Duration, cluster byte) fsm.CreateInvitation {
	c := fsm.CreateInvitation{ID: id, Key: public(key), Uses: uses, TTL: fsm.Duration(ttl)}
	c.Signature = ed25519.Sign(pair(cluster), c.Signed())
	return c
}

// renews takes a node out of those that a machine has, and brings cluster key number next.
func renews(s *fsm.State, remove string, next byte) fsm.RenewClusterKey {
	newest, _ := s.NewestKey()
	c := fsm.RenewClusterKey{Remove: remove, Before: newest.Public, Public: public(next), Link: []byte{next}, Vault: []byte{next}, DataKey: fmt.Sprintf("k%d", next-1), Sealed: map[string][]byte{}, SealKeys: s.SealKeys(remove)}
	for name := range s.Members.All() {
		if name != remove {
			c.Sealed[name] = []byte{next}
		}
	}
	return c
}

// Machines come in by the cluster key or an invitation. Whoever was let in stays, until a
// person removes it, and nothing that was signed before then is good any more.
func TestMembers(t *testing.T) {
	const cluster, next, last, invitation, late = 100, 101, 102, 110, 111
	m := fsm.NewMachine()
	for k, step := range []struct {
		cmd  func(*fsm.State) fsm.Command
		says string // "" for one that works
		has  string // the members after it
	}{
		{has: "", cmd: as(fsm.CloseCluster{Key: public(cluster), KeyFile: true})},
		{has: "n1", cmd: as(fsm.AdmitMember{NewMember: comes("n1", 1, cluster)})},
		{has: "n1", cmd: as(fsm.AdmitMember{NewMember: comes("n2", 2, next)}), says: "renewed meanwhile"},
		{has: "n1", cmd: as(invites("web", invitation, 1, time.Hour, cluster))},
		{has: "n1", cmd: as(invites("web", late, 1, time.Hour, cluster)), says: "exists"},
		{has: "n1", cmd: as(invites("bad", late, 0, 9000*time.Hour, cluster)), says: "uses must be 1 to 1000; ttl must be positive"},
		{has: "n1", cmd: as(fsm.UseInvitation{Invitation: public(invitation), NewMember: comes("n2", 2, cluster)}), says: "is not known"},
		{has: "n1 n2", cmd: as(fsm.UseInvitation{Invitation: public(invitation), NewMember: comes("n2", 2, invitation), From: "10.0.0.2"})},
		{has: "n1 n2", cmd: as(fsm.UseInvitation{Invitation: public(invitation), NewMember: comes("n2", 2, invitation)})},
		{has: "n1 n2", cmd: as(fsm.UseInvitation{Invitation: public(invitation), NewMember: comes("n3", 3, invitation)}), says: "was used already, by n2 at 2026-01-01 00:00:07 from 10.0.0.2"},
		{has: "n1 n2", cmd: as(fsm.UseInvitation{Invitation: public(late), NewMember: comes("n3", 3, late)}), says: "is not known"},
		{has: "n1 n2", cmd: as(fsm.AdmitMember{NewMember: comes("n3", 2, cluster)}), says: "has the key of node n2"},
		{has: "n1 n2 n3", cmd: as(fsm.UseInvitation{Invitation: public(cluster), NewMember: comes("n3", 3, cluster)})},
		{has: "n1 n2 n3", cmd: as(invites("late", late, 2, 3*time.Second, cluster))},
		{has: "n1 n2 n3", cmd: func(s *fsm.State) fsm.Command {
			c := renews(s, "n2", next)
			c.SealKeys = s.SealKeys("n1") // as if n1 had come meanwhile
			return c
		}, says: "have changed meanwhile"},
		{has: "n1 n3", cmd: func(s *fsm.State) fsm.Command { return renews(s, "n2", next) }},
		{has: "n1 n3", cmd: as(fsm.AdmitMember{NewMember: comes("n2", 2, cluster)}), says: "renewed meanwhile"},
		{has: "n1 n3", cmd: as(invites("more", late, 2, time.Hour, cluster)), says: "renewed meanwhile"},
		{has: "n1 n3", cmd: as(fsm.UseInvitation{Invitation: public(late), NewMember: comes("n2", 2, late)}), says: "is not known"},
		{has: "n1 n3", cmd: as(fsm.UseInvitation{Invitation: public(cluster), NewMember: comes("n3", 4, cluster)})}, // set up anew
		{has: "n1 n3", cmd: as(invites("late", late, 2, 3*time.Second, next))},
		{has: "n1 n3", cmd: as(fsm.DeleteInvitation{ID: "web"}), says: "does not exist"},
		{has: "n1 n3", cmd: as(fsm.DeleteInvitation{ID: fsm.KeyFileInvitation})},
		{has: "n1 n3", cmd: as(fsm.UseInvitation{Invitation: public(late), NewMember: comes("n4", 5, late)}), says: "has expired at"},
		{has: "n3", cmd: func(s *fsm.State) fsm.Command { // a removed node adds members without end
			c := renews(s, "", last)
			c.SealKeys = ""
			delete(c.Sealed, "n1")
			return c
		}},
	} {
		outcome := apply(t, m, []fsm.LogEntry{entryAt(t, k+1, step.cmd(m.State()))})
		err := outcome[0].Errs[0]
		if (err == nil) != (step.says == "") || err != nil && !strings.Contains(err.Error(), step.says) {
			t.Errorf("step %d: %v, want %q", k, err, step.says)
		}
		if has := strings.Join(m.State().Members.Keys(""), " "); has != step.has {
			t.Errorf("step %d: the members are %q, want %q", k, has, step.has)
		}
	}
	s := m.State()
	newest, _ := s.NewestKey()
	if !bytes.Equal(newest.Public, public(last)) || len(newest.Links) != 2 || s.Invitations.Len() != 0 {
		t.Errorf("the newest key is %x with %d links, and %d invitations are open", newest.Public, len(newest.Links), s.Invitations.Len())
	}
	if n3, _ := s.Members.Get("n3"); !bytes.Equal(n3.Key, public(4)) || !bytes.Equal(n3.ClusterKey, []byte{last}) {
		t.Errorf("n3 has the key %x, and was given cluster key %d", n3.Key, n3.ClusterKey)
	}
}

func as(c fsm.Command) func(*fsm.State) fsm.Command {
	return func(*fsm.State) fsm.Command { return c }
}

// entryAt is an entry that was made so many seconds after the start.
func entryAt(t *testing.T, index int, cmd fsm.Command) fsm.LogEntry {
	t.Helper()
	env, err := fsm.Seal(cmd, "", "")
	must(t, err)
	e := fsm.Entry{Time: start.Add(time.Duration(index-1) * time.Second), Commands: []fsm.Envelope{env}}
	return fsm.LogEntry{Index: uint64(index), Term: 1, Data: e.Encode()}
}

// An old snapshot lets nobody in again, and keeps nobody out who came since.
func TestRestoreKeepsMembers(t *testing.T) {
	m := fsm.NewMachine()
	apply(t, m, []fsm.LogEntry{entryAt(t, 1, fsm.CloseCluster{Key: public(100)}), entryAt(t, 2, fsm.AdmitMember{NewMember: comes("removed", 1, 100)})})
	old := m.State()
	apply(t, m, []fsm.LogEntry{entryAt(t, 3, renews(old, "removed", 101)), entryAt(t, 4, fsm.AdmitMember{NewMember: comes("new", 2, 101)})})
	index := 5
	for cmd := range old.RestoreCommands() {
		apply(t, m, []fsm.LogEntry{entryAt(t, index, cmd)})
		index++
	}
	s := m.State()
	newest, _ := s.NewestKey()
	if s.Members.Has("removed") || !s.Members.Has("new") || !bytes.Equal(newest.Public, public(101)) {
		t.Errorf("after the restore, the removed member is in: %t, the new one: %t", s.Members.Has("removed"), s.Members.Has("new"))
	}
}
