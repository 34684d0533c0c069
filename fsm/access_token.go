package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"slices"
	"strings"
	"time"
)

// The roles of tokens, each with all that the ones before it may do.
const (
	// RoleViewer may read.
	RoleViewer = "viewer"
	// RoleOperator may change how much runs, and where.
	RoleOperator = "operator"
	// RoleDeployer may change what runs, which is to run code on the cluster's machines.
	RoleDeployer = "deployer"
	// RoleAdmin may change the cluster itself, and let others in.
	RoleAdmin = "admin"
)

var roles = []string{RoleViewer, RoleOperator, RoleDeployer, RoleAdmin}

// Token grants access to the API.
type Token struct {
	Name string `json:"name"`
	// Hash is the SHA-256 of the token's secret, which is not stored. It is never returned.
	Hash []byte `json:"hash,omitempty"`
	// Role is viewer, operator, deployer or admin.
	Role string `json:"role"`
	// Groups are name patterns, such as shop-*, for the groups, templates and keyspaces that the token may modify and
	// whose logs and environment it may read. If empty, all names match.
	Groups []string `json:"groups,omitempty"`
	// Data lists the keyspaces whose data the token may read (orders:r) or read and write (orders:rw). Admins can
	// access all keyspaces.
	Data []string `json:"data,omitempty"`
	// ExpiresAt is when the token expires; zero if it never does.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
	// CreatedBy identifies who created the token. Revoking the creator's token does not revoke this one.
	CreatedBy string    `json:"createdBy,omitempty"`
	CreatedAt time.Time `json:"createdAt"`
	Revision  uint64    `json:"revision"`
}

const (
	maxTokens        = 10_000
	maxTokenPatterns = 100
)

var tokenTable = tableSpec[Token]{
	Name: TableTokens, Noun: "token", Key: func(t *Token) string { return t.Name },
}

func (t *Token) revision() *uint64 { return &t.Revision }

// Expired reports whether the token's time is over.
func (t *Token) Expired(now time.Time) bool { return !t.ExpiresAt.IsZero() && !now.Before(t.ExpiresAt) }

// Covers reports whether the token's patterns match a name; the empty name stands for the whole cluster. That alone
// grants no access: ask [State.CheckReach].
func (t *Token) Covers(name string) bool {
	return len(t.Groups) == 0 || name != "" && slices.ContainsFunc(t.Groups, func(p string) bool { return matches(p, name) })
}

// MayUseData reports whether the token may read the data of a keyspace, or change it.
func (t *Token) MayUseData(keyspace string, change bool) bool {
	return t.Role == RoleAdmin || slices.ContainsFunc(t.Data, func(right string) bool {
		pattern, how, _ := strings.Cut(right, ":")
		return matches(pattern, keyspace) && (how == "rw" || !change)
	})
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // the command has checked the pattern
	return ok
}

// Actor is how the commands that the token asks for are marked. The state machine
// refuses them once the token is gone. For those who have no row it is their name or role.
func (t *Token) Actor() string {
	if len(t.Hash) == 0 {
		return cmp.Or(t.Name, t.Role)
	}
	return tokenActor + t.Name + "/" + hex.EncodeToString(t.Hash[:8])
}

// Label is how the holder of the token is called where people read it.
func (t *Token) Label() string {
	if len(t.Hash) == 0 {
		return t.Actor()
	}
	return "token " + t.Name
}

const tokenActor = "token/"

// identify finds the token that has asked for a command. A node that is behind may have
// let in somebody whose token is revoked.
func (tx *Tx) identify(actor string) error {
	tx.Meta.Actor, tx.caller = actor, nil
	rest, is := strings.CutPrefix(actor, tokenActor)
	if !is {
		return nil
	}
	name, _, _ := strings.Cut(rest, "/")
	t, has := tx.Tokens.Get(name)
	tx.Meta.Actor = "token " + name
	if !has || t.Actor() != actor {
		return ErrTokenRevoked(name)
	}
	tx.caller = t
	return nil
}

// ErrTokenRevoked is the error for the holder of a token that was deleted.
func ErrTokenRevoked(name string) *Error {
	return Errorf(Unauthorized, "token", name, "was revoked").WithHint("ask an admin for another one: `paceline token create`")
}

// ErrNotCovered is the error for a token that is for other groups.
func ErrNotCovered(t *Token, noun, name string) *Error {
	if name == "" {
		return Errorf(Forbidden, "", "", "this concerns all groups, and token %s is for %s", t.Name, strings.Join(t.Groups, ", "))
	}
	return Errorf(Forbidden, noun, name, "is out of reach for token %s, which is for %s", t.Name, strings.Join(t.Groups, ", "))
}

// sharesHost reports whether two services have a host in common, so that one can take
// requests from the other by a longer path or a plainer name.
func (s *Service) sharesHost(o *Service) bool {
	common := func(x Listener) bool {
		return slices.ContainsFunc(o.listenersOrShared(), func(y Listener) bool { return x.Port == y.Port })
	}
	if !slices.ContainsFunc(s.listenersOrShared(), common) {
		return false
	}
	return len(s.Hosts) == 0 || len(o.Hosts) == 0 || s.overlapsHosts(o)
}

// overlapsHosts reports whether two services name the same host, also by a wildcard.
func (s *Service) overlapsHosts(o *Service) bool {
	for _, a := range s.Hosts {
		for _, b := range o.Hosts {
			if a == b || matchesHost(a, b) || matchesHost(b, a) {
				return true
			}
		}
	}
	return false
}

// matchesHost reports whether a pattern such as *.example.com stands for a host.
func matchesHost(pattern, host string) bool {
	rest, is := strings.CutPrefix(pattern, "*")
	_, parent, _ := strings.Cut(host, ".")
	return is && rest == "."+parent
}

// CreateToken lets somebody use the API.
type CreateToken struct {
	// Token has the name, the hash and the rights.
	Token Token `json:"token"`
	// TTL is how long the token is good for; 0 for ever.
	TTL Duration `json:"ttl,omitempty"`
}

// Name implements [Command].
func (CreateToken) Name() string { return "CreateToken" }

// Apply implements [Command]; its value is the [*Token].
func (c CreateToken) Apply(tx *Tx) (any, error) {
	if newest, closed := tx.NewestKey(); !closed || newest.Exposed {
		return nil, Errorf(Conflict, "token", c.Token.Name, "would be worth nothing: strangers reach the nodes of this cluster").
			WithHint("docs/security.md says how to close the cluster; until then, use --token-file")
	}
	if have, is := tx.Tokens.Get(c.Token.Name); is {
		if bytes.Equal(have.Hash, c.Token.Hash) {
			return have, nil
		}
		if !have.Expired(tx.Meta.Time) {
			return nil, Errorf(Conflict, "token", have.Name, "exists").WithHint("delete it first, or choose another name")
		}
	}
	t := c.Token
	t.CreatedBy, t.CreatedAt, t.ExpiresAt = tx.Meta.Actor, tx.Meta.Time, time.Time{}
	if c.TTL > 0 {
		t.ExpiresAt = tx.Meta.Time.Add(time.Duration(c.TTL))
	}
	if err := t.check(c.TTL); err != nil {
		return nil, err
	}
	if tx.Tokens.Len() >= maxTokens {
		return nil, Errorf(TooLarge, "tokens", "", "are %d already, which is the most", maxTokens).WithHint("delete some with `paceline token delete NAME`")
	}
	return tx.put(&tx.State.Tokens, &t), nil
}

func (t *Token) check(ttl Duration) error {
	var f fieldErrors
	f.name("name", t.Name)
	f.check(len(t.Hash) == sha256.Size, "hash", "must have %d bytes", sha256.Size)
	f.check(slices.Contains(roles, t.Role), "role", "must be one of %s", strings.Join(roles, ", "))
	f.check(ttl >= 0, "ttl", "must be positive, or missing for a token without end")
	f.check(len(t.Groups) <= maxTokenPatterns, "groups", "has more than %d patterns", maxTokenPatterns)
	f.check(t.Role != RoleAdmin || len(t.Groups) == 0, "groups", "cannot limit an admin; a deployer may all that concerns groups")
	f.check(len(t.Data) <= maxTokenPatterns, "data", "has more than %d keyspaces", maxTokenPatterns)
	for _, p := range t.Groups {
		f.check(tokenPattern.MatchString(p), "groups", "has %q, which is no name or pattern such as shop-*", p)
	}
	for _, right := range t.Data {
		p, how, _ := strings.Cut(right, ":")
		f.check(tokenPattern.MatchString(p) && (how == "r" || how == "rw"), "data", "has %q, which is not KEYSPACE:r or KEYSPACE:rw", right)
	}
	return f.err("token", t.Name)
}

var tokenPattern = newLazyPattern(`^[a-z0-9*-]{1,63}$`)

// DeleteToken revokes a token.
type DeleteToken struct {
	Token string `json:"token"`
}

// Name implements [Command].
func (DeleteToken) Name() string { return "DeleteToken" }

// Apply implements [Command]; it has no value.
func (c DeleteToken) Apply(tx *Tx) (any, error) {
	if _, err := tx.Tokens.Lookup(c.Token); err != nil {
		return nil, err
	}
	tx.del(&tx.State.Tokens, c.Token)
	return nil, nil
}
