package main

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// catalogFile says how the data is divided now. That need not be the cluster's previous layout: the application may have been
// down during several reshards, or the cluster may have been restored to an older one.
const catalogFile = "layout.json"

type catalog struct {
	Layout fsm.Layout `json:"layout"`
	// Files has the file of each shard.
	Files []string `json:"files"`
}

// unchanged returns the files that have the same keys as a shard of the keyspace, by that shard.
func (c *catalog) unchanged(k *fsm.Keyspace) map[int]string {
	if c.Layout.Equal(k.Layout()) {
		return maps.Collect(slices.All(c.Files))
	}

	same := map[int]string{}
	for _, run := range sharding.Compare(k.WithLayout(c.Layout), k.Layout()).Unchanged() {
		for n := range run.Count {
			same[run.First+n] = c.Files[run.From+n]
		}
	}
	return same
}

// claim makes a shard that of an epoch, unless a newer one has it. If no file has exactly the shard's keys, it first moves
// the data to the keyspace's layout.
func (f files) claim(k *fsm.Keyspace, shard int, epoch uint64) (lease, error) {
	l, err := f.claimLocked(syscall.LOCK_SH, k, shard, epoch)
	if err == nil && l.file == "" {
		return f.claimLocked(syscall.LOCK_EX, k, shard, epoch)
	}
	return l, err
}

// claimLocked claims a shard under the catalog's lock. With a shared one it returns no file if the catalog must change.
func (f files) claimLocked(how int, k *fsm.Keyspace, shard int, epoch uint64) (lease, error) {
	lock, err := f.lock(catalogFile, how)
	if err != nil {
		return lease{}, err
	}
	defer func() { _ = lock.Close() }() // which unlocks it

	c := &catalog{}
	if err := f.read(catalogFile, c); err != nil {
		return lease{}, err
	}

	l := lease{epoch: epoch}
	if c.Files != nil {
		l.file = c.unchanged(k)[shard]
	}
	if l.file == "" && how == syscall.LOCK_SH {
		return l, nil
	}
	if l.file == "" {
		if c, err = f.reshard(c, k, epoch); err != nil {
			return lease{}, err
		}
		l.file = c.Files[shard]
	}
	return l, f.take(l)
}

// reshard moves the data to the keyspace's layout. The new catalog commits that: after a crash before it, the next claim
// begins again. The caller has the catalog's lock for itself, so no epoch changes meanwhile.
func (f files) reshard(old *catalog, k *fsm.Keyspace, epoch uint64) (*catalog, error) {
	next := &catalog{Layout: k.Layout()}
	if old.Files == nil {
		for shard := range k.Shards {
			next.Files = append(next.Files, fmt.Sprintf("%05d.json", shard))
		}
		return next, f.write(catalogFile, next)
	}

	unchanged := old.unchanged(k)
	kept := slices.Collect(maps.Values(unchanged))
	replaced := slices.DeleteFunc(slices.Clone(old.Files), func(file string) bool { return slices.Contains(kept, file) })
	newest, err := f.newestEpoch(replaced)
	if err != nil {
		return nil, err
	}
	if newest > epoch { // the caller's layout is the outdated one
		return nil, errNewer
	}

	values, err := f.seal(replaced, k)
	if err != nil {
		return nil, err
	}
	for shard := range k.Shards {
		file, isUnchanged := unchanged[shard]
		if !isUnchanged {
			file = fmt.Sprintf("%05d-%s.json", shard, rand.Text())
			if err := f.write(file, content{Epoch: newest, Values: values[shard]}); err != nil {
				return nil, err
			}
		}
		next.Files = append(next.Files, file)
	}

	if err := f.write(catalogFile, next); err != nil {
		return nil, err
	}
	f.removeAllBut(next.Files)
	return next, nil
}

func (f files) newestEpoch(list []string) (newest uint64, err error) {
	for _, file := range list {
		var c content
		if err := f.read(file, &c); err != nil {
			return 0, err
		}
		newest = max(newest, c.Epoch)
	}
	return newest, nil
}

// seal fences the owners of some files off, and returns their values by the shards of a keyspace.
func (f files) seal(list []string, k *fsm.Keyspace) (map[int]map[string][]byte, error) {
	values := map[int]map[string][]byte{}
	for shard := range k.Shards {
		values[shard] = map[string][]byte{}
	}

	for _, file := range list {
		err := f.edit(file, func(c *content) (bool, error) {
			for key, value := range c.Values {
				shard, err := sharding.ShardOf(k, key)
				if err != nil {
					return false, err
				}
				values[shard][key] = value
			}
			c.Sealed = true
			return true, nil
		})
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

// removeAllBut deletes the files of earlier layouts, and of attempts that have crashed. What it misses only takes space.
func (f files) removeAllBut(keep []string) {
	paths, _ := filepath.Glob(f.path("[0-9][0-9][0-9][0-9][0-9]*.json*"))
	for _, path := range paths {
		name, _, _ := strings.Cut(filepath.Base(path), ".")
		if !slices.Contains(keep, name+".json") {
			_ = os.Remove(path)
		}
	}
}
