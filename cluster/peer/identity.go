package peer

import (
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hpke"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/pacelinehq/paceline/fsm"
)

// Identity is what a node shows to others, and how it checks what they show.
//
// A node shows a certificate for its own key. It has no name, so that strangers learn
// none, and its dates play no part: clocks may be wrong. A node lets another in whose
// key is that of a member, or whose certificate is signed with the cluster key. The
// second rule needs no state: nodes that are behind can elect a leader that joined
// after them.
type Identity struct {
	own        ed25519.PrivateKey
	seal       hpke.PrivateKey
	invitation *Invitation // of a machine that is about to join
	roster     Roster
	now        atomic.Pointer[credentials]
	takesPlain atomic.Bool
}

// Roster is who the cluster knows.
type Roster interface {
	// MemberOf returns the name of the member that has a key, "" for none.
	MemberOf(key ed25519.PublicKey) string
	// IsInvited reports whether machines may join that prove a key.
	IsInvited(key ed25519.PublicKey) bool
	// NewestKey returns the public half of the newest cluster key, nil if the node's own
	// is as new.
	NewestKey() ed25519.PublicKey
}

// TakePlain says whether the node also speaks with nodes that have no key: while an open
// cluster is being closed, some have it already.
func (i *Identity) TakePlain(also bool) { i.takesPlain.Store(also) }

// TakesPlain reports what [Identity.TakePlain] was told last.
func (i *Identity) TakesPlain() bool { return i.takesPlain.Load() }

// IsKeyless reports whether an error of a dialled stream can be that of a node without the
// cluster key.
func IsKeyless(err error) bool { return errors.Is(err, errNoKeyThere) || errors.Is(err, errOtherKey) }

// credentials are what a cluster key gives to a node.
type credentials struct {
	key     Secret
	public  ed25519.PublicKey
	tls     *tls.Config
	packets cipher.AEAD
}

// NewIdentity returns the identity of the node that has a secret of its own, in the
// cluster that has a key. The links say which keys it had before, the newest first.
func NewIdentity(own, cluster Secret, links [][]byte, roster Roster) (*Identity, error) {
	i := &Identity{own: own.signer(), seal: own.sealing(), roster: roster}
	return i, i.Renew(cluster, links)
}

// Renew gives the node a newer cluster key.
func (i *Identity) Renew(cluster Secret, links [][]byte) error {
	packets, err := chacha20poly1305.NewX(cluster.derive("packets"))
	if err != nil {
		return err
	}
	chain, err := i.certificates(cluster.signer(), links)
	if err != nil {
		return err
	}
	i.now.Store(&credentials{key: cluster, public: cluster.Public(), packets: packets, tls: i.config(chain)})
	return nil
}

// NewInvited returns the identity of a machine that was invited, until it has joined.
func NewInvited(own Secret, invitation Invitation) (*Identity, error) {
	i := &Identity{own: own.signer(), seal: own.sealing(), invitation: &invitation}
	return i, i.Renew(invitation.Secret, nil)
}

// ClusterKey returns the newest cluster key that the node has.
func (i *Identity) ClusterKey() Secret { return i.now.Load().key }

// Sign signs with the cluster key, or with the invitation of a machine that has one.
func (i *Identity) Sign(message []byte) []byte {
	return ed25519.Sign(i.now.Load().key.signer(), message)
}

// HasNewest reports whether the node has the cluster key with a public half.
func (i *Identity) HasNewest(public ed25519.PublicKey) bool { return i.now.Load().public.Equal(public) }

// Public and SealKey return what the cluster keeps of a node: by which it is known,
// and what secrets for it are sealed with.
func (i *Identity) Public() ed25519.PublicKey { return i.own.Public().(ed25519.PublicKey) }

// SealKey is described at [Identity.Public].
func (i *Identity) SealKey() []byte { return i.seal.PublicKey().Bytes() }

// certificates returns the node's certificate, signed by a key, and those that lead
// from that key to the ones before it.
func (i *Identity) certificates(signer ed25519.PrivateKey, links [][]byte) ([][]byte, error) {
	leaf, err := certify(i.Public(), signer, false)
	if err != nil {
		return nil, err
	}
	if len(links) == 0 {
		first, err := certify(signer.Public(), signer, true)
		if err != nil {
			return nil, err
		}
		links = [][]byte{first}
	}
	return append([][]byte{leaf}, links...), nil
}

// certify returns a certificate for a key, signed by another. That of a cluster key
// may sign others.
func certify(key any, signer ed25519.PrivateKey, clusterKey bool) ([]byte, error) {
	cert := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC),
		BasicConstraintsValid: true, IsCA: clusterKey,
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key, signer)
	if err != nil {
		return nil, fmt.Errorf("creating a certificate: %w", err)
	}
	return der, nil
}

// Follow returns the link that says of a cluster key that it follows another.
func Follow(next, before Secret) ([]byte, error) {
	return certify(next.Public(), before.signer(), true)
}

func (i *Identity) config(chain [][]byte) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{{Certificate: chain, PrivateKey: i.own}},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // the one who called secure checks the certificate
		// A resumed connection would not be checked.
		SessionTicketsDisabled: true,
		// The frames are large, or alone.
		DynamicRecordSizingDisabled: true,
	}
}

// proof is what the other side of a connection has shown.
type proof struct {
	key ed25519.PublicKey
	// member reports that the node belongs to the cluster, and name is its name
	// where the state has it.
	member bool
	name   string
	// invitation is the key that has signed for a machine that is no member.
	invitation ed25519.PublicKey
}

// maxChain is the most certificates that a node looks at.
const maxChain = 20

// check says what certificates prove.
func (i *Identity) check(chain []*x509.Certificate) (p proof, err error) {
	own, ok := chain[0].PublicKey.(ed25519.PublicKey)
	if !ok || len(chain) > maxChain {
		return p, errors.New("it presented an invalid certificate chain")
	}
	p.key = own
	if i.invitation != nil {
		signer := signerOf(chain, 0)
		p.member = signer != nil && digestOf(signer) == i.invitation.Cluster
		return p, nil
	}
	if p.name = i.roster.MemberOf(own); p.name != "" {
		p.member = true
		return p, nil
	}
	trusted := i.roster.NewestKey()
	if trusted == nil {
		trusted = i.now.Load().public
	}
	if p.member = follows(chain, trusted); !p.member {
		p.invitation = signerOf(chain, 0)
	}
	return p, nil
}

// LeadsTo reports whether links, the newest first, lead from the node's cluster key to
// another one.
func (i *Identity) LeadsTo(key ed25519.PublicKey, links [][]byte) bool {
	var chain []*x509.Certificate
	for _, der := range links {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return false
		}
		chain = append(chain, cert)
	}
	return len(chain) > 0 && key.Equal(chain[0].PublicKey) && follows(chain, i.now.Load().public)
}

// follows reports whether certificates, each signed by the next one, lead to one that a
// key has signed.
func follows(chain []*x509.Certificate, trusted ed25519.PublicKey) bool {
	for k := range chain {
		if signed(chain[k], trusted) {
			return true
		}
		if signerOf(chain, k) == nil {
			break
		}
	}
	return false
}

// signerOf returns the key of the next certificate if it has signed this one.
func signerOf(chain []*x509.Certificate, k int) ed25519.PublicKey {
	if k+1 < len(chain) && chain[k+1].IsCA {
		if key, ok := chain[k+1].PublicKey.(ed25519.PublicKey); ok && signed(chain[k], key) {
			return key
		}
	}
	return nil
}

func signed(cert *x509.Certificate, by ed25519.PublicKey) bool {
	return cert.SignatureAlgorithm == x509.PureEd25519 && ed25519.Verify(by, cert.RawTBSCertificate, cert.Signature)
}

// The sentences for nodes that were started with different keys, or some without.
const sameKey = "; start all nodes of a cluster with the same --cluster-key-file"

var (
	errNotInvited = errors.New("the invitation is for another cluster, or was created before a node was removed; run `paceline node invite` on a member for a new one")
	errOtherKey   = errors.New("it has a different cluster key" + sameKey)
	errNoKeyThere = errors.New("it closed the TLS handshake, so it probably has no cluster key" + sameKey)
	errNoKeyHere  = errors.New("it has a cluster key, and this node has none" + sameKey)
)

// KeylessIn finds the sentence that a node without a key gets from one that has a key, in an
// error of which only the text is left.
func KeylessIn(err error) (sentence string, found bool) {
	if err == nil || !strings.Contains(err.Error(), errNoKeyHere.Error()) {
		return "", false
	}
	return errNoKeyHere.Error(), true
}

// secured is a connection in TLS. Closing it waits for nobody: a frozen peer
// would hold up the closing message of TLS for seconds.
type secured struct {
	*tls.Conn
	raw net.Conn
}

// Close implements [net.Conn].
func (s *secured) Close() error { return s.raw.Close() }

// peekedConn is a connection whose first byte was looked at.
type peekedConn struct {
	net.Conn
	first []byte
}

// Peek reads the first byte of a connection, and reports whether it begins TLS.
func Peek(c net.Conn) (peeked net.Conn, isTLS bool, err error) {
	var first [1]byte
	_, err = io.ReadFull(c, first[:])
	return &peekedConn{c, first[:]}, first[0] == 0x16, err
}

// Read implements [net.Conn].
func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.first) > 0 && len(b) > 0 {
		n := copy(b, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// limitedConn reads so many bytes and no more, unless left is below 0.
type limitedConn struct {
	net.Conn
	left int
}

// Read implements [net.Conn].
func (l *limitedConn) Read(b []byte) (int, error) {
	if l.left == 0 {
		return 0, errors.New("the peer sent too much data before authenticating")
	}
	if l.left > 0 {
		b = b[:min(len(b), l.left)]
	}
	n, err := l.Conn.Read(b)
	l.left = max(l.left-n, min(l.left, 0))
	return n, err
}

// secure speaks TLS on a new connection. A node that was dialled has to be a member;
// what another one may do is up to the caller.
func (i *Identity) secure(raw net.Conn, dialled bool) (c net.Conn, p proof, err error) {
	side := tls.Server
	if dialled {
		side = tls.Client
	}
	limited := &limitedConn{Conn: raw, left: maxProof}
	s := &secured{side(limited, i.now.Load().tls), raw}
	if err = s.Handshake(); err == nil {
		limited.left = -1
		p, err = i.check(s.ConnectionState().PeerCertificates)
	}
	switch {
	case err == nil && dialled && !p.member && i.invitation != nil:
		return nil, p, errNotInvited
	case err == nil && dialled && !p.member:
		return nil, p, errOtherKey
	case err == nil:
		return s, p, nil
	case !dialled:
		return nil, p, errors.Join(err, turnAway(err))
	case errors.As(err, &tls.RecordHeaderError{}) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		return nil, p, errNoKeyThere
	}
	return nil, p, err
}

// turnAway answers a node that does not speak TLS, in its own language, so that its
// log says what is missing.
func turnAway(err error) error {
	var plain tls.RecordHeaderError
	if !errors.As(err, &plain) || plain.Conn == nil {
		return nil
	}
	if plain.RecordHeader[0] == 'P' { // of a hello
		return answer(plain.Conn, helloNoKey, []byte(errNoKeyHere.Error()))
	}
	// Gossip in clear: the error message of memberlist, a map of one text.
	text := errNoKeyHere.Error()
	msg := append([]byte{13, 0x81, 0xa5}, "Error\xda"...)
	msg = binary.BigEndian.AppendUint16(msg, uint16(len(text)))
	_, err = plain.Conn.Write(append(msg, text...))
	return err
}

const sealUse = "paceline cluster key"

// SealFor seals a cluster key for the node that has a [Identity.SealKey].
func (s Secret) SealFor(sealKey []byte) ([]byte, error) { return SealTo(sealKey, sealUse, s[:]) }

// Unseal opens a cluster key that was sealed for this node.
func (i *Identity) Unseal(sealed []byte) (s Secret, err error) {
	b, err := openSealed(i.seal, sealUse, sealed)
	if err != nil || len(b) != len(s) {
		return s, fsm.Errorf(fsm.Invalid, "", "", "the cluster key was not encrypted for this node")
	}
	copy(s[:], b)
	return s, nil
}

// packetVersion is the first byte of each sealed packet. It is none that
// memberlist knows, so that nodes without a key do not take it for a message.
const packetVersion = 0xc1

// Overhead is how much longer a packet gets by [Identity.Seal].
const Overhead = 1 + chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead

// Seal encrypts a packet for all nodes that have the cluster key.
func (i *Identity) Seal(packet []byte) []byte {
	sealed := make([]byte, 1+chacha20poly1305.NonceSizeX, len(packet)+Overhead)
	sealed[0] = packetVersion
	rand.Read(sealed[1:])
	return i.now.Load().packets.Seal(sealed, sealed[1:], packet, sealed[:1])
}

// IsSealed reports whether a packet looks like one of [Identity.Seal].
func IsSealed(packet []byte) bool { return len(packet) > 0 && packet[0] == packetVersion }

// Open decrypts a packet, or reports false for one that was not sealed with the
// cluster key.
func (i *Identity) Open(sealed []byte) (packet []byte, ok bool) {
	if len(sealed) < Overhead || sealed[0] != packetVersion {
		return nil, false
	}
	nonce, body := sealed[1:1+chacha20poly1305.NonceSizeX], sealed[1+chacha20poly1305.NonceSizeX:]
	packet, err := i.now.Load().packets.Open(body[:0], nonce, body, sealed[:1])
	return packet, err == nil
}
