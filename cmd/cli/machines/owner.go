package machines

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/fsm"
)

// checkOwner refuses a machine that is neither empty nor claimed for a cluster. The ID is empty if the cluster has not been founded.
// A claim has the name with which its cluster was founded, so the ID of the user's login, which may be nil, overrules it.
func (m *machine) checkOwner(name, id string, login *logins.Login) error {
	const resetHint = "name another machine; to reuse this one, remove it from its cluster, and move /var/lib/paceline away"

	switch {
	case m.claim == nil && m.hasData:
		return failure(fsm.Conflict, "%s has the data of a node in /var/lib/paceline, and is not a machine of cluster %s", m.target, name).WithHint(resetHint)
	case m.claim == nil && (m.hasUnit || m.settings != nil):
		return failure(fsm.Conflict, "%s has a Paceline that was installed in another way", m.target).
			WithHint("first remove its package or its unit, and /etc/paceline/paceline.env")
	case m.claim == nil:
		return nil
	case login != nil && login.Cluster != "" && m.clusterID() == login.Cluster:
		return nil
	case m.claim.Cluster != name:
		return failure(fsm.Conflict, "%s belongs to another cluster, %.64s", m.target, m.claim.Cluster).WithHint(resetHint)
	case m.clusterID() != "" && id != "" && m.clusterID() != id:
		return failure(fsm.Conflict, "%s belongs to another cluster that is also named %s", m.target, name).WithHint(resetHint)
	}
	return nil
}

// clusterID returns the ID of the cluster that a machine has joined or was meant to join, or "".
func (f *facts) clusterID() string {
	if f.claim == nil {
		return f.identity.Cluster
	}
	return cmp.Or(f.identity.Cluster, f.claim.ClusterID)
}

// foundingName returns the name for new claims. All claims of a cluster have the same, also after it was renamed.
func (p *plan) foundingName() string {
	if members := filter(p.all, (*machine).isMember); len(members) > 0 {
		return members[0].claim.Cluster
	}
	return p.name
}

// chooseFounders returns the addresses of the machines that `create` has named, beginning with the one that founds the cluster.
// It refuses to continue a `create` that had other machines, and to found a cluster that has existed.
func chooseFounders(name string, named, all []*machine, hasLogin bool) ([]netip.Addr, error) {
	founders := addressesOf(named)
	if !slices.ContainsFunc(named, isNew) {
		return founders, nil
	}

	hasMember := slices.ContainsFunc(all, (*machine).isMember)
	if hasLogin && !hasMember {
		return nil, failure(fsm.Conflict, "you are logged in to another cluster named %s, none of whose nodes was found", name).
			WithHint("choose another name; if that cluster is gone for good, first run: paceline logout --cluster %s", name)
	}

	var recorded []netip.Addr
	for _, m := range all {
		if m.claim == nil {
			continue
		}

		if recorded == nil {
			recorded = m.claim.Founders
		}
		isSame := slices.Equal(m.claim.Founders, recorded) && slices.Equal(sorted(recorded), sorted(founders))
		switch {
		case !isSame && hasMember:
			return nil, failure(fsm.Conflict, "a cluster named %s exists, and was created with other machines", name).
				WithHint("choose another name; to add machines to it, run: paceline cluster add TARGET --cluster %s", name)
		case !isSame:
			return nil, failure(fsm.Conflict, "%s is being set up for a cluster %s with other machines: %v", m.target, name, m.claim.Founders).
				WithHint("name those machines; if none of them has a node yet, you can start over after this on each: " +
					"sudo paceline network undo; sudo rm /etc/paceline/machine.json /etc/systemd/system/paceline.service")
		case !hasMember && m.settings.get("join") != "":
			return nil, failure(fsm.Conflict, "cluster %s has run on %s, but none of these machines has its data", name, m.target).
				WithHint("check that /var/lib/paceline is mounted; for a cluster that is lost, see: paceline docs backup-and-recovery")
		}
	}

	if recorded != nil {
		return recorded, nil
	}
	return founders, nil
}

func sorted(addresses []netip.Addr) []netip.Addr {
	return slices.SortedFunc(slices.Values(addresses), netip.Addr.Compare)
}
