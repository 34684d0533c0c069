package affinity

import (
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm/types"
)

// maxSessionID bounds the text by which a client names its session.
const maxSessionID = 256

// CheckSessionID refuses a text that cannot name a session.
func CheckSessionID(id string) error {
	if id == "" || len(id) > maxSessionID || !utf8.ValidString(id) {
		return types.Errorf(types.Invalid, "session", "", "has an id of %d bytes, which is not UTF-8 text of 1 to %d bytes", len(id), maxSessionID)
	}
	return nil
}

// KeyOf returns the key of a session in the replicated state. 32 hexadecimal
// digits are the key itself, so that a proxy can make both; any other text is
// hashed.
func KeyOf(id string) (key [16]byte) {
	if len(id) == 2*len(key) {
		if _, err := hex.Decode(key[:], []byte(id)); err == nil {
			return key
		}
	}
	sum := sha256.Sum256([]byte(id))
	return [16]byte(sum[:])
}

// Rendezvous returns the instance with the highest hash for a session, or the zero
// value for an empty list. All nodes that see the same instances get the same one,
// and when an instance ends, only its own sessions move.
func Rendezvous[T any](key [16]byte, list []T, id func(T) string) (best T) {
	seed, most := xxh3.Hash(key[:]), uint64(0)
	for k, one := range list {
		if h := xxh3.HashStringSeed(id(one), seed); k == 0 || h > most {
			best, most = one, h
		}
	}
	return best
}
