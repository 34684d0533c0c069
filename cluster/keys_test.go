package cluster_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// private founds clusters whose key is in no file, so that machines need an invitation.
func private(c *cluster.Config) {
	closed(c)
	c.Keys.Shared = false
}

// enrolled waits until a node knows so many members by name.
func (f *fleet) enrolled(n *node, count int) {
	f.t.Helper()
	f.eventually(fmt.Sprintf("%s knows %d members", n.name, count), func() error {
		if known := n.State().Members.Len(); known != count {
			return fmt.Errorf("it knows %d", known)
		}
		return nil
	})
}

// A removed machine that kept all its files does not get in again, and those that were
// away while the key was renewed come back by themselves.
func TestRemovedStayOut(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, testRemovedStayOut)
}

func testRemovedStayOut(t *testing.T) {
	f := running(t, 4, private)
	f.enrolled(f.leader(), 4)
	followers := f.followers()
	away, thief := followers[0], followers[1]
	f.kill(away)
	stolen := *thief.cfg.Keys
	for _, gone := range []*node{thief, f.add(4, private)} {
		if !gone.up { // a second renewal while one node is away
			f.invite(gone)
			f.start(gone)
			f.enrolled(f.leader(), 4)
		}
		f.eventually(gone.name+" is removed", func() error {
			by := f.leader()
			if by == gone {
				by = f.followers()[0]
			}
			if err := by.RemoveMember(within(t), gone.name, true); fsm.KindOf(err) != fsm.NotFound {
				return err
			}
			return nil
		})
		f.kill(gone)
	}
	mustPut(t, f.leader().Cluster, "without-them")

	back := f.add(1, func(c *cluster.Config) {
		c.Name, c.Keys, c.NonVoter, c.Join = thief.name, &stolen, true, []string{f.leader().cfg.GossipAddr}
	})
	if err := f.tryStart(back); err == nil {
		t.Error("the removed machine starts")
		f.kill(back)
	} else if !strings.Contains(err.Error(), "invitation") {
		t.Errorf("the removed machine ends with %v", err)
	}

	f.start(away)
	sees(t, away, "without-them")
	mustPut(t, away.Cluster, "back")
	ours, _ := savedKey(f.leader().cfg.Keys)
	if its, _ := savedKey(away.cfg.Keys); its.Secret != ours.Secret {
		t.Error("the node that was away does not have the newest key")
	}
}

// invite gives a node what a machine gets by an invitation.
func (f *fleet) invite(n *node) {
	f.t.Helper()
	at := f.leader()
	invitation, err := at.Invite(within(f.t), "for-"+n.name, 1, fsm.Duration(patience))
	must(f.t, err)
	must(f.t, f.join(n, invitation, at))
}

func (f *fleet) join(n *node, invitation peer.Invitation, at *node) error {
	id, err := peer.NewInvited(n.cfg.Keys.Own, invitation)
	if err != nil {
		return err
	}
	joined, err := cluster.Joining{Name: n.name, Identity: id, Network: n.cfg.Network, Logger: logger(f.t, n.name)}.Join(within(f.t), []string{at.cfg.PeerAddr})
	if err != nil {
		return err
	}
	return n.cfg.Keys.Save(joined)
}

// An invitation is good for the machines that it was made for, however often they ask.
func TestInvitation(t *testing.T) { virtual(t, testInvitation) }

func testInvitation(t *testing.T) {
	f := running(t, 1, private)
	at := f.nodes[0]
	invitation, err := at.Invite(within(t), "one", 1, fsm.Duration(patience))
	must(t, err)
	first, second := f.add(1, private), f.add(1, private)
	for range 2 { // the first answer may be lost
		must(t, f.join(first, invitation, at))
	}
	if err := f.join(second, invitation, at); fsm.KindOf(err) != fsm.Conflict || !strings.Contains(err.Error(), "was used already, by "+first.name) {
		t.Errorf("a second machine with the same invitation: %v", err)
	}
	second.cfg.Keys.Own = first.cfg.Keys.Own
	if err := f.join(second, invitation, at); err == nil {
		t.Error("a copy of the first machine joins under another name")
	}
	first.cfg.Join = []string{at.cfg.PeerAddr}
	f.start(first)
	mustPut(t, first.Cluster, "mine")
	sees(t, at, "mine")
}

// Of two clocks, cluster time follows the one that has missed an outage.
func TestInvitationExpiresByEitherClock(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var outage atomic.Int64
		f := running(t, 1, private)
		at := f.add(1, private, func(c *cluster.Config) {
			c.Clock = func() time.Time { return time.Now().Add(time.Duration(outage.Load())) }
		})
		at.cfg.Join = []string{f.nodes[0].cfg.PeerAddr}
		f.invite(at)
		f.start(at)
		mustPut(t, at.Cluster, "joined")
		outage.Store(int64(2 * time.Hour))

		for _, c := range []struct {
			id   string
			ttl  time.Duration
			want string
		}{
			{"expired-by-both", time.Second, "has expired at"},
			{"expired-by-one", time.Hour, "has expired by the clock of node " + at.name},
			{"valid", 3 * time.Hour, "<nil>"},
		} {
			invitation, err := at.Invite(within(t), c.id, 1, fsm.Duration(c.ttl))
			must(t, err)
			<-time.After(2 * time.Second)

			if err := f.join(f.add(1, private), invitation, at); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: %v, want %q", c.id, err, c.want)
			}
		}
	})
}

// A machine knows the cluster that it was invited to, and tells no other its secrets.
func TestInvitationToAnotherCluster(t *testing.T) {
	ours, theirs := running(t, 1, private), running(t, 1, private, func(c *cluster.Config) { c.Keys.Secret = peer.NewSecret() })
	invitation, err := ours.nodes[0].Invite(within(t), "one", 1, fsm.Duration(patience))
	must(t, err)
	n := ours.add(1, private)
	err = ours.join(n, invitation, theirs.nodes[0])
	if err == nil || !strings.Contains(err.Error(), "for another cluster") {
		t.Errorf("the machine that was invited elsewhere gets %v", err)
	}
}

// TestClosingForgetsStrangers closes a cluster to which somebody has added a key of his own, a
// node and a token while he could.
func TestClosingForgetsStrangers(t *testing.T) { virtual(t, testClosingForgetsStrangers) }

func testClosingForgetsStrangers(t *testing.T) {
	f := running(t, 3)
	forged := peer.NewSecret()
	stranger, err := peer.NewIdentity(peer.NewSecret(), forged, nil, nil)
	must(t, err)
	row := fsm.NewMember{Node: "stranger", Key: stranger.Public(), SealKey: stranger.SealKey(), ClusterKey: []byte("x")}
	row.Signature = forged.Sign(row.Signed())
	text, hash := fsm.NewTokenText("stranger", [32]byte{1}, nil)
	for _, cmd := range []fsm.Command{
		fsm.CloseCluster{Key: forged.Public(), KeyFile: true, Vault: []byte("x"), DataKey: "x"}, fsm.AdmitMember{NewMember: row},
		fsm.CreateToken{Token: fsm.Token{Name: "stranger", Hash: hash, Role: fsm.RoleAdmin}},
	} {
		mustPropose(t, f.leader().Cluster, cmd)
	}
	mustPut(t, f.leader().Cluster, "kept")
	for _, n := range f.nodes {
		f.kill(n)
		closed(&n.cfg)
	}
	f.start(f.nodes...)
	f.eventually("a closed cluster", func() error {
		for _, n := range f.nodes {
			s := n.State()
			k, is := s.NewestKey()
			token, _ := s.TokenByText(text)
			switch {
			case !is || k.Exposed || bytes.Equal(k.Public, forged.Public()):
				return fmt.Errorf("%s has the cluster key %v", n.name, k)
			case s.Members.Has("stranger") || token != nil:
				return fmt.Errorf("%s lets the stranger in", n.name)
			case s.Members.Len() != len(f.nodes) || !s.Templates.Has("kept"):
				return fmt.Errorf("%s has %d members", n.name, s.Members.Len())
			}
		}
		return nil
	})
}
