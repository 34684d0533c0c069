//go:build linux

package apps_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

var sentinelRecipe = setRecipe{example: "sentinel", heading: "Redis", image: "redis", project: "cache", set: "redis"}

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

	phase("authentication", func(t *testing.T) {
		r.run(t, `for port in 6379 26379; do paceline exec cache-redis1 -- redis-cli -h redis2 -p $port ping | grep NOAUTH; done`)
	})
	phase("deploy", r.deployNextVersion)
	for _, fault := range machineFaults {
		phase(fault.name, func(t *testing.T) { r.loseMaster(t, fault) })
	}
	phase("abandon", r.abandonPrimary)
	phase("restore", r.restore)
}

func (r *sentinelSet) loseMaster(t *testing.T, fault machineFault) {
	lost := r.hostOf(r.settle(t))
	r.without(t, lost, fault, func() {
		r.awaitSuccessor(t, lost)
		r.addKeys(t, r.hostsBeside(lost))
	})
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
	members, err := r.working()
	must(t, err)

	for _, i := range members {
		if !slices.Contains(from, r.hostOf(i)) {
			continue
		}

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
