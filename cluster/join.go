package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// joinRequest and joinReply are what a machine and a member say to each other before
// the machine is let in.
type joinRequest struct {
	SealKey   []byte `json:"sealKey"`
	Signature []byte `json:"signature"`
	// HasLog says that the machine was a member before. A removed one is not invited by
	// the founders' key file.
	HasLog bool `json:"hasLog,omitempty"`
}

type joinReply struct {
	Error *fsm.Error `json:"error,omitempty"`
	// Founded says that there is a cluster, also when it cannot let the machine in now.
	Founded  bool   `json:"founded,omitempty"`
	Key      string `json:"key,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
}

const (
	joinTimeout    = 10 * time.Second
	maxJoinMessage = 4 << 10
	// joinPatience is for how long a member may not know an invitation yet.
	joinPatience = 5 * time.Second
)

// door lets machines into a closed cluster, and asks the members to let this one in.
type door struct {
	*keyring
	founded atomic.Bool // a join peer has said that it belongs to a cluster
}

// knowsCluster reports whether this node has heard of a cluster, or has had its key.
func (d *door) knowsCluster() bool { return d.founded.Load() || d.roster.revision.Load() != 0 }

// serveJoin answers a machine that wants to join.
func (d *door) serveJoin(s *peer.Stream) {
	defer s.Discard()
	ctx, cancel := context.WithTimeout(d.ctx, joinTimeout)
	defer cancel()
	var req joinRequest
	if err := s.SetDeadline(time.Now().Add(joinTimeout)); err != nil {
		return
	}
	if err := json.NewDecoder(io.LimitReader(s, maxJoinMessage)).Decode(&req); err != nil {
		return
	}
	reply := joinReply{Founded: d.dir.me().Cluster != "" || d.replica.State().ClusterID() != ""}
	key, err := d.takeIn(ctx, s, req)
	if err == nil {
		reply.Key, reply.Revision = key.Secret.Text(), key.Revision
	} else if !errors.As(err, &reply.Error) {
		reply.Error = fsm.Errorf(fsm.Unavailable, "", "", "the cluster cannot admit a node right now: %v", err)
	}
	if fsm.KindOf(err) == fsm.Conflict {
		d.log.Warn("rejected a join request", "name", s.Peer.From, "remote", s.RemoteAddr(), "error", err)
	}
	_ = json.NewEncoder(s).Encode(reply) // the machine asks again
}

// takeIn makes a machine a member, and returns the cluster key.
func (d *door) takeIn(ctx context.Context, s *peer.Stream, req joinRequest) (ClusterKey, error) {
	if !hasLeader(d.raft) {
		return ClusterKey{}, errLeaderless()
	}
	if _, closed := d.roster.chain(d.replica.State()); !closed {
		return ClusterKey{}, fsm.Errorf(fsm.Unavailable, "", "", "the cluster is not bootstrapped yet")
	}
	if _, invited := d.replica.State().InvitationByKey(s.Invitation()); !s.IsMember() && !invited {
		return ClusterKey{}, fsm.ErrNotInvited()
	}
	key, state, err := d.roster.newestKey(ctx)
	if err != nil {
		return key, err
	}
	n := fsm.NewMember{Node: s.Peer.From, Key: s.Key(), SealKey: req.SealKey, Signature: req.Signature}
	m, taken := state.Members.Get(n.Node)
	if taken && bytes.Equal(m.Key, n.Key) {
		return key, nil
	}
	if taken && d.runsElsewhere(ctx, n.Node, n.Key) {
		return key, fsm.Errorf(fsm.Conflict, "node", n.Node, "is already running on another machine").
			WithHint("give this node a different --name, or, to replace the other one, first run `paceline node remove %s --force`", n.Node)
	}
	if n.ClusterKey, err = key.Secret.SealFor(req.SealKey); err != nil {
		return key, fsm.Errorf(fsm.Invalid, "machine", n.Node, "has no valid key for encrypting secrets")
	}
	var cmd fsm.Command
	if s.IsMember() {
		n.Signature = key.Secret.Sign(n.Signed())
		cmd = fsm.AdmitMember{NewMember: n}
	} else {
		i, _ := state.InvitationByKey(s.Invitation())
		if i != nil && i.ID == fsm.KeyFileInvitation && req.HasLog && !slices.Contains(d.raft.servers().names(), n.Node) {
			return key, fsm.Errorf(fsm.Conflict, "node", n.Node, "was removed from the cluster").
				WithHint("run `paceline node invite` on a member, and start the node with the invitation that it prints")
		}
		if i != nil && d.isPastByOwnClockOnly(i.ExpiresAt) {
			return key, fsm.Errorf(fsm.Unavailable, "invitation", i.ID, "has expired by the clock of node %s, but not by cluster time", d.cfg.Name).
				WithHint("check the nodes' clocks")
		}
		cmd = fsm.UseInvitation{NewMember: n, Invitation: s.Invitation(), From: hostOf(s.RemoteAddr().String())}
	}
	if err := record(ctx, d.writes, cmd); err != nil {
		return key, err
	}
	key, _, err = d.roster.newestKey(ctx) // it may have been renewed meanwhile
	return key, err
}

// isPastByOwnClockOnly reports whether a time has passed on this machine, but not in cluster time, which can be
// behind after an outage. The state machine checks an expiry by cluster time alone. The zero time gives false.
func (d *door) isPastByOwnClockOnly(t time.Time) bool {
	return d.replica.Now().Before(t) && !d.replica.clock.wall().Before(t)
}

// runsElsewhere reports whether a node answers whose key is not the given one.
func (d *door) runsElsewhere(ctx context.Context, name string, key []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.Timing.PeerTimeout/4)
	defer cancel()
	s, err := d.port.Dial(ctx, name, peer.Idle)
	if err != nil {
		return false
	}
	defer s.Discard()
	return !bytes.Equal(s.Key(), key)
}

// askIn has the join peers take this node in, if there is a cluster already: its key may
// not be that of the founders any more. It returns an error when they refuse.
func (d *door) askIn(ctx context.Context) error {
	if !d.Closed() {
		return nil
	}
	for began := time.Now(); ; {
		err := d.askOnce(ctx)
		if err == nil || isFinal(err, began) || !async.Sleep(ctx, retryWaitMax) {
			return err
		}
	}
}

// askOnce asks all join peers, and returns the error of one that refuses, unless others
// speak to this node: then it is the one that does not belong to them.
func (d *door) askOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startJoinWait)
	defer cancel()
	j := Joining{Name: d.cfg.Name, Identity: d.identity, HasLog: d.dir.me().Cluster != ""}
	type answer struct {
		addr  string
		reply joinReply
		err   error
	}
	var refused error
	welcome := false
	for a := range askAll(ctx, &d.wg, d.cfg.joinPeers(d.dir.me()), func(addr string) (a answer) {
		a.addr = addr
		a.reply, a.err = j.ask(ctx, d.port, addr)
		return a
	}) {
		if a.reply.Founded {
			d.founded.Store(true)
		}
		if a.err == nil {
			key, err := a.reply.key()
			if err != nil || d.identity.HasNewest(key.Secret.Public()) {
				return err
			}
			return d.roster.adopt(key, d.roster.linksTo(key))
		}
		switch {
		case peer.IsStranger(a.err):
			refused = a.err
		case peer.IsRefused(a.err):
			refused = &callError{a.err, fsm.Errorf(fsm.Conflict, "node", "at "+a.addr, "rejected this node: %v", a.err)}
		case isRefusal(a.err):
			refused = a.err
		case isTold(a.err):
			welcome = true
		}
	}
	if welcome {
		return nil
	}
	return refused
}

// Joining is a machine that asks to be taken in.
type Joining struct {
	Name     string
	Identity *peer.Identity
	HasLog   bool
	Network  peer.Network // nil for the machine's own
	Logger   *slog.Logger
}

// Join asks the nodes at some addresses to take this machine in, until one of them has
// answered or ctx ends. It can be repeated: a machine that is in gets the same answer.
func (j Joining) Join(ctx context.Context, addrs []string) (ClusterKey, error) {
	port := peer.New(peer.Config{Name: j.Name, Members: j, Network: j.Network, Identity: j.Identity, Silence: joinTimeout, Logger: j.Logger})
	defer port.Close()
	last, began := "", time.Now()
	backoff := async.Backoff{First: retryWaitMax, Max: joinTimeout / 5}
	for wait := backoff.First; ; wait = backoff.Next(wait) {
		var err error
		for _, addr := range addrs {
			var reply joinReply
			if reply, err = j.ask(ctx, port, addr); err == nil {
				return reply.key()
			}
			if isFinal(err, began) {
				return ClusterKey{}, err
			}
			if text := err.Error(); text != last && ctx.Err() == nil {
				last = text
				j.Logger.Warn("the cluster has not admitted this node yet; will retry", "peer", addr, "error", err)
			}
		}
		if !async.Sleep(ctx, wait) {
			return ClusterKey{}, errors.Join(ctx.Err(), err)
		}
	}
}

// isRefusal reports whether a member does not let a machine in, as opposed to one that
// cannot now.
func isRefusal(err error) bool {
	kind := fsm.KindOf(err)
	return peer.IsRefused(err) || kind == fsm.Conflict || kind == fsm.Invalid || kind == fsm.NotFound
}

// isFinal reports whether a machine that began to ask at a time need not ask again. A
// member may not have heard of an invitation yet. While it starts, it cannot show yet that its
// cluster key follows from an older one.
func isFinal(err error, began time.Time) bool {
	late := peer.IsStranger(err) || peer.IsKeyless(err) || fsm.KindOf(err) == fsm.NotFound
	return isRefusal(err) && (!late || time.Since(began) > joinPatience)
}

func (r joinReply) key() (ClusterKey, error) {
	secret, err := peer.ParseKey(r.Key)
	return ClusterKey{secret, r.Revision}, err
}

func (j Joining) ask(ctx context.Context, port *peer.Port, addr string) (reply joinReply, err error) {
	s, err := port.DialAddr(ctx, addr, "", peer.Join)
	if err != nil {
		return reply, err
	}
	defer s.Discard()
	if err := s.SetDeadline(time.Now().Add(joinTimeout)); err != nil {
		return reply, err
	}
	me := fsm.NewMember{Node: j.Name, Key: j.Identity.Public(), SealKey: j.Identity.SealKey()}
	req := joinRequest{SealKey: me.SealKey, Signature: j.Identity.Sign(me.Signed()), HasLog: j.HasLog}
	if err := json.NewEncoder(s).Encode(req); err != nil {
		return reply, err
	}
	if err := json.NewDecoder(io.LimitReader(s, maxJoinMessage)).Decode(&reply); err != nil {
		return reply, err
	}
	if reply.Error != nil {
		return reply, reply.Error
	}
	return reply, nil
}

// Hello implements [peer.Members].
func (j Joining) Hello(to string) peer.Hello { return peer.Hello{From: j.Name, To: to} }

// Addr implements [peer.Members].
func (Joining) Addr(string) (string, bool) { return "", false }

// Heard implements [peer.Members].
func (Joining) Heard(string) {}
