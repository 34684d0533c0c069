package fsm

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"
)

// A token's text is pl_NAME_SECRET, and after another _ the mark of the cluster's
// certificate authority, if there is one: a client tells by it whether it speaks to the
// right cluster.
const (
	tokenPrefix     = "pl_"
	tokenSecret     = 32 // bytes, which are 43 characters
	tokenSecretText = 43
	tokenMark       = 16 // bytes, which are 22 characters
)

// InternalDomain is the only one whose names a cluster's certificate authority may vouch
// for, beside localhost and all addresses: people put it into their browsers, and every
// node has its key. For InternalName a node shows the certificate that it has from there.
const (
	InternalDomain = "paceline.internal"
	InternalName   = "api." + InternalDomain
)

// NewTokenText makes the text of a token from random bytes, with its hash. The mark is
// empty for a cluster without an authority.
func NewTokenText(name string, random [tokenSecret]byte, mark []byte) (text string, hash []byte) {
	encode := base64.RawURLEncoding.EncodeToString
	text = tokenPrefix + name + "_" + encode(random[:])
	if len(mark) > 0 {
		text += "_" + encode(mark[:tokenMark])
	}
	return text, HashToken(text)
}

// HashToken returns the hash of a token's text for [Token.Hash].
func HashToken(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:]
}

// MarkOf returns the mark of the authority that has a public key, encoded as in its
// certificate.
func MarkOf(publicKey []byte) []byte {
	sum := sha256.Sum256(publicKey)
	return sum[:tokenMark]
}

// splitToken returns the parts of a token's text, and empty ones for other texts.
func splitToken(text string) (name, mark string) {
	rest, is := strings.CutPrefix(text, tokenPrefix)
	name, rest, _ = strings.Cut(rest, "_")
	switch {
	case !is || !ValidName(name) || len(rest) < tokenSecretText:
		return "", ""
	case len(rest) == tokenSecretText:
		return name, ""
	}
	return name, strings.TrimPrefix(rest[tokenSecretText:], "_")
}

// IsToken reports whether a text has the form of a token that a cluster has made.
func IsToken(text string) bool {
	name, _ := splitToken(text)
	return name != ""
}

// TokenMark returns the mark of the authority that a token names; nil for one without.
func TokenMark(text string) []byte {
	_, mark := splitToken(text)
	b, err := base64.RawURLEncoding.DecodeString(mark)
	if err != nil || len(b) != tokenMark {
		return nil
	}
	return b
}

// TokenByText returns the token that has a text; nil for a wrong one. With final unset
// there is no token of that name here, and a newer state may know better.
func (s *State) TokenByText(text string) (t *Token, final bool) {
	name, _ := splitToken(text)
	t, has := s.Tokens.Get(name)
	if !has {
		return nil, name == ""
	}
	if subtle.ConstantTimeCompare(HashToken(text), t.Hash) != 1 {
		return nil, false // it may have been replaced
	}
	return t, true
}
