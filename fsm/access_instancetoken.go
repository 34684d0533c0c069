package fsm

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"strings"
)

// An instance calls the API with a token of its own, which its node makes for
// the launch: "pli_", the instance's id, "_" and 22 random characters. The state
// has its hash only, so that it lives and dies with the instance.
const (
	instanceTokenPrefix = "pli_"
	instanceTokenRandom = 16 // bytes, which are 22 characters
)

// instanceToken is the SHA-256 of an instance's token.
type instanceToken struct {
	Instance string `json:"instance"`
	SHA256   []byte `json:"sha256"`
}

// instanceTokenTable is no part of the instances' own rows, because those are
// shown to everybody, and a hash yields the secret of its instance's turns.
var instanceTokenTable = tableSpec[instanceToken]{
	Name: "instanceTokens", Noun: "instance token", Encoded: true, Private: true,
	Key: func(t *instanceToken) string { return t.Instance },
}

// NewInstanceToken makes the token of an instance from random bytes, with the
// hash for [InstanceReport.TokenSHA256].
func NewInstanceToken(instance string, random [instanceTokenRandom]byte) (token string, hash []byte) {
	token = instanceTokenPrefix + instance + "_" + base64.RawURLEncoding.EncodeToString(random[:])
	sum := sha256.Sum256([]byte(token))
	return token, sum[:]
}

// IsInstanceToken reports whether a token has the form of an instance's.
func IsInstanceToken(token string) bool { return instanceOfToken(token) != "" }

func instanceOfToken(token string) string {
	rest, ok := strings.CutPrefix(token, instanceTokenPrefix)
	end := len(rest) - base64.RawURLEncoding.EncodedLen(instanceTokenRandom) - 1
	if !ok || end < 1 || rest[end] != '_' {
		return ""
	}
	return rest[:end]
}

// InstanceByToken returns the instance that a token was made for; nil when the
// instance has ended, or the token is a forged one. With final unset a newer
// state may know better: the instance, or its launch, is not in this one.
func (s *State) InstanceByToken(token string) (i *Instance, final bool) {
	id := instanceOfToken(token)
	i, exists := s.Instances.Get(id)
	if !exists || i.State == Planned {
		return nil, false
	}
	made, has := s.instanceTokens.Get(id)
	sum := sha256.Sum256([]byte(token))
	if !has || subtle.ConstantTimeCompare(sum[:], made.SHA256) != 1 || i.State.Terminal() {
		return nil, true
	}
	return i, true
}

// TurnSecret derives the secret that proves a turn from a private key. Its prefix lets logs mask it.
//
// The result must never change: an instance outlives the release that has started it.
func TurnSecret(key []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("turn secret"))
	return "plturn_" + hex.EncodeToString(mac.Sum(nil)[:16])
}

// TurnSecretOf returns the secret that each turn of an instance carries, or "" if it has no turns or is not claimed yet.
// The key is the hash of the instance's token, so every node knows the secret, and the secret reveals no token.
func (s *State) TurnSecretOf(i *Instance) string {
	if !i.Turns {
		return ""
	}

	token, exists := s.instanceTokens.Get(i.ID)
	if !exists {
		return ""
	}
	return TurnSecret(token.SHA256)
}
