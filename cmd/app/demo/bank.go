package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	bankGroup = "bank" // also its shard map, and the host that its clients ask for
	bankData  = bankGroup + "-data"
)

// accountNames are the durable keys of the demo. Each instance owns some of them.
func accountNames() []string { return []string{"anna", "ben", "cleo", "dan", "eva", "finn"} }

// openBank creates a group with turns, and begins to pay between its accounts.
func (s *story) openBank(ctx context.Context) error {
	c := s.fleet.client
	_, err := c.PutTemplate(ctx, fsm.Template{Name: bankGroup, Driver: "process", Command: fsm.SampleCommand, Turns: true, HealthCheck: sampleCheck()})
	if err != nil {
		return err
	}

	service := &fsm.Service{Hosts: []string{bankGroup}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	_, err = c.PutGroup(ctx, fsm.Group{Name: bankGroup, Template: bankGroup, MinSize: nodeCount, MaxSize: nodeCount, Desired: nodeCount, Service: service})
	if err != nil {
		return err
	}
	err = s.until(ctx, "the instances of "+bankGroup, func() (bool, error) {
		st, err := c.GroupStatus(ctx, bankGroup)
		return err == nil && st.Healthy == nodeCount, err
	})
	if err != nil {
		return err
	}

	s.paying = startPaying(ctx, s.fleet.proxies(), accountNames())
	s.say("group %s has turns: each account is a durable key that begins with %d, and pays the next one by a message", bankGroup, openingBalance)
	return nil
}

// audit is the bank at a moment at which its accounts match the clients' books.
type audit struct {
	books
	accounts []account
}

// auditBank pauses the payments until all credits have arrived. It never succeeds once a payment is lost or doubled.
func (s *story) auditBank(ctx context.Context, lost string) (a audit, err error) {
	var resume func()
	a.books, resume = s.paying.pause()
	defer resume()

	try := 0
	err = s.until(ctx, "the bank's accounts to match its payments", func() (bool, error) {
		try++
		if _, err := s.settledShards(ctx, bankData, lost); err != nil {
			return false, err
		}

		accounts, err := s.paying.readAccounts(ctx, s.paying.proxy(try))
		if err != nil {
			return false, err
		}
		a.accounts = accounts
		err = a.check(accounts)
		return err == nil, err
	})
	return a, err
}

func (a audit) sum() (sum int64) {
	for _, account := range a.accounts {
		sum += account.Balance
	}
	return sum
}

// places lists each balance with the node of its owner: "anna=99→n1 ben=101→n2".
func (a audit) places() string {
	var parts []string
	for _, account := range a.accounts {
		parts = append(parts, fmt.Sprintf("%s=%d→%s", account.Name, account.Balance, account.Node))
	}
	return strings.Join(parts, " ")
}

// leadWithAccount makes sure that the leader owns an account, so that the leader's outage hits one.
func (s *story) leadWithAccount(ctx context.Context, accounts []account) error {
	return s.until(ctx, "a leader that owns an account", func() (bool, error) {
		st, err := s.fleet.leader(ctx, "")
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(accounts, func(a account) bool { return a.Node == st.Leader }) {
			return true, nil
		}

		owner := accounts[0].Node
		s.say("%s owns no account, so it hands the leadership to %s", st.Leader, owner)
		_, err = s.fleet.client.TransferLeadership(ctx, owner)
		return false, err
	})
}

// compareBank prints how the bank has gone on through an outage, and fails if a request has failed at a surviving node.
func (o *outage) compareBank(before, after audit) error {
	moved := 0
	for k, a := range after.accounts {
		if a.Instance != before.accounts[k].Instance {
			moved++
		}
	}
	payments := after.payments() - before.payments()
	failed := after.failedExceptAt(o.victim.traffic) - before.failedExceptAt(o.victim.traffic)

	o.say("the bank's sum is still %d after %d payments, and %d of %d accounts have a new owner; %d requests failed at the other nodes",
		after.sum(), payments, moved, len(after.accounts), failed)
	o.fact("%-26s sum %d of %d, %d requests failed at the other nodes", "bank after the "+o.name, after.sum(), before.sum(), failed)

	if failed > 0 {
		return fmt.Errorf("%d payments failed at nodes that had no fault", failed)
	}
	return nil
}

// closeBank checks all payments since the beginning, and ends them.
func (s *story) closeBank(ctx context.Context) error {
	a, err := s.auditBank(ctx, "")
	if err != nil {
		return err
	}

	s.paying.end()
	s.fact("payments                   %d, each debited once and credited once", a.payments())
	return nil
}
