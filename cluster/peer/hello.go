package peer

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// The dialling side of a stream says first what it wants:
//
//	'P' 'L' | version | kind | length u16 | JSON of Hello
//	answer:  status   | length u16 | JSON of Hello (0) or a sentence (else)
//
// The handshake names the cluster and the node that is wanted, so that an
// address which now belongs to somebody else is noticed before anything is
// sent to it.
const helloVersion = 1

// The answers to a handshake.
const (
	helloOK byte = iota
	helloForeign
	helloWrongName
	helloBadVersion
	helloNoKey
	helloStranger
)

const strangerSentence = "the cluster does not know this node or its invitation: the node may have been removed, or the invitation revoked; " +
	"run `paceline node invite` on a member, and start this node with the invitation that it prints"

// IsRefused reports whether two nodes do not fit together, so that it is of no use to
// dial again.
func IsRefused(err error) bool {
	var refused *refusedError
	return errors.As(err, &refused) || errors.Is(err, errOtherKey) || errors.Is(err, errNotInvited)
}

// IsStranger reports whether a node has refused this one because its cluster key is
// not the newest.
func IsStranger(err error) bool {
	var refused *refusedError
	return errors.As(err, &refused) && refused.code == helloStranger
}

// Hello is what the two sides of a stream say about themselves.
type Hello struct {
	// Cluster is "" for a node that belongs to none yet.
	Cluster string `json:"c,omitempty"`
	From    string `json:"f"`
	To      string `json:"t,omitempty"`
	// Inc is the incarnation: it tells the processes of a node apart.
	Inc uint64 `json:"i"`
	// Held is how much of what is committed the other one is known to have
	// acknowledged. It is old news for a node that runs; one that starts finds
	// out by it that it has forgotten something.
	Held uint64 `json:"h,omitempty"`
	// Via is the relay through which the dialling side has come, or "".
	Via string `json:"v,omitempty"`
	// Seq numbers the streams of the dialling side's [Bulk] lane, each of which ends the one before; 0 for others.
	Seq uint64 `json:"s,omitempty"`
}

// refusedError is a handshake that the other side turned down.
type refusedError struct {
	code   byte
	reason string
}

// Error gives the other side's sentence.
func (e *refusedError) Error() string { return e.reason }

// ForeignError is about a node of another cluster.
type ForeignError struct{ Node, Theirs, Ours string }

const foreignMark = " belongs to cluster "

// Error names the node and both clusters.
func (e *ForeignError) Error() string {
	return "node " + e.Node + foreignMark + e.Theirs + ", not to " + e.Ours
}

// ForeignIn finds the sentence of a [ForeignError] in an error that came over
// the network, where only its text is left.
func ForeignIn(err error) (sentence string, found bool) {
	if err == nil {
		return "", false
	}
	text := err.Error()
	at := strings.Index(text, foreignMark)
	if at < 0 {
		return "", false
	}
	text, _, _ = strings.Cut(text[max(strings.LastIndex(text[:at], "node "), 0):], "\n")
	return text, true
}

// Foreign reports whether two nodes are known to be of different clusters.
func Foreign(a, b string) bool { return a != "" && b != "" && a != b }

// welcome does the accepting side of the handshake and hands the stream over.
func (p *Port) welcome(c *conn) {
	kind, s, err := p.greet(c)
	if err != nil {
		discard(c)
		if !errors.Is(err, io.EOF) && p.ctx.Err() == nil {
			p.log.Debug("peer handshake failed", "remote", c.RemoteAddr(), "error", err)
		}
		return
	}
	if s.proof.member {
		p.noteHandshake(s.Peer, s.Peer.Via)
	}
	if kind != Idle && kind != Gossip && kind != Join {
		select {
		case <-p.open:
		case <-p.ctx.Done():
			s.Discard()
			return
		}
	}
	p.handler(kind)(s)
}

// noteHandshake records that a member's process runs. Through a relay that is no sign of life, because whoever asks
// for one wants to know whether this node reaches the other.
func (p *Port) noteHandshake(other Hello, via string) {
	if via == "" {
		p.cfg.Members.Heard(other.From)
	}
	if l := p.linkTo(other.From); l != nil {
		l.incarnation.Store(other.Inc)
	}
}

func (p *Port) greet(c *conn) (kind Kind, s *Stream, err error) {
	p.greeting.begin(c)
	defer p.greeting.end(c)
	if err := c.SetDeadline(time.Now().Add(longestHandshake)); err != nil {
		return 0, nil, err
	}
	s, err = p.secure(c, false, false)
	if err != nil {
		return 0, nil, err
	}
	var head [6]byte
	if _, err := io.ReadFull(s, head[:]); err != nil {
		if s.proof.key != nil && s.proof.name == "" {
			p.visitors.add(s) // a node of another secured cluster hangs up when it has seen this one's certificate
		}
		return 0, nil, err
	}
	n := binary.BigEndian.Uint16(head[4:])
	if head[0] != 'P' || head[1] != 'L' || n > maxHello {
		return 0, nil, errors.New("not a paceline peer")
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(s, body); err != nil {
		return 0, nil, err
	}
	if err := json.Unmarshal(body, &s.Peer); err != nil {
		return 0, nil, err
	}
	kind = Kind(head[3])
	if refusal := p.refusal(head[2], kind, s); refusal != nil {
		if refusal.code == helloForeign {
			p.visitors.add(s)
		}
		return 0, nil, errors.Join(refusal, answer(s, refusal.code, []byte(refusal.reason)))
	}
	p.visitors.forget(s)

	var me Hello // a machine that is no member yet learns nothing by it
	if s.proof.member {
		me = p.cfg.Members.Hello(s.Peer.From)
	}
	mine, err := json.Marshal(me)
	if err != nil {
		return 0, nil, err
	}
	if err := answer(s, helloOK, mine); err != nil {
		return 0, nil, err
	}
	return kind, s, s.SetDeadline(time.Time{})
}

// secure speaks TLS on a connection of a closed cluster, unless it is for a node without a key.
func (p *Port) secure(c *conn, dialled, plain bool) (s *Stream, err error) {
	s = &Stream{Conn: c, proof: proof{member: true}}
	id := p.cfg.Identity
	if plain && !id.TakesPlain() { // EndPlain has looked for it before it was there
		return nil, errOtherKey
	}
	if id == nil || plain {
		return s, nil
	}
	var raw net.Conn = c
	if !dialled && id.TakesPlain() {
		isTLS := false
		if raw, isTLS, err = Peek(c); err != nil || !isTLS {
			s.Conn = raw
			return s, err
		}
	}
	if s.Conn, s.proof, err = id.secure(raw, dialled); err != nil {
		return nil, err
	}
	p.conns.mu.Lock()
	c.key = s.proof.key
	p.conns.mu.Unlock()
	if id.invitation == nil { // EndStrangers may have looked before the key was there
		again, err := id.check(s.Conn.(*secured).ConnectionState().PeerCertificates)
		if err != nil || again.member != s.proof.member {
			return nil, errors.New("the cluster key was rotated during the handshake")
		}
	}
	return s, nil
}

func (p *Port) refusal(version byte, kind Kind, s *Stream) *refusedError {
	me, peer := p.cfg.Members.Hello(""), s.Peer
	switch {
	case !s.proof.member && (kind != Join || !p.cfg.Identity.roster.IsInvited(s.proof.invitation)):
		return &refusedError{helloStranger, strangerSentence}
	case version != helloVersion || p.handler(kind) == nil:
		return &refusedError{helloBadVersion, fmt.Sprintf("node %s does not support this version of the peer protocol", me.From)}
	case Foreign(me.Cluster, peer.Cluster):
		return &refusedError{helloForeign, (&ForeignError{me.From, me.Cluster, peer.Cluster}).Error()}
	case peer.To != "" && peer.To != me.From:
		return &refusedError{helloWrongName, fmt.Sprintf("this address belongs to node %s, not to %s", me.From, peer.To)}
	}
	return s.impostor()
}

// impostor refuses a node that calls itself by a name which its key does not have.
func (s *Stream) impostor() *refusedError {
	if s.proof.name == "" || s.proof.name == s.Peer.From {
		return nil
	}
	return &refusedError{helloWrongName, fmt.Sprintf("the key of node %s is not valid for node %s", s.proof.name, s.Peer.From)}
}

func answer(w io.Writer, status byte, body []byte) error {
	msg := binary.BigEndian.AppendUint16([]byte{status}, uint16(len(body)))
	_, err := w.Write(append(msg, body...))
	return err
}

// ErrSlow is a node that took the connection, and did not end the handshake in
// time. It may be busy; a dead process refuses connections.
var ErrSlow = errors.New("the handshake timed out")

// Dial opens a stream of a kind to a node.
func (p *Port) Dial(ctx context.Context, node string, kind Kind) (*Stream, error) {
	addr, known := p.cfg.Members.Addr(node)
	if !known {
		return nil, errUnknown(node)
	}
	return p.DialAddr(ctx, addr, node, kind)
}

// DialAddr opens a stream of a kind to an address. The node's name may be ""
// when anybody there will do.
func (p *Port) DialAddr(ctx context.Context, addr, node string, kind Kind) (*Stream, error) {
	s, err := p.dialWithin(ctx, ctx, route{addr: addr}, node, kind)
	if err != nil {
		p.suspect(node)
	}
	return s, err
}

// dialWithin is [Port.DialAddr] with one context for connecting, and another for the whole.
func (p *Port) dialWithin(ctx, connect context.Context, r route, node string, kind Kind) (*Stream, error) {
	s, err := p.dial(ctx, connect, r, node, kind, false)
	if id := p.cfg.Identity; id == nil || !id.TakesPlain() || kind == Gossip || !IsKeyless(err) {
		return s, err
	}
	plain, again := p.dial(ctx, connect, r, node, kind, true)
	if refused := (*refusedError)(nil); errors.As(again, &refused) && refused.code == helloNoKey {
		return nil, err // it has a key, and another one
	}
	return plain, again
}

func (p *Port) dial(ctx, connect context.Context, r route, node string, kind Kind, plain bool) (*Stream, error) {
	limit := handshakeTimeout
	if kind == calls || (node != "" && p.isMinor(node)) {
		limit = longestHandshake
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	raw, err := p.follow(ctx, connect, r, node)
	if err != nil {
		return nil, err
	}
	if kind == calls || kind == tunnel || kind == Session {
		socket.ResetOnClose(raw) // a request that was given up must not arrive when the link heals
	}
	c := p.conns.track(raw, kind, false)
	if c == nil {
		return nil, net.ErrClosed
	}
	if kind == calls && p.isMinor(node) { // after connecting, so that machines that are gone take no turn
		defer p.awaitTurn(ctx)()
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	s, err := p.introduce(c, r, kind, node, plain)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = s.SetDeadline(time.Time{})
	}
	if err != nil {
		discard(c)
		if ctx.Err() != nil {
			err = errors.Join(ErrSlow, err)
		}
		return nil, err
	}
	p.noteHandshake(s.Peer, r.via)
	c.timedOut = func() { p.suspect(node) }
	return s, nil
}

// follow opens a connection to a node along a route. A relay's handshake is part of the whole, not of connecting.
func (p *Port) follow(ctx, connect context.Context, r route, node string) (net.Conn, error) {
	if r.via != "" {
		return p.openTunnel(ctx, r.via, node)
	}
	return p.connect(ctx, connect, r.addr)
}

// connect opens a connection, unless one of two contexts ends first.
func (p *Port) connect(ctx, other context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(other, cancel)()
	return p.cfg.Network.Dial(ctx, addr)
}

// Probe returns what the process at an address says of itself.
func (p *Port) Probe(ctx context.Context, addr, node string) (Hello, error) {
	s, err := p.DialAddr(ctx, addr, node, Idle)
	if err != nil {
		return Hello{}, err
	}
	s.Discard()
	return s.Peer, nil
}

// introduce does the dialling side of the handshake.
func (p *Port) introduce(c *conn, r route, kind Kind, to string, plain bool) (*Stream, error) {
	s, err := p.secure(c, true, plain)
	if err != nil {
		return nil, err
	}
	mine := p.cfg.Members.Hello(to)
	mine.Via, mine.Seq = r.via, r.seq
	body, err := json.Marshal(mine)
	if err != nil {
		return nil, err
	}
	msg := binary.BigEndian.AppendUint16([]byte{'P', 'L', helloVersion, byte(kind)}, uint16(len(body)))
	if _, err := s.Write(append(msg, body...)); err != nil {
		return nil, err
	}
	var head [3]byte
	if _, err := io.ReadFull(s, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint16(head[1:])
	if n > maxHello {
		return nil, errors.New("the peer's response is too long")
	}
	reply := make([]byte, n)
	if _, err := io.ReadFull(s, reply); err != nil {
		return nil, err
	}
	if head[0] != helloOK {
		return nil, &refusedError{head[0], string(reply)}
	}
	if err := json.Unmarshal(reply, &s.Peer); err != nil {
		return nil, err
	}
	if Foreign(mine.Cluster, s.Peer.Cluster) {
		return nil, &ForeignError{s.Peer.From, s.Peer.Cluster, mine.Cluster}
	}
	if to != "" && to != s.Peer.From {
		return nil, &refusedError{helloWrongName, fmt.Sprintf("this address belongs to node %s, not to %s", s.Peer.From, to)}
	}
	if refusal := s.impostor(); refusal != nil {
		return nil, refusal
	}
	return s, nil
}
