//go:build linux

package apps_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

var sentinelRecipe = setRecipe{example: "sentinel", heading: "Redis", image: "redis", project: "cache", set: "redis"}

// counterService is an application that increments a number, and logs each response. It ends its log of a connection with "closed".
const counterService = `
  counter:
    build: ./redis
    secrets: [redis-password]
    command: [sh, -c, "while true; do cli -e -h redis -n 1 -r -1 -i 0.05 incr number 2>/dev/null; echo closed; sleep 0.2; done"]
    stop_grace_period: 1s
`

// sentinelSet is examples/sentinel. Redis may lose its last writes, so the test expects only keys that a replica has confirmed.
type sentinelSet struct {
	*replicatedSet
	keys []string
}

func TestReplicatedRedis(t *testing.T) {
	r := &sentinelSet{replicatedSet: startReplicatedSet(t, sentinelRecipe)}
	phase := func(name string, operate func(*testing.T)) {
		r.phase(t, name, func(t *testing.T) {
			r.addKeys(t, r.hosts.all)
			operate(t)
			r.settle(t)
			r.addKeys(t, r.hosts.all)
		})
	}

	phase("authentication", func(t *testing.T) { r.expectRefusal(t, "") })
	phase("deploy", r.deployWhileCounting)
	phase("secret", r.rotatePassword)
	for _, fault := range machineFaults {
		phase(fault.name, func(t *testing.T) { r.loseMaster(t, fault) })
	}
	phase("blackout", r.loseAllMachines)
	phase("outdated", r.returnOutdatedMasterFirst)
	phase("abandon", r.abandonPrimary)
	phase("restore", r.restore)
	phase("survivor", r.continueFromOneReplica)
	t.Logf("all %d confirmed keys are there", len(r.keys))
}

// expectRefusal calls Redis and Sentinel of each member with these flags of redis-cli.
func (r *sentinelSet) expectRefusal(t *testing.T, flags string) {
	r.run(t, `for member in redis1 redis2 redis3; do for port in 6379 26379; do
		paceline exec cache-redis1 -- redis-cli `+flags+` -h $member -p $port ping | grep NOAUTH
	done; done`)
}

// deployWhileCounting expects that the master hands over without losing a write. A lost increment would repeat a number.
func (r *sentinelSet) deployWhileCounting(t *testing.T) {
	file := filepath.Join(r.dir(), "compose.yaml")
	recipe, err := os.ReadFile(file)
	must(t, err)
	must(t, os.WriteFile(file, []byte(strings.Replace(string(recipe), "\nservices:\n", "\nservices:"+counterService, 1)), 0o600))

	before := r.settle(t)
	r.deployNextVersion(t)
	if after := r.settle(t); after.Group == before.Group {
		t.Errorf("%s is still the master", after.Group)
	}

	var connections [][]int
	r.await(t, "increments on both masters", func() error {
		log, err := r.try(fmt.Sprint("paceline logs cache-counter --tail ", maxLogLines))
		if connections = countedNumbers(log); len(connections) < 2 {
			return errors.Join(err, fmt.Errorf("%d connections have counted", len(connections)))
		}
		return nil
	})

	numbers := slices.Concat(connections...)
	for k := 1; k < len(numbers); k++ {
		if numbers[k] <= numbers[k-1] {
			t.Fatalf("the counter went from %d to %d", numbers[k-1], numbers[k])
		}
	}
	t.Logf("none of %d increments on %d connections was lost", len(numbers), len(connections))

	must(t, os.WriteFile(file, recipe, 0o600))
	r.run(t, "paceline group delete cache-counter --wait")
}

// countedNumbers returns the numbers in the log of [counterService], for each connection that got any.
func countedNumbers(log string) (connections [][]int) {
	for connection := range strings.SplitSeq(log, "closed") {
		var numbers []int
		for field := range strings.FieldsSeq(connection) {
			if number, err := strconv.Atoi(field); err == nil {
				numbers = append(numbers, number)
			}
		}
		if len(numbers) > 0 {
			connections = append(connections, numbers)
		}
	}
	return connections
}

func (r *sentinelSet) rotatePassword(t *testing.T) {
	old := strings.TrimSpace(r.run(t, "cat secrets/redis-password"))
	rotate := func() { r.run(t, pageBlock(t, "Change the password of Redis")) }

	r.inTurns(t, func() { r.replaceAll(t, rotate) })
	r.expectRefusal(t, "-a "+old)
}

func (r *sentinelSet) loseMaster(t *testing.T, fault machineFault) {
	lost := r.hostOf(r.settle(t))
	r.without(t, lost, fault, func() {
		began := time.Now()
		successor := r.awaitSuccessor(t, lost)
		t.Logf("%s served after %.1fs", successor.Group, time.Since(began).Seconds())
		r.addKeys(t, r.hostsBeside(lost))

		if fault.name == "cut" {
			r.await(t, "the old master to refuse writes", func() error {
				_, err := lost.try(`member=$(docker ps --no-trunc --format '{{.ID}} {{.Command}}' | awk '/start"$/ { print $1 }')
					docker exec $member cli -n 1 incr number | grep NOREPLICAS`)
				return err
			})
		}
	})
}

func (r *sentinelSet) loseAllMachines(t *testing.T) {
	before, err := r.working()
	must(t, err)
	for _, m := range r.hosts.all {
		must(t, m.PowerOff(r.hosts.ctx))
	}

	// A node is ready only once the cluster has a leader.
	results := make(chan error)
	for _, m := range r.hosts.all {
		go func() { results <- m.Boot(r.hosts.ctx) }()
	}
	for range r.hosts.all {
		err = errors.Join(err, <-results)
	}
	must(t, err)
	r.awaitRestart(t, before...)
}

// awaitRestart waits until the member of each of these instances has a new one that works.
func (r *sentinelSet) awaitRestart(t *testing.T, before ...fsm.Instance) {
	t.Helper()
	for _, old := range before {
		r.await(t, "a new instance of "+old.Group, func() error {
			members, err := r.working()
			if !slices.ContainsFunc(members, func(i fsm.Instance) bool { return i.Group == old.Group && i.ID != old.ID }) {
				return errors.Join(err, errors.New("it has none"))
			}
			return nil
		})
	}
}

// memberBeside returns a working member that is none of these.
func (r *sentinelSet) memberBeside(t *testing.T, others ...fsm.Instance) fsm.Instance {
	t.Helper()
	members, err := r.working()
	must(t, err)

	for _, i := range members {
		if !slices.ContainsFunc(others, func(other fsm.Instance) bool { return other.Group == i.Group }) {
			return i
		}
	}
	t.Fatalf("no further member works: %+v", members)
	return fsm.Instance{}
}

func (r *sentinelSet) compose(t *testing.T, verb string, member fsm.Instance) {
	t.Helper()
	r.run(t, "paceline compose "+verb+" "+strings.TrimPrefix(member.Group, "cache-"))
}

// returnOutdatedMasterFirst starts the set without its last master, and with an earlier master that has missed keys.
func (r *sentinelSet) returnOutdatedMasterFirst(t *testing.T) {
	outdated := r.settle(t)
	lost := r.hostOf(outdated)

	var master, replica fsm.Instance
	r.without(t, lost, powerLoss, func() {
		master = r.awaitSuccessor(t, lost)
		r.addKeys(t, r.hostsBeside(lost))
		replica = r.memberBeside(t, outdated, master)
		r.compose(t, "stop", replica)
		r.compose(t, "stop", master)
	})
	r.awaitRestart(t, outdated)
	r.compose(t, "start", replica)
	r.awaitRestart(t, replica)

	r.await(t, "a Sentinel that refuses to promote either", func() error {
		_, err := r.try(fmt.Sprintf(`for group in %s %s; do
			paceline logs "$(paceline instance list $group --state running -o name)" --tail 2000
		done | grep no-good-slave`, outdated.Group, replica.Group))
		return err
	})
	r.run(t, "paceline exec "+outdated.Group+" -- cli role | grep -x slave")

	r.run(t, strings.ReplaceAll(pageBlock(t, "If the master does not return"), "cache-redis1", replica.Group))
	r.awaitSuccessor(t, lost)
	r.addKeys(t, r.hostsBeside(r.hostOf(master)))
	r.compose(t, "start", master)
}

// continueFromOneReplica deletes the data of the other two members. The master goes last, when no Sentinel can replace it.
func (r *sentinelSet) continueFromOneReplica(t *testing.T) {
	master := r.settle(t)
	survivor := r.memberBeside(t, master)
	replica := r.memberBeside(t, master, survivor)

	r.run(t, r.asFirstMember("paceline group delete shop-db1 --wait; paceline volume delete shop-db1/db1 --yes", replica))
	r.without(t, r.hostOf(master), powerLoss, func() {
		r.await(t, "the master's volume to be abandoned", func() error {
			_, err := r.try(r.asFirstMember(pageBlock(t, "Replace a lost member"), master))
			return err
		})
	})
	r.awaitRestart(t, master)
	_, err := r.apply(t, "", "--wait")
	must(t, err)
	r.run(t, r.asFirstMember("for name in db2 db3; do paceline exec shop-$name -- cli role | grep -x slave; done", survivor))

	_, restart, _ := strings.Cut(pageBlock(t, "If two members are lost"), "\n")
	r.run(t, r.asFirstMember(restart, survivor))
}

func (r *sentinelSet) restore(t *testing.T) {
	saved, savedKeys := r.saveBackup(t), slices.Clone(r.keys)
	r.addKeys(t, r.hosts.all)

	r.restoreBackup(t, saved)
	r.keys = savedKeys
}

// addKeys writes a key to the set's name from the member on each of these hosts, and expects exactly the keys so far.
func (r *sentinelSet) addKeys(t *testing.T, from []*host) {
	t.Helper()
	var members []fsm.Instance
	r.await(t, "a member on each host", func() (err error) {
		members, err = r.working()
		members = slices.DeleteFunc(members, func(i fsm.Instance) bool { return !slices.Contains(from, r.hostOf(i)) })
		if len(members) != len(from) {
			return errors.Join(err, fmt.Errorf("%d work", len(members)))
		}
		return nil
	})

	for _, i := range members {
		key := fmt.Sprintf("key%03d", len(r.keys))
		r.keys = append(r.keys, key)
		cli := "paceline exec -i " + i.Group + " -- cli -h redis"

		r.await(t, "a write from "+i.Group, func() error {
			out, err := r.try(fmt.Sprintf(`printf 'SET %s x\nWAIT %d 5000\n' | %s`, key, len(from)-1, cli))
			if out != fmt.Sprintf("OK\n%d\n", len(from)-1) {
				return errors.Join(err, errors.New(out))
			}
			return nil
		})

		var listed string
		r.await(t, "a read from "+i.Group, func() (err error) {
			listed, err = r.try(cli + " keys '*' | sort")
			return err
		})
		if got := strings.Fields(listed); !slices.Equal(got, r.keys) {
			t.Fatalf("%s finds the keys %v, want %v", i.Group, got, r.keys)
		}
	}
}
