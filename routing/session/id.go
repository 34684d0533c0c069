package session

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"
)

// The cookie of a hash or shared session is a plain ID. A proxy accepts it in one of two forms, in lower-case hex digits:
//
//	an ID that a proxy has issued:     key id (1) | random (9) | signature of these (6)
//	any ID, with a proof beside it:    key id (1) | signature of the ID (16)
//
// A proof vouches for an ID that the program has set, and for an issued ID whose key has left the ring.
const (
	idDigits     = 2 * 16
	signedDigits = 2 * (1 + 9)
	proofBytes   = 16

	// The purposes keep a signature of one form from serving as the other.
	purposeID    = 'i'
	purposeProof = 'p'
)

// MaxID is the longest id of a session.
const MaxID = 256

// ValidID reports whether a text may be the id of a session that a client
// names in a cookie: 1 to [MaxID] letters, digits and -._~.
func ValidID(id string) bool {
	if id == "" || len(id) > MaxID {
		return false
	}
	for _, c := range []byte(id) {
		letter := 'a' <= c|0x20 && c|0x20 <= 'z'
		if !letter && (c < '0' || c > '9') && c != '-' && c != '.' && c != '_' && c != '~' {
			return false
		}
	}
	return true
}

// NewID issues the ID of a group's session. With nil keys, the ID is only random.
func (k *Keys) NewID(group string) string {
	var raw [idDigits / 2]byte
	_, _ = rand.Read(raw[:]) // never fails: it ends the process instead
	if k == nil {
		return hex.EncodeToString(raw[:])
	}

	raw[0] = k.signer
	signature := k.sign(k.signer, purposeID, group, hex.EncodeToString(raw[:signedDigits/2]))
	copy(raw[signedDigits/2:], signature[:])
	return hex.EncodeToString(raw[:])
}

// HasIssuedForm reports whether an ID looks like one that a proxy has issued, signed or not. Nobody can guess such an ID.
func HasIssuedForm(id string) bool {
	return len(id) == idDigits && strings.Trim(id, "0123456789abcdef") == ""
}

// IsIssued reports whether [Keys.NewID] has made an ID for a group. It does not allocate.
func (k *Keys) IsIssued(group, id string) bool {
	return len(id) == idDigits && k.verify([]byte(id[:2]), purposeID, group, id[:signedDigits], []byte(id[signedDigits:]))
}

// Proof returns the text that vouches for a valid ID of a group's session.
func (k *Keys) Proof(group, id string) []byte {
	signature := k.sign(k.signer, purposeProof, group, id)
	return hex.AppendEncode(nil, append([]byte{k.signer}, signature[:]...))
}

// IsProof reports whether [Keys.Proof] has made a proof for an ID. It does not allocate.
func (k *Keys) IsProof(group, id string, proof []byte) bool {
	return len(proof) == 2+2*proofBytes && k.verify(proof[:2], purposeProof, group, id, proof[2:])
}

// verify reports whether digits are the start of a text's signature. keyID has two hex digits.
func (k *Keys) verify(keyID []byte, purpose byte, group, text string, digits []byte) bool {
	var key [1]byte
	if _, err := hex.Decode(key[:], keyID); err != nil || k.idKeys[key[0]] == nil {
		return false
	}

	signature := k.sign(key[0], purpose, group, text)
	var want [2 * proofBytes]byte
	hex.Encode(want[:], signature[:])
	return subtle.ConstantTimeCompare(want[:len(digits)], digits) == 1
}

// sign returns half of the SHA-256 of a key and a text. Without the other half, nobody can extend the text. HMAC
// would allocate on every request, and hash four blocks instead of one.
func (k *Keys) sign(key uint8, purpose byte, group, text string) [proofBytes]byte {
	b := make([]byte, 0, KeyBytes+2+maxGroup+MaxID)
	b = append(b, k.idKeys[key]...)
	b = append(b, purpose, byte(len(group)))
	b = append(b, group...)
	b = append(b, text...)

	sum := sha256.Sum256(b)
	return [proofBytes]byte(sum[:proofBytes])
}
