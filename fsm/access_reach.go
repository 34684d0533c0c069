package fsm

import (
	"slices"
	"strings"
)

// ownNamespaces are the nouns whose names have nothing to do with groups. Any other name may be a copy's.
var ownNamespaces = []string{KindKeyspace, "secret", "security group", "project"}

// CheckReach returns an error unless a token's role counts for a resource. The zero Ref stands for the whole cluster,
// and a nil token for the cluster itself. It is the one place that decides this: a token with patterns reaches the
// names that they match, except a copy from a backup, which has another group's data under a name of an admin's choice.
// The keyspaces of durable keys count by the name of their group, and a variable secret only through its template.
func (s *State) CheckReach(t *Token, r Ref) error {
	name := r.Name
	if r.Kind == KindPolicy || r.Kind == KindCron {
		name = r.Scope()
	}
	if k, exists := s.Keyspaces.Get(name); exists && r.Kind == KindKeyspace && k.IsDurable() {
		name = k.Durable
	}

	switch {
	case t == nil || len(t.Groups) == 0:
		return nil
	case r.Kind == KindSecret && isVariableSecretName(name) && s.Level() >= LevelDefaults:
		return Errorf(Forbidden, r.Kind, r.Name, "belongs to a template, and token %s can use it only there", t.Name).
			WithHint("use a token without --groups, or a secret with another name")
	case !t.Covers(name):
		return ErrNotCovered(t, r.Kind, r.Name)
	case s.IsCopy(name) && !slices.Contains(ownNamespaces, r.Kind):
		return Errorf(Forbidden, r.Kind, r.Name, "is not accessible to token %s: %s is a copy from a backup", t.Name, name).
			WithHint("use a token without --groups")
	}
	return nil
}

// mayTouch is [State.CheckReach] for the token of a command. Below [LevelApplications] the patterns alone decide, as on
// nodes of 0.4.0, and only the API keeps tokens from copies.
func (tx *Tx) mayTouch(noun, name string) error {
	if tx.Level() < LevelApplications && (tx.caller == nil || tx.caller.Covers(name)) {
		return nil
	}
	return tx.CheckReach(tx.caller, Ref{noun, name})
}

// checkReachesCopies refuses the changes since mark if they are to a copy that the command's token does not reach. The
// API refuses that too, but a node that is behind does not know the copy.
func (tx *Tx) checkReachesCopies(mark int) error {
	if tx.caller == nil || len(tx.caller.Groups) == 0 || tx.Level() < LevelApplications {
		return nil
	}

	for _, c := range tx.changes[min(mark, len(tx.changes)):] {
		if group := groupOfChange(c); tx.IsCopy(group) {
			return tx.CheckReach(tx.caller, Ref{KindGroup, group})
		}
	}
	return nil
}

// groupOfChange returns the group whose settings, instances, runs or volumes a change concerns, or "".
func groupOfChange(c Change) string {
	switch c.Table {
	case TableGroups, TableVolumeSets, TablePolicies, TableSuspensions, TableMaintenances, TableRollouts, TableRuns:
		group, _, _ := strings.Cut(c.Key, "/")
		return group

	case TableInstances:
		if i, isWritten := c.New().(*Instance); isWritten {
			return i.Group
		}
	}
	return ""
}
