//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const bankProgram = "testdata/ledgerbank.py"

// TestBankThroughEverything runs a bank with turns under a ledger of payments, on three nodes with a network each. Only
// requests that enter through a lost machine may fail.
func TestBankThroughEverything(t *testing.T) {
	full(t)
	openBank(t, startWiredKeys(t, "bank")).goThroughEverything(t)
}

// TestOlderNodeInABankThroughEverything has one node of the latest release, which holds the cluster at that feature level.
func TestOlderNodeInABankThroughEverything(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	old, _ := latestExamples(t)
	f := keysFleet{group: "bank"}
	f.fleet, f.network = wiredFleet(t, 3)
	f.flags = append(f.flags, "--allow-artifacts")
	f.nodes[1].binary = releaseBinary(t, old)

	f.startAll()
	f.whole()
	f.reachesLevel(old.Level)
	deployBank(t, f, bankProgram).goThroughEverything(t)
}

func (b *bankFleet) goThroughEverything(t *testing.T) {
	b.changeEverything()
	saved := b.saveBackup()
	b.hitEveryMachine(b.faultAlone)
	b.ledger.expectFailuresAt(b.nodes...)
	b.cutAllPower()
	b.ledger.audit()
	b.shutDown()

	saved.restoreInto(backupFleet(t), "")
}

// TestBankThroughAKillAndARestore is the short form of TestBankThroughEverything.
func TestBankThroughAKillAndARestore(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	b := openBank(t, keysFleet{fleet: backupFleet(t), group: "bank"})

	b.change("waking and scaling out", func() { b.cli("group", "scale", "bank", "3", "--wait") })
	saved := b.saveBackup()
	b.ledger.audit()

	b.ledger = saved.restoreInto(b.fleet, " --only keyspace/bank-data --yes")
	b.clients = b.ledger
	b.ledger.begin()

	victim := b.ownerOf(accountName(0))
	b.ledger.awaitResponses(everyClient)
	b.ledger.expectFailuresAt(victim)
	b.killMachine(victim)
	b.ledger.awaitResponses(everyClient)
	b.ledger.audit()
}

// TestBankThroughUpgradesInPlace upgrades each node under payments, of which none may fail.
func TestBankThroughUpgradesInPlace(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	size := 1
	if isFull() {
		size = 3
	}

	s := install(t, size)
	s.reachesNewestLevel()
	s.deploy("bank", "turns: true, command: "+s.copyFile("programs/bank.py", bankProgram)+", "+patientCheck, size, durableRoute)
	s.settled("bank-data", size)

	l := newPaymentLedger(t, s.nodes)
	l.begin()
	l.awaitResponses(everyClient)
	for _, n := range s.nodes {
		s.awaitExit(s.upgrade(n).PreviousPID)
		l.awaitResponses(everyClient)
	}
	l.audit()
}

// bankFleet runs bankProgram as the group "bank".
type bankFleet struct {
	keysFleet
	ledger *paymentLedger
}

// openBank deploys the bank without instances, and begins to pay.
func openBank(t *testing.T, f keysFleet) *bankFleet {
	f.reachesNewestLevel()
	return deployBank(t, f, bankProgram)
}

// deployBank is openBank for a cluster of any feature level. program is the file to deploy, and its further flags.
func deployBank(t *testing.T, f keysFleet, program ...string) *bankFleet {
	f.cli(append([]string{"deploy", "bank", "--shard-key", "path:2", "--turns", "--idempotency-ttl", "3h", "--min", "0", "--max", "20", "--bake", "1s"}, program...)...)
	f.cli("group", "scale", "bank", "0", "--wait")
	f.settled("bank-data", len(f.nodes))

	b := &bankFleet{keysFleet: f, ledger: newPaymentLedger(t, f.nodes)}
	b.clients = b.ledger
	b.ledger.begin()
	return b
}

// faultAlone is a fault that may fail only the requests that enter through its machine.
func (b *bankFleet) faultAlone(what string, n *node, begin, repair func()) {
	b.t.Helper()
	b.fault(what, n, func() {
		b.ledger.expectFailuresAt(n)
		begin()
	}, repair)

	elsewhere := b.ledger.takeUnexpected()
	b.t.Logf("%s was %s: %d requests failed at the other nodes", n.name, what, len(elsewhere))
	if len(elsewhere) > 0 {
		b.t.Error(errors.Join(elsewhere[:min(5, len(elsewhere))]...))
	}
	b.ledger.expectFailuresAt()
}

// ownerOf returns the node of an account's owner.
func (b *bankFleet) ownerOf(account string) (owner *node) {
	eventually(b.t, settleDeadline, "an owner", func() error {
		shard, err := b.any().LookupKey(b.t.Context(), "bank", account)
		if err != nil {
			return err
		}
		for _, owner = range b.nodes {
			if owner.name == shard.Node {
				return nil
			}
		}
		return fmt.Errorf("the shard is %+v", shard)
	})
	return owner
}

// bankBackup is a backup that was saved under payments. before and after count those that were acknowledged when it began and ended.
type bankBackup struct {
	*drill
	before, after [payers]int
}

func (b *bankFleet) saveBackup() *bankBackup {
	saved := &bankBackup{drill: newDrill(b.fleet)}
	saved.run(b.fleet, nil, 0, "cluster recovery-key recovery.key")

	b.change("the backup", func() {
		saved.before = b.ledger.paid()
		saved.run(b.fleet, nil, 0, "backup save backup")
		saved.after = b.ledger.paid()
	})
	return saved
}

// restoreInto restores the backup, repeats the payments that it may or may not have, and audits all of them. A credit
// that was saved without its debit is then doubled, and a debit without its message lacks its credit.
func (saved *bankBackup) restoreInto(f *fleet, flags string) *paymentLedger {
	saved.run(f, nil, 0, restoreLine+"backup"+flags)
	saved.run(f, nil, 0, "keyspace update bank-data --alarms-paused=false")
	f.settled("bank-data", len(f.nodes))

	l := newPaymentLedger(saved.t, f.nodes)
	for payer, count := range saved.before {
		l.debits[payer] = make([]string, count)
	}

	l.begin()
	l.awaitPayments(func(payer int) int { return saved.after[payer] + 2 })
	l.audit()
	return l
}
