package demo

import (
	"io"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// State is what the demo reads around a failover.
type State struct {
	Group    client.GroupStatus
	Shards   []fsm.ShardView
	Sessions client.SessionStats
	Users    []string
}

// Compare fails if a failover has lost anything.
func Compare(before, after State) error {
	of := func(s State) state {
		return state{group: &s.Group, shards: s.Shards, sessions: &s.Sessions, users: s.Users}
	}
	return (&story{out: io.Discard}).compare(of(before), of(after))
}

// CheckBalances fails unless the balances are those after some payments from each account to the next.
func CheckBalances(paid, balances []int64) error {
	var accounts []account
	for _, balance := range balances {
		accounts = append(accounts, account{Balance: balance})
	}
	return books{paid: paid}.check(accounts)
}

// CompareFailures fails if an outage of the proxy "victim" has failed requests at other proxies.
func CompareFailures(before, after map[string]int) error {
	o := &outage{story: &story{out: io.Discard}, victim: &agent{traffic: "victim"}}
	return o.compareBank(audit{failed: before}, audit{failed: after})
}
