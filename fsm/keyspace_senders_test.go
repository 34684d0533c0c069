package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func withSenders(name string, senders ...string) fsm.PutGroup {
	put := durableGroup(name, true)
	put.Group.Service.RouteByShard.Senders = &senders
	return put
}

// newLinkedCluster has the groups shop and billing, which accepts the shop's messages.
func newLinkedCluster(t *testing.T) *holder {
	h := newDurableCluster(t)
	h.must(fsm.RaiseLevel{To: fsm.LevelProducts}, durableGroup("shop", true), withSenders("billing", "shop", "billing"))
	return h
}

func (h *holder) wantLinked(group string, want ...string) {
	h.t.Helper()
	if data, _ := h.m.State().DurableData(group); !slices.Equal(data.Linked, want) {
		h.t.Errorf("the data of %s is linked to %q, want %q", group, data.Linked, want)
	}
}

func TestALinkLastsUntilItsSendersDataIsDeleted(t *testing.T) {
	h := newLinkedCluster(t)
	h.must(fsm.ApplyDescriptions{Groups: []fsm.PutGroup{withSenders("billing", "shpo")}})
	h.wantLinked("billing", "shop", "shpo")
	h.wantLinked("shop")
	if st := h.m.State(); st.MaySend("shop", "billing") || !st.MaySend("shpo", "billing") || st.MaySend("billing", "shpo") {
		t.Error("the permission does not follow the list")
	}

	h.must(withSenders("billing"), fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "billing-data", QuotaMiB: 1, Linked: []string{"other"}}})
	h.must(fsm.DeleteGroup{Group: "billing"}, fsm.DeleteGroup{Group: "shop"})
	h.wantLinked("billing", "shop")

	for _, name := range []string{"shop-data", "billing-data"} {
		h.wantKind(fsm.Conflict, "admin", fsm.DeleteKeyspace{Keyspace: name})
	}
	h.must(fsm.DeleteKeyspace{Keyspace: "shop-data", Force: true})
	h.wantLinked("billing")
	h.must(fsm.DeleteKeyspace{Keyspace: "billing-data"})
}

func TestLinkedKeyspacesArePrunedOnlyTogether(t *testing.T) {
	prune := func(groups ...string) (c fsm.ApplyDescriptions) {
		for _, g := range groups {
			c.Delete = append(c.Delete, fsm.Ref{Kind: fsm.KindGroup, Name: g}, fsm.Ref{Kind: fsm.KindKeyspace, Name: g}, fsm.Ref{Kind: fsm.KindKeyspace, Name: g + "-data"})
		}
		return c
	}

	h := newLinkedCluster(t)
	h.wantKind(fsm.Conflict, "admin", prune("shop"))
	h.wantKind(fsm.Conflict, "admin", prune("billing"))
	h.must(prune("shop", "billing"))
}

func TestACommitChecksAndKeepsTheLiveLinks(t *testing.T) {
	h := newLinkedCluster(t)
	_, live := h.durableKeyspaces("billing")
	saved := *live
	saved.Linked = nil // the backup is older than the link

	h.must(fsm.StageKeyspace{Keyspace: saved, Attempt: "a", Replaces: live.ID})
	commit := fsm.CommitBackup{Backup: "b", ClusterID: "c", Attempt: "a", Keyspaces: 1}
	h.wantKind(fsm.Conflict, "admin", commit)

	commit.Force = true
	h.must(commit)
	h.wantLinked("billing", "shop")
}

func TestARestoredStateKeepsTheLinksOfBoth(t *testing.T) {
	h := newLinkedCluster(t)
	saved := h.m.State()
	h.must(durableGroup("mail", true), withSenders("billing", "mail"), fsm.DeleteGroup{Group: "shop"}, fsm.DeleteKeyspace{Keyspace: "shop-data", Force: true})
	h.wantLinked("billing", "mail")

	h.must(slices.Collect(saved.RestoreCommands())...)
	h.wantLinked("billing", "mail", "shop")
}

func TestBadSendersAreRefused(t *testing.T) {
	var many []string
	for n := range 65 {
		many = append(many, fmt.Sprint("g", n))
	}
	plain := withSenders("web", "shop")
	plain.Group.Service.RouteByShard.Durable, plain.Group.Service.RouteByShard.Keyspace = false, "rooms"

	h := newLinkedCluster(t)
	for _, put := range []fsm.PutGroup{withSenders("billing", "shop-*"), withSenders("billing", many...), plain} {
		h.wantKind(fsm.Invalid, "admin", put)
	}
	if newDurableCluster(t).m.State().CheckLevel(withSenders("billing", "shop")) == nil {
		t.Error("an earlier feature level accepts senders")
	}
}
