//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// The rows that are written before the clients write without a break, and from then until the backup begins.
const idleRows, busyRows = 5, 10

// restores takes all backup recipes through the restores of one backup.
type restores struct {
	*shop
	stores []*backedUpStore
	// The commands of the page's section "Try a restore". The last two name the group db.
	createKey, save, restore, revert string
}

type backedUpStore struct {
	store
	// saved were acknowledged before the backup began, and concurrent during it. unsaved were sent after its end.
	saved, concurrent, unsaved []string
}

func TestRecipesAreRestored(t *testing.T) {
	skipUnlessSelected(t, "restore")
	r := &restores{shop: startShop(t)}

	commands := strings.Split(strings.TrimSpace(r.sectionOf(backupRecipesPage, "Try a restore")), "\n")
	if len(commands) != 4 {
		t.Fatalf("the page tries a restore with %q", commands)
	}
	r.createKey, r.save, r.restore, r.revert = commands[0], commands[1], commands[2], commands[3]

	for _, phase := range []struct {
		name string
		tier tier.Tier
		run  func()
	}{
		{"the deploys", tier.CI, r.deployOnOneNode},
		{"the backup", tier.CI, r.saveUnderWrites},
		{"the live cluster", tier.CI, r.restoreAndRevert},
		{"a lost machine", tier.Nightly, r.restoreWithoutMachine},
		{"a new cluster", tier.Nightly, r.restoreIntoNewCluster},
		{"a rollback", tier.Nightly, r.rollBackRedis},
		{"new passwords", tier.Nightly, r.restoreWithNewPasswords},
	} {
		if !tier.Includes(phase.tier) {
			continue
		}

		began := time.Now()
		phase.run()
		t.Logf("%s took %s", phase.name, time.Since(began).Round(time.Second))
	}
}

// each calls a function for all stores at once.
func (r *restores) each(what string, do func(*backedUpStore) error) {
	r.t.Helper()
	failures := make([]error, len(r.stores))

	var wg sync.WaitGroup
	for k, st := range r.stores {
		wg.Go(func() {
			if err := do(st); err != nil {
				failures[k] = fmt.Errorf("%s, %s: %w", st.heading, what, err)
			}
		})
	}
	wg.Wait()

	must(r.t, errors.Join(failures...))
}

func (r *restores) storeOf(group string) *backedUpStore {
	for _, st := range r.stores {
		if st.group == group {
			return st
		}
	}
	panic("there is no recipe with the group " + group)
}

// deployOnOneNode puts all volumes on the first node, so that its loss hits every recipe.
func (r *restores) deployOnOneNode() {
	sections := map[string]string{}
	for _, recipe := range backupRecipes {
		sections[recipe.group] = r.sectionOf(backupRecipesPage, recipe.heading)
		r.stores = append(r.stores, &backedUpStore{backupRecipe: recipe, shop: r.shop, password: recipePassword})
	}

	r.sh("paceline node drain n2; paceline node drain n3")
	r.each("the deploy", func(st *backedUpStore) error { return st.deploy(sections[st.group]) })
	r.sh("paceline node undrain n2; paceline node undrain n3")

	r.each("the first rows", func(st *backedUpStore) error {
		_, err := st.writeRows(idleRows)
		return err
	})
}

func (r *restores) saveUnderWrites() {
	r.sh(r.createKey)

	writing, stop := context.WithCancel(r.ctx)
	defer stop()
	var wg sync.WaitGroup
	for _, st := range r.stores {
		wg.Go(func() {
			for async.Sleep(writing, 10*time.Millisecond) {
				_ = st.writeRow() // what fails is not in the ledger
			}
		})
	}

	r.eventually("rows of every client", func() error {
		for _, st := range r.stores {
			if rows := len(st.ledger()); rows < idleRows+busyRows {
				return fmt.Errorf("%s has %d", st.heading, rows)
			}
		}
		return nil
	})
	for _, st := range r.stores {
		st.saved = st.ledger()
	}
	out, err := r.shell(r.save)
	stop()
	wg.Wait()
	must(r.t, err)
	r.t.Log(out)

	r.each("after the backup", func(st *backedUpStore) (err error) {
		st.concurrent = st.ledger()[len(st.saved):]
		r.t.Logf("%s acknowledged %d rows before the backup, and %d during it", st.heading, len(st.saved), len(st.concurrent))
		st.unsaved, err = st.writeRows(3)
		return err
	})
}

// restoreCommand returns the page's command for the volumes of some stores.
func (r *restores) restoreCommand(stores ...*backedUpStore) string {
	var parts []string
	for _, st := range stores {
		parts = append(parts, "volume/"+st.group)
	}
	return strings.Replace(r.restore, "volume/db", strings.Join(parts, ","), 1)
}

// checkRestored expects the rows of the backup, and that later ones survive a restart.
func (r *restores) checkRestored(when string) {
	r.t.Helper()
	r.each(when, func(st *backedUpStore) error {
		st.setLedger(st.saved)
		if err := errors.Join(st.check(st.unsaved...), st.checkOneMoment(st.concurrent)); err != nil {
			return err
		}

		if _, err := st.writeRows(3); err != nil {
			return err
		}
		if _, err := r.shell("paceline group restart " + st.group); err != nil {
			return err
		}
		return st.check(st.unsaved...)
	})
}

func (r *restores) restoreAndRevert() {
	live := map[*backedUpStore][]string{}
	for _, st := range r.stores {
		live[st] = st.ledger()
	}

	r.t.Log(r.sh(r.restoreCommand(r.stores...)))
	r.each("a check that must fail", func(st *backedUpStore) error {
		if st.check() == nil {
			return errors.New("the rows since the backup were not missed")
		}
		return nil
	})
	r.checkRestored("in the live cluster")

	r.each("after a revert", func(st *backedUpStore) error {
		if _, err := r.shell(strings.Replace(r.revert, " db ", " "+st.group+" ", 1)); err != nil {
			return err
		}
		st.setLedger(live[st])
		return st.check()
	})
}

func (r *restores) restoreWithoutMachine() {
	lost := r.nodes[0]
	for _, st := range r.stores {
		if holder := (&database{shop: r.shop, group: st.group}).holder(); holder != lost {
			r.t.Fatalf("the volume of %s has moved to %s", st.group, holder.name)
		}
	}

	r.cutPower(lost)
	must(r.t, os.RemoveAll(r.dataDir(lost)))
	r.awaitDown(lost)

	r.t.Log(r.sh(r.restoreCommand(r.stores...) + " --again"))
	r.checkRestored("after the loss of its machine")
}

func (r *restores) restoreIntoNewCluster() {
	r.replaceMachines()

	whole, _, _ := strings.Cut(r.restore, " --only")
	r.t.Log(r.sh(whole))
	r.checkRestored("in a new cluster")
}

// rollBackRedis runs its restore command in the instance, which does not read the file after its restart.
func (r *restores) rollBackRedis() {
	redis := r.storeOf("redis")
	r.paceline("deploy redis --backup-restore-before-start=false")

	_, err := r.shell(r.restoreCommand(redis) + " --again")
	if err == nil || !strings.Contains(err.Error(), "--load-before-start volume/redis") {
		r.t.Fatalf("an empty Redis was restored: %v", err)
	}
	must(r.t, redis.check())
}

// restoreWithNewPasswords loads dumps that have the earlier passwords of the superusers.
func (r *restores) restoreWithNewPasswords() {
	r.stores = []*backedUpStore{r.storeOf("db"), r.storeOf("mariadb")}
	must(r.t, r.storeOf("db").try(`psql -c "ALTER ROLE shop PASSWORD 'new'"`))

	r.each("the new password", func(st *backedUpStore) error {
		st.password = "new"
		return st.try(fmt.Sprintf(`printf %%s "$PASSWORD" | paceline secret set %s-password; paceline rollout status %[1]s --watch`, st.group))
	})

	r.sh(r.restoreCommand(r.stores...) + " --again")
	r.checkRestored("with a new password")
}
