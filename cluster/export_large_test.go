package cluster

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// Crowd is node n1 among n2, n3 and so on, of which the first three vote. Gossip calls all others dead.
type Crowd struct {
	*Pacer
	peers  *peers
	stream *raftStream
	gossip *gossip
	others map[string]*peer.Port
}

func NewCrowd(t *testing.T, nodes int) *Crowd {
	p, err := newProcess(Config{Name: "n1", Incarnation: 1, Storage: &Fake{}, PeerAddr: "127.0.0.1:1", GossipAddr: "127.0.0.1:2", BootstrapExpect: 1})
	if err != nil {
		t.Fatal(err)
	}
	p.self.on(started)
	p.self.on(logComplete)

	c := &Crowd{Pacer: NewPacer(t.Context(), nodes), others: map[string]*peer.Port{}}
	p.cfg.Network = crowdNetwork{others: c.others}
	c.peers = newPeers(p, c, nil)
	c.stream = newRaftStream(p, c, c.peers.port)
	c.gossip = &gossip{dir: p.dir, raft: c, closed: true, config: GossipConfig(LAN())}

	for k := 1; k < nodes; k++ {
		name := fmt.Sprint("n", k+1)
		c.all[k].Address = raft.ServerAddress("at-" + name)
		p.dir.learn(peerInfo{Name: name, Peer: "at-" + name, Inc: 1})
		p.dir.mark(name, 1, StatusDead)
	}

	t.Cleanup(func() {
		c.peers.port.Close()
		for _, other := range c.others {
			other.Close()
		}
		p.cancel()
		p.wg.Wait()
	})
	return c
}

func (c *Crowd) status() raftStatus { return raftStatus{started: true} }

func (c *Crowd) leader() (string, <-chan struct{}) { return "n2", nil }

// Start starts a node that answers calls and echoes Raft's streams. It counts those.
func (c *Crowd) Start(name string) (port *peer.Port, streams chan struct{}) {
	streams = make(chan struct{}, 16)
	port = peer.New(peer.Config{Name: name, Members: addressBook{newDirectory(peerInfo{Name: name, Inc: 1}), c}, Logger: c.peers.log})
	port.Handle(methodStatus, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	port.HandleStream(kindRaft, func(s *peer.Stream) {
		defer s.Discard()
		streams <- struct{}{}
		b := make([]byte, 1)
		if _, err := s.Read(b); err == nil {
			_, _ = s.Write(b)
		}
	})
	port.Open()
	c.others["at-"+name] = port
	return port, streams
}

// Unplug lets new connections to a node hang.
func (c *Crowd) Unplug(name string) {
	c.others["off-"+name] = c.others["at-"+name]
	delete(c.others, "at-"+name)
}

type crowdNetwork struct {
	tcpNetwork
	others map[string]*peer.Port
}

func (n crowdNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	other := n.others[addr]
	if other == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	near, far := net.Pipe()
	other.Accept(far)
	return near, nil
}

func (c *Crowd) Answers(name string) bool { return c.peers.Answers(name) }
func (c *Crowd) Forget(name string)       { c.peers.dir.forget(name) }
func (c *Crowd) Rejoins() int             { return len(c.gossip.missing()) }
func (c *Crowd) PrepareFailover()         { c.peers.wg.Go(func() { c.stream.prepareFailover(c.peers.ctx) }) }
func (c *Crowd) MarkAlive(name string)    { c.peers.dir.mark(name, 1, StatusAlive) }

func (c *Crowd) IsAlive(name string) bool {
	alive, _ := c.peers.Alive(name)
	return alive
}

func (c *Crowd) DialRaft(name string) (net.Conn, error) {
	return c.stream.Dial(raftAddress(name), time.Second)
}

// LateProbe says what follows a late probe of gossip, after another was answered if isAcked.
func (c *Crowd) LateProbe(isAcked bool) (indirect int, byTCP bool) {
	if isAcked {
		c.gossip.NotifyPingComplete(&memberlist.Node{}, 0, nil)
	}
	return c.gossip.config.IndirectChecks, !c.gossip.skipsTCPProbe("n2")
}

// ForeignProbes returns the absent members that are dialled, when another cluster was seen at the address of one.
func (c *Crowd) ForeignProbes(sighted string) []string {
	f := newForeignPeers(newKeyring(&roster{process: c.peers.process, raft: c}, c.peers.port, nil))
	absent := f.absent()
	f.sightings[absent[sighted]] = sighting{}
	return f.due(absent)
}
