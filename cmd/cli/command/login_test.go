package command_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/fsm"
)

func TestLoginFollowsTheMembers(t *testing.T) {
	const a, b, c = "192.0.2.1:7700", "192.0.2.2:7700", "192.0.2.3:7700"
	for _, x := range []struct {
		what                 string
		saved, members, want []string
		id, leader           string
	}{
		{"new nodes", []string{b}, []string{a, b, c}, []string{b, a, c}, "c1", "n1"},
		{"a removed node", []string{a, b, c}, []string{b, c}, []string{b, c}, "c1", "n1"},
		{"a member without an address", []string{a, b}, []string{"", b, c}, []string{a, b, c}, "c1", "n1"},
		{"a load balancer", []string{c}, []string{a, b}, []string{c}, "c1", "n1"},
		{"names and local addresses", []string{a}, []string{a, "n2.example:7700", "127.0.0.1:7700", "0.0.0.0:7700"}, []string{a}, "c1", "n1"},
		{"a local cluster", []string{"127.0.0.1:7700"}, []string{"127.0.0.1:7700", "127.0.0.1:7710"}, []string{"127.0.0.1:7700", "127.0.0.1:7710"}, "c1", "n1"},
		{"another cluster", []string{a, b}, []string{a}, []string{a, b}, "c2", "n1"},
		{"a node without a leader", []string{a, b}, []string{a}, []string{a, b}, "c1", ""},
	} {
		in := client.Credentials{Cluster: "c1"}
		for _, addr := range x.saved {
			in.Endpoints = append(in.Endpoints, "https://"+addr)
		}
		st := &client.ClusterStatus{ID: x.id, Leader: x.leader}
		for _, addr := range x.members {
			st.Members = append(st.Members, client.Member{API: addr})
		}

		got := strings.Join(command.CurrentEndpoints(in, st), " ")
		if want := "https://" + strings.Join(x.want, " https://"); got != want {
			t.Errorf("%s: the endpoints are %s, want %s", x.what, got, want)
		}
	}
}

func TestOnlyPinnedLoginsAreRefreshed(t *testing.T) {
	marked, _ := fsm.NewTokenText("anna", [32]byte{1}, fsm.MarkOf([]byte("a CA")))
	for _, x := range []struct {
		endpoint, token string
		want            bool
	}{
		{"https://192.0.2.1:7700", marked, true},
		{"https://192.0.2.1:7700", "a-token-from-a-file", false},
		{"https://paceline.example:7700", marked, false},
		{"http://127.0.0.1:7700", marked, false},
	} {
		if got := command.IsPinned(client.Credentials{Endpoints: []string{x.endpoint}, Token: x.token}); got != x.want {
			t.Errorf("%s with token %s is pinned: %v", x.endpoint, x.token, got)
		}
	}
}
