package cluster

import (
	"context"
	"errors"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// presence tells the other nodes this node's addresses, name and cluster id, and says goodbye
// when it stops.
type presence struct {
	*process
	port   *peer.Port
	door   *door
	gossip *gossip
}

func newPresence(d *door) *presence {
	return &presence{process: d.process, port: d.port, door: d, gossip: &gossip{
		brokenLinks: d.port.BrokenLinks,
		log:         d.log, dir: d.dir, timing: d.cfg.Timing, raft: d.raft, closed: d.HasKey(), announcing: make(chan struct{}, 1),
	}}
}

// listen opens the ports and finds the addresses to advertise.
func (p *presence) listen() error {
	bound, err := p.port.Listen(p.cfg.PeerAddr)
	if err != nil {
		return err
	}
	transport, err := p.cfg.Network.Gossip(p.cfg.GossipAddr)
	if err != nil {
		return err
	}
	port, err := advertised(p.cfg.AdvertisePeer, bound.String(), p.cfg.Join)
	if err == nil {
		var gossip string
		gossip, err = advertised(p.cfg.AdvertiseGossip, boundGossip(p.cfg.GossipAddr, transport), p.cfg.Join)
		p.dir.setSelf(func(i *peerInfo) { i.Peer, i.Gossip = port, gossip })
	}
	if p.door.HasKey() {
		transport = newClosedGossip(transport, p.port, p.door.identity, p.met.unsealed)
	}
	if err == nil {
		err = p.gossip.start(p.cfg, transport, p.dir.me().Gossip)
	}
	if err != nil {
		return errors.Join(err, transport.Shutdown())
	}
	p.port.Serve()
	return nil
}

// Addrs returns the addresses at which other nodes reach this one's peer port
// and gossip.
func (p *presence) Addrs() (peer, gossip string) {
	me := p.dir.me()
	return me.Peer, me.Gossip
}

// meet contacts the join peers once. It fails when another process uses this
// node's name, or when the peers belong to another cluster.
func (p *presence) meet(ctx context.Context) error {
	me := p.dir.me()
	p.gossip.join = p.cfg.joinPeers(me)
	if len(p.gossip.join) == 0 {
		p.claimName()
		return nil
	}
	if me.Cluster != "" {
		p.wg.Go(func() { _ = p.door.askIn(p.ctx) }) // gossip says why this node is refused
	} else if err := p.door.askIn(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startJoinWait)
	defer cancel()
	if err := p.gossip.joinOnce(ctx, p.gossip.join); err != nil {
		return err
	}
	if err := p.checkTwin(p.ctx); err != nil || p.dir.alone() {
		return err
	}
	p.claimName()
	// Until now the peers may have taken this process for a second one with its
	// name. They learn at once that it is the right one.
	return p.gossip.joinOnce(ctx, p.gossip.join)
}

// checkTwin returns an error if this process must stop, because another one that
// started earlier runs under the same node name.
func (p *presence) checkTwin(ctx context.Context) error {
	twin := p.dir.namesake()
	if twin.Inc == 0 || twin.Inc > p.cfg.Incarnation || twin.Peer == p.dir.me().Peer {
		return nil
	}
	other, err := p.port.Probe(ctx, twin.Peer, p.cfg.Name)
	if err != nil || other.Inc == p.cfg.Incarnation {
		return nil // the other process is gone, or it is this one
	}
	return fsm.Errorf(fsm.Conflict, "node", p.cfg.Name, "is already running at %s", twin.Peer).
		WithHint("node names must be unique; give the new machine a different --name and another --data-dir, and leave the original's as it is")
}

// claimName tells the other nodes that this process now owns its name.
func (p *presence) claimName() {
	p.dir.setSelf(func(i *peerInfo) { i.Tentative = false })
	p.gossip.announce()
}

// watchTwin repeats checkTwin when the address book changes. It claims the name
// once this node has met another one.
func (p *presence) watchTwin(ctx context.Context) {
	for checked := (peerInfo{}); ctx.Err() == nil; {
		changed, twin := p.dir.changed.Wait(), p.dir.namesake()
		claim := p.dir.me().Tentative && !p.dir.alone()
		if twin != checked || claim {
			if err := p.checkTwin(ctx); err != nil {
				p.fail(err)
				return
			}
			checked = twin
		}
		if claim {
			p.claimName()
		}
		waitChange(ctx, changed, 0)
	}
}

// watchIdentity writes the cluster's id into the data directory, and announces it
// by gossip, once the state has it.
func (p *presence) watchIdentity(ctx context.Context) {
	for p.replica.waitUntil(ctx, func() bool { return p.replica.State().ClusterID() != "" }) {
		id, have := p.replica.State().ClusterID(), p.self.identity().Cluster
		if have != "" {
			if id != have {
				p.fail(fsm.Errorf(fsm.Conflict, "data directory", p.cfg.DataDir, "belongs to cluster %s, but the log belongs to cluster %s", have, id))
			}
			return
		}
		err := p.self.save(func(i *identity) { i.Cluster = id })
		if err == nil {
			p.dir.setSelf(func(i *peerInfo) { i.Cluster = id })
			p.gossip.announce()
			return
		}
		p.log.Error("cannot write the identity file", "error", err)
		if !async.Sleep(ctx, p.cfg.Timing.Reconcile) {
			return
		}
	}
}

// sayBye tells the other nodes that this process stops, so that they need not
// detect it.
func (p *presence) sayBye(ctx context.Context) {
	me := p.dir.me()
	send := func(ctx context.Context, node, method string, request []byte) ([]byte, error) {
		return p.port.Call(ctx, node, peer.Core, method, request)
	}

	ctx, cancel := context.WithTimeout(ctx, byeTimeout)
	defer cancel()
	var told async.Group
	for _, r := range p.dir.all() {
		if p.isAlive(r) {
			told.Go(func() {
				_, _ = callBye.Ask(ctx, send, r.Name, me) // gossip says it as well
			})
		}
	}
	told.Wait()
}

func (p *presence) serveBye(_ context.Context, i peerInfo) (rpc.None, error) {
	p.dir.mark(i.Name, i.Inc, StatusLeft)
	return rpc.None{}, nil
}
