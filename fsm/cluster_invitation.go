package fsm

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Invitation allows machines to join without the current cluster key.
type Invitation struct {
	// ID is the name by which the invitation can be revoked.
	ID string `json:"id"`
	// Key is the public key that verifies an invited machine.
	Key []byte `json:"key"`
	// Uses is how many machines may join, 0 for any number.
	Uses int `json:"uses"`
	// Node is the only name under which a machine can join with the invitation. It is set for the machines of pools.
	Node string `json:"node,omitempty"`
	// UsedBy lists the machines that have joined with the invitation.
	UsedBy []InvitationUse `json:"usedBy,omitempty"`
	// ExpiresAt is when the invitation expires; zero if it never does.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
	CreatedAt time.Time `json:"createdAt"`
	Revision  uint64    `json:"revision"`
}

// InvitationUse is a machine that joined with an invitation.
type InvitationUse struct {
	Node string    `json:"node"`
	At   time.Time `json:"at"`
	// From is the machine's source address.
	From string `json:"from,omitempty"`
}

// KeyFileInvitation is the invitation that everybody has who has the key file of the
// cluster's founders. It is without end, until a person deletes it.
const KeyFileInvitation = "key-file"

const (
	maxInvitations = 100
	maxUsesKept    = 100 // of one invitation
	maxInviteUses  = 1000
	// MaxInvitationTTL is how long an invitation may be open.
	MaxInvitationTTL = 30 * 24 * time.Hour
)

var invitationTable = tableSpec[Invitation]{
	Name: TableInvitations, Noun: "invitation", Key: func(i *Invitation) string { return i.ID },
}

func (i *Invitation) revision() *uint64 { return &i.Revision }

// InvitationByKey returns the invitation that has a key.
func (s *State) InvitationByKey(key []byte) (*Invitation, bool) {
	return find(&s.Invitations, func(i *Invitation) bool { return bytes.Equal(i.Key, key) })
}

// CreateInvitation opens the cluster to machines that prove a key.
type CreateInvitation struct {
	ID   string   `json:"id"`
	Key  []byte   `json:"key"`
	Uses int      `json:"uses"`
	TTL  Duration `json:"ttl"`
	// Signature is by the newest cluster key; see [NewMember].
	Signature []byte `json:"signature"`
}

// Signed returns what the signature is for.
func (c CreateInvitation) Signed() []byte {
	return fmt.Appendf(nil, "invitation %s %x %d %d", c.ID, c.Key, c.Uses, c.TTL)
}

// Name implements [Command].
func (CreateInvitation) Name() string { return "CreateInvitation" }

// Apply implements [Command]; its value is the [*Invitation].
func (c CreateInvitation) Apply(tx *Tx) (any, error) {
	var f fieldErrors
	f.name("id", c.ID)
	f.check(len(c.Key) == 32, "key", "must have 32 bytes")
	f.check(c.Uses >= 1 && c.Uses <= maxInviteUses, "uses", "must be 1 to %d", maxInviteUses)
	f.check(c.TTL > 0 && time.Duration(c.TTL) <= MaxInvitationTTL, "ttl", "must be positive and at most %s", MaxInvitationTTL)
	if err := f.err("invitation", c.ID); err != nil {
		return nil, err
	}
	if err := tx.checkSignature(c.Signed(), c.Signature); err != nil {
		return nil, err
	}
	if have, is := tx.Invitations.Get(c.ID); is {
		if bytes.Equal(have.Key, c.Key) {
			return have, nil
		}
		return nil, Errorf(Conflict, "invitation", c.ID, "exists").WithHint("make one under another name")
	}
	i := &Invitation{ID: c.ID, Key: c.Key, Uses: c.Uses, CreatedAt: tx.Meta.Time, ExpiresAt: tx.Meta.Time.Add(time.Duration(c.TTL))}
	tx.dropInvitations(func(i *Invitation) bool { return i.expired(tx.Meta.Time) })
	if tx.Invitations.Len() >= maxInvitations {
		return nil, Errorf(TooLarge, "invitations", "", "are %d already, which is the most", maxInvitations).
			WithHint("revoke some with `paceline node uninvite ID`")
	}
	return tx.put(&tx.State.Invitations, i), nil
}

func (tx *Tx) dropInvitations(which func(*Invitation) bool) {
	for _, i := range collect(tx.Invitations.All()) {
		if which(i) {
			tx.del(&tx.State.Invitations, i.ID)
		}
	}
}

func (i *Invitation) expired(now time.Time) bool {
	return !i.ExpiresAt.IsZero() && !now.Before(i.ExpiresAt)
}

// UseInvitation takes a machine in. One that is in already takes no use, so the
// command can be repeated.
type UseInvitation struct {
	NewMember         // signed with the invitation
	Invitation []byte `json:"invitation"`
	From       string `json:"from,omitempty"`
}

// Name implements [Command].
func (UseInvitation) Name() string { return "UseInvitation" }

// Apply implements [Command]; its value is the [*Member].
func (c UseInvitation) Apply(tx *Tx) (any, error) {
	if m, in := tx.MemberByKey(c.Key); in && m.Name == c.Node {
		return m, nil
	}
	i, has := tx.InvitationByKey(c.Invitation)
	switch {
	case !has || !ed25519.Verify(i.Key, c.Signed(), c.Signature):
		return nil, ErrNotInvited()
	case i.expired(tx.Meta.Time):
		return nil, Errorf(Conflict, "invitation", i.ID, "has expired at %s", i.ExpiresAt.UTC().Format(time.DateTime)).WithHint(inviteAgain)
	case i.Uses != 0 && len(i.UsedBy) >= i.Uses:
		return nil, Errorf(Conflict, "invitation", i.ID, "was used already, by %s", i.users()).
			WithHint("%s; if that was not you, run `paceline node remove %s --force`", inviteAgain, i.UsedBy[len(i.UsedBy)-1].Node)
	}
	if err := tx.checkMachineName(c.NewMember, i); err != nil {
		return nil, err
	}
	m, err := tx.admit(c.NewMember)
	if err != nil {
		return nil, err
	}
	tx.edit(&tx.State.Invitations, i, func(i *Invitation) {
		used := append(slices.Clone(i.UsedBy), InvitationUse{Node: c.Node, At: tx.Meta.Time, From: c.From})
		i.UsedBy = used[max(0, len(used)-max(maxUsesKept, i.Uses)):]
	})
	return m, nil
}

const inviteAgain = "run `paceline node invite` on a member for a new one"

// ErrNotInvited is the error for a machine whose invitation the cluster does not have.
func ErrNotInvited() *Error {
	return Errorf(NotFound, "invitation", "", "is not known: it was revoked, or is for another cluster").WithHint(inviteAgain)
}

func (i *Invitation) users() string {
	var list []string
	for _, u := range i.UsedBy {
		text := u.Node + " at " + u.At.UTC().Format(time.DateTime)
		if u.From != "" {
			text += " from " + u.From
		}
		list = append(list, text)
	}
	return strings.Join(list, ", ")
}

// DeleteInvitation closes the cluster to those who have an invitation.
type DeleteInvitation struct {
	ID string `json:"id"`
}

// Name implements [Command].
func (DeleteInvitation) Name() string { return "DeleteInvitation" }

// Apply implements [Command]; it has no value.
func (c DeleteInvitation) Apply(tx *Tx) (any, error) {
	if _, err := tx.Invitations.Lookup(c.ID); err != nil {
		return nil, err
	}
	tx.del(&tx.State.Invitations, c.ID)
	return nil, nil
}
