//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/audit"
	"github.com/pacelinehq/paceline/routing/session"
	loadhistory "github.com/pacelinehq/paceline/scaling/history"
)

// TestReleaseFormats reads what a node would drop as expired: sessions, cookies, history, the audit
// trail, an invitation. It calls the node's readers with the clock at the time when the data was written.
func TestReleaseFormats(t *testing.T) {
	withEachFixture(t, func(t *testing.T, f *releaseFleet, inv *inventory) {
		snapshots, err := filepath.Glob(f.path("n1/raft/snapshots/*/state.bin"))
		must(t, err)
		if len(snapshots) == 0 {
			t.Fatal("there is no Raft snapshot")
		}
		state, backup := readState(t, snapshots[len(snapshots)-1], raftPosition), readState(t, f.path("backup.snapshot"), 0)

		t.Run("sessions in a Raft snapshot", func(t *testing.T) { readsSessions(t, state, inv) })
		t.Run("sessions in a backup", func(t *testing.T) { readsSessions(t, backup, inv) })
		if f.hasApplications() {
			t.Run("a sticky session's data in a Raft snapshot", func(t *testing.T) { readsStickyData(t, state) })
			t.Run("a sticky session's data in a backup", func(t *testing.T) { readsStickyData(t, backup) })
		}
		if !f.secured() {
			return
		}
		t.Run("history", func(t *testing.T) { readsHistory(t, f, backup, inv) })
		t.Run("audit", func(t *testing.T) { readsAudit(t, f, inv) })
		t.Run("keys", func(t *testing.T) { readsKeys(t, f, state, inv) })
	})
}

// raftPosition is the size of the index and term that come before the state in a Raft snapshot.
const raftPosition = 16

func readState(t *testing.T, file string, offset int) *fsm.State {
	t.Helper()
	b, err := os.ReadFile(file)
	must(t, err)
	state, err := fsm.ReadSnapshot(bytes.NewReader(b[offset:]))
	must(t, err)
	return state
}

// body returns what the release has returned for a path.
func (inv *inventory) body(t *testing.T, path string) json.RawMessage {
	t.Helper()
	k := slices.IndexFunc(inv.Responses, func(r response) bool { return r.Path == path })
	if k < 0 {
		t.Fatalf("the inventory lacks %s", path)
	}
	return inv.Responses[k].Body
}

func readsSessions(t *testing.T, state *fsm.State, inv *inventory) {
	cookies := session.NewManager(nil, slog.New(slog.DiscardHandler))
	cookies.Use(state)
	if cookies.Keys() == nil || len(inv.Cookies) != sessionCount {
		t.Fatalf("%d cookies, and the keys %v", len(inv.Cookies), cookies.Keys())
	}
	for _, was := range inv.Cookies {
		ticket, err := cookies.Keys().Open("web", []byte(was.Cookie), uint32(inv.Time.Unix()))
		must(t, err)
		row, _ := state.Session("web", ticket.Session)
		if ticket.Instance != session.InstanceTag(was.Instance) || row.Instance != was.Instance {
			t.Errorf("a cookie of %s has %+v, and its session %+v", was.Instance, ticket, row)
		}
	}

	for k := range sessionCount {
		user := fmt.Sprint("user-", k)
		var want struct{ Instance string }
		must(t, json.Unmarshal(inv.body(t, "/v1/groups/web/sessions/"+user), &want))
		if row, found := state.Session("web", affinity.KeyOf(user)); !found || row.Instance != want.Instance {
			t.Errorf("%s has %+v, want %s", user, row, want.Instance)
		}

		data, found := state.Sessions.Data.Get("carts/" + user)
		if want := fmt.Sprintf(`{"cart":[%d]}`, k); !found || string(data.Data) != want {
			t.Errorf("%s has the data %+v, want %s", user, data, want)
		}
	}
}

// pastCluster is a cluster of one node whose clock stands still.
type pastCluster struct {
	*fsmtest.Cluster
	now   time.Time
	trail *audit.Trail
}

func (c *pastCluster) Now() time.Time       { return c.now }
func (c *pastCluster) Stale() time.Duration { return 0 }

func (c *pastCluster) AskTrail(ctx context.Context, _ string, request []byte) ([]byte, error) {
	return c.trail.Serve(ctx, request)
}

func (c *pastCluster) AskTrails(ctx context.Context, request []byte) (map[string][]byte, []string) {
	response, err := c.trail.Serve(ctx, request)
	if err != nil {
		return nil, []string{"n1"}
	}
	return map[string][]byte{"n1": response}, nil
}

func readsHistory(t *testing.T, f *releaseFleet, state *fsm.State, inv *inventory) {
	cluster := &pastCluster{Cluster: fsmtest.New(), now: inv.Time}
	cluster.Replace(state)
	store := loadhistory.New(loadhistory.Config{Dir: f.path("n1/history"), Node: "n1", Cluster: cluster})
	var running sync.WaitGroup
	running.Go(func() { store.Run(t.Context()) })
	t.Cleanup(running.Wait)

	web, _ := state.Groups.Get("web")
	var stored *loadhistory.Series
	eventually(t, settleDeadline, "the history", func() (err error) {
		stored, err = store.Series(t.Context(), web, loadhistory.Query{Metrics: []string{"visitors"}})
		return err
	})
	exported, err := loadhistory.ReadCSV(strings.NewReader(f.readFile("history.csv")))
	must(t, err)
	for name, series := range map[string]*loadhistory.Series{"history.db": stored, "history.csv": exported} {
		visitors := series.Metric("visitors")
		if visitors == nil || series.Len() < len(importedLoad) || !slices.Equal(visitors.Total[:len(importedLoad)], importedLoad) {
			t.Errorf("%s has %+v, want %v first", name, visitors, importedLoad)
		}
	}
	if !stored.Start.Equal(exported.Start) {
		t.Errorf("the history begins at %v, its export at %v", stored.Start, exported.Start)
	}

	const everything = 1 << 30
	decisions, err := store.Decisions(t.Context(), web, &fsm.Decision{ID: everything, At: inv.Time}, loadhistory.DecisionQuery{Limit: everything})
	if err != nil || len(decisions) == 0 {
		t.Fatalf("%d decisions: %v", len(decisions), err)
	}
	// The API derives the other fields from the record.
	was, is := oldestDecision(t, f.readFile("decisions.jsonl")).(map[string]any), decisions[len(decisions)-1]
	if was["record"] == nil {
		t.Fatalf("the exported decision has no record: %v", was)
	}
	sameJSON(t, comparison{ignored: []string{"count", "reason", "metrics", "proposals"}}, was, is)
}

func readsAudit(t *testing.T, f *releaseFleet, inv *inventory) {
	cluster := &pastCluster{now: inv.Time}
	trail, err := audit.Open(audit.Config{Dir: f.path("n1/audit"), Node: "n1", Peers: cluster, Now: cluster.Now, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	cluster.trail = trail

	for filter, query := range map[string]client.AuditQuery{
		"name=tool": {Name: "tool"}, "name=password": {Name: "password"}, "actor=reports": {Actor: "reports"},
	} {
		query.Limit = 1000
		list, err := trail.List(t.Context(), query)
		if err != nil || len(list.Items) == 0 {
			t.Fatalf("%s: %+v, %v", filter, list, err)
		}
		sameJSON(t, comparison{}, decodeAny(t, inv.body(t, "/v1/audit?limit=1000&"+filter)), list)
	}
}

func sameJSON(t testing.TB, c comparison, was, is any) {
	t.Helper()
	text, err := json.Marshal(is)
	must(t, err)
	for _, diff := range c.differences("", was, decodeAny(t, text)) {
		t.Error(diff)
	}
}

func readsKeys(t *testing.T, f *releaseFleet, state *fsm.State, inv *inventory) {
	invitation, err := peer.ParseInvitation(strings.Split(inv.Invitation, "@")[0])
	must(t, err)
	known := false
	for _, row := range state.Invitations.All() {
		known = known || bytes.Equal(row.Key, invitation.Secret.Public())
	}
	if !known {
		t.Error("the invitation proves no key that the cluster knows")
	}

	key, err := peer.ParseKey(strings.TrimSpace(f.readFile("cluster.key")))
	must(t, err)
	identity, err := peer.NewIdentity(peer.NewSecret(), key, nil, nil)
	must(t, err)
	if packet, ok := identity.Open([]byte(f.readFile("gossip.packet"))); !ok || len(packet) == 0 {
		t.Error("the gossip packet does not open with the cluster key")
	}
}
