package peer

import (
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/pacelinehq/paceline/fsm"
)

// Secret is a secret of 32 bytes. Whatever prints or logs it gets a placeholder.
type Secret [32]byte

// NewSecret returns a random secret.
func NewSecret() (s Secret) {
	rand.Read(s[:])
	return s
}

// String keeps the secret out of logs.
func (Secret) String() string { return "(secret)" }

// Name returns what the secret is recognised by.
func (s Secret) Name() string { return hex.EncodeToString(s.derive("name")[:8]) }

// derive returns another secret, for one use of this one.
func (s Secret) derive(use string) []byte {
	b, err := hkdf.Key(sha256.New, s[:], nil, "paceline "+use, len(s))
	if err != nil {
		panic(err) // only for lengths that SHA-256 cannot give
	}
	return b
}

// signer returns the key pair that signs for the secret.
func (s Secret) signer() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(s.derive("signatures")) }

// Public returns what proves the secret to others without giving it away.
func (s Secret) Public() ed25519.PublicKey { return s.signer().Public().(ed25519.PublicKey) }

var x25519 = ecdh.X25519()

// Sign signs a message for the secret.
func (s Secret) Sign(message []byte) []byte { return ed25519.Sign(s.signer(), message) }

// sealing returns the key pair that opens what was sealed for the secret's owner.
func (s Secret) sealing() hpke.PrivateKey {
	key, err := hpke.DHKEM(x25519).DeriveKeyPair(s.derive("seals"))
	if err != nil {
		panic(err)
	}
	return key
}

// SealKey returns what others seal data with for the secret's owner.
func (s Secret) SealKey() []byte { return s.sealing().PublicKey().Bytes() }

// SealTo encrypts data for the owner of a [Secret.SealKey].
func SealTo(sealKey []byte, use string, data []byte) ([]byte, error) {
	to, err := hpke.DHKEM(x25519).NewPublicKey(sealKey)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(use), data)
}

// OpenSealed decrypts what was sealed for the secret's owner.
func (s Secret) OpenSealed(use string, sealed []byte) ([]byte, error) {
	return openSealed(s.sealing(), use, sealed)
}

func openSealed(key hpke.PrivateKey, use string, sealed []byte) ([]byte, error) {
	return hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(use), sealed)
}

// SealData encrypts data that lies where others can read it. The use is a word that
// [Secret.OpenData] needs as well.
func (s Secret) SealData(use string, data []byte) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSizeX, chacha20poly1305.NonceSizeX+len(data)+chacha20poly1305.Overhead)
	rand.Read(nonce)
	return s.dataCipher(use).Seal(nonce, nonce, data, nil)
}

// DigestData returns a keyed hash of data. Without the secret, nobody can test a guess of the data against it.
func (s Secret) DigestData(data []byte) string {
	mac := hmac.New(sha256.New, s.derive("digests"))
	mac.Write(data)
	return hex.EncodeToString(mac.Sum(nil))
}

// OpenData decrypts data.
func (s Secret) OpenData(use string, sealed []byte) ([]byte, error) {
	if len(sealed) < chacha20poly1305.NonceSizeX {
		return nil, errNotSealed
	}
	data, err := s.dataCipher(use).Open(nil, sealed[:chacha20poly1305.NonceSizeX], sealed[chacha20poly1305.NonceSizeX:], nil)
	if err != nil {
		return nil, errNotSealed
	}
	return data, nil
}

var errNotSealed = errors.New("not encrypted with this key")

func (s Secret) dataCipher(use string) cipher.AEAD {
	c, err := chacha20poly1305.NewX(s.derive("data " + use))
	if err != nil {
		panic(err) // only for keys of another length
	}
	return c
}

// The marks that begin the texts of secrets, for people and for scanners of secrets.
const (
	keyMark        = "plk1-"
	invitationMark = "plj1-"
	recoveryMark   = "plr1-"
)

var (
	secretText = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)
	secretSum  = crc32.MakeTable(crc32.Castagnoli)
)

// encode returns bytes as text that ends in a checksum.
func encode(mark string, b []byte) string {
	return mark + secretText.EncodeToString(binary.BigEndian.AppendUint32(b[:len(b):len(b)], crc32.Checksum(b, secretSum)))
}

// decode reads such a text. Its errors do not repeat it.
func decode(noun, mark, text string, size int) ([]byte, error) {
	body, marked := strings.CutPrefix(strings.TrimSpace(text), mark)
	raw, err := secretText.DecodeString(body)
	if !marked || err != nil || len(raw) != size+4 {
		return nil, fsm.Errorf(fsm.Invalid, noun, "", "is incomplete: it must start with %s and be %d characters long", mark, len(mark)+secretText.EncodedLen(size+4))
	}
	b := raw[:size]
	if binary.BigEndian.Uint32(raw[size:]) != crc32.Checksum(b, secretSum) {
		return nil, fsm.Errorf(fsm.Invalid, noun, "", "is mistyped: its checksum does not match")
	}
	return b, nil
}

// Text returns a cluster key as it stands in a file.
func (s Secret) Text() string { return encode(keyMark, s[:]) }

// ParseKey reads the text of a cluster key.
func ParseKey(text string) (s Secret, err error) {
	b, err := decode("cluster key", keyMark, text, len(s))
	copy(s[:], b)
	return s, err
}

// RecoveryText returns a recovery key as it stands in a file.
func (s Secret) RecoveryText() string { return encode(recoveryMark, s[:]) }

// ParseRecoveryKey reads the text of a recovery key.
func ParseRecoveryKey(text string) (s Secret, err error) {
	b, err := decode("recovery key", recoveryMark, text, len(s))
	copy(s[:], b)
	return s, err
}

// Invitation lets a machine join that does not have the cluster key.
type Invitation struct {
	Secret Secret
	// Cluster is the digest of the cluster key's public half, by which the machine
	// knows the right cluster.
	Cluster [clusterDigest]byte
}

const (
	clusterDigest    = 10
	invitationSecret = 16 // bytes of randomness
)

// NewInvitation returns a random invitation to the cluster that has a key.
func NewInvitation(cluster ed25519.PublicKey) (i Invitation) {
	rand.Read(i.Secret[:invitationSecret])
	i.Cluster = digestOf(cluster)
	return i
}

func digestOf(cluster ed25519.PublicKey) (d [clusterDigest]byte) {
	sum := sha256.Sum256(cluster)
	copy(d[:], sum[:])
	return d
}

// Text returns the invitation as a user types it.
func (i Invitation) Text() string {
	return encode(invitationMark, append(i.Secret[:invitationSecret:invitationSecret], i.Cluster[:]...))
}

// IsInvitation reports whether a text is meant as an invitation.
func IsInvitation(text string) bool { return strings.HasPrefix(text, invitationMark) }

// ParseInvitation reads the text of an invitation.
func ParseInvitation(text string) (i Invitation, err error) {
	b, err := decode("invitation", invitationMark, text, invitationSecret+clusterDigest)
	if err != nil {
		return i, err
	}
	copy(i.Secret[:], b[:invitationSecret])
	copy(i.Cluster[:], b[invitationSecret:])
	return i, nil
}
