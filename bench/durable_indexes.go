package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
)

const (
	indexSection = "indexes"
	// indexKeys is how many keys of each kind the loads use.
	indexKeys = 2000
)

// indexedStack is a stack with the entries of orders.
type indexedStack struct {
	*stack
	entries int
	// debug has the addresses at which its nodes serve profiles.
	debug []string
}

// indexBench has the stacks of the section indexes that run throughout. postgres is nil if it is skipped. Idle nodes take CPU
// time too, so any other cluster runs only for its own comparison.
type indexBench struct {
	o               *durableOptions
	r               *report
	large, postgres *indexedStack
}

// measureIndexes compares turns that read pages, declare entries or ask questions with plain ones, with a cluster that has a
// tenth of the entries, and with PostgreSQL. It compares plain turns with those of the last release.
func measureIndexes(ctx context.Context, o *durableOptions, r *report) (err error) {
	b := &indexBench{o: o, r: r}
	if b.large, err = b.startIndexed(ctx, o.keys); err != nil {
		return err
	}
	defer b.large.close()

	if b.postgres, err = b.startPostgres(ctx); err != nil {
		return err
	}
	if b.postgres != nil {
		defer b.postgres.close()
	}

	for _, step := range []func(context.Context) error{b.compareSizes, b.compareWrites, b.comparePlainTurns} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startPostgres returns nil if PostgreSQL is not installed.
func (b *indexBench) startPostgres(ctx context.Context) (_ *indexedStack, err error) {
	programs := findPostgres()
	if programs == "" {
		b.r.notes = append(b.r.notes, "PostgreSQL is skipped, because initdb is missing; on Debian: apt-get install postgresql")
		return nil, nil
	}
	if b.r.env.Systems[peerPostgres], err = versionOf(filepath.Join(programs, "postgres"), "--version"); err != nil {
		return nil, err
	}

	s, err := startPostgresStack(ctx, b.o, programs, b.large.entries)
	if err != nil {
		return nil, err
	}
	return &indexedStack{stack: s, entries: b.large.entries}, nil
}

// startIndexed starts a cluster, and fills it with whole orders that have about so many entries.
func (b *indexBench) startIndexed(ctx context.Context, entries int) (*indexedStack, error) {
	system := b.o.paceline
	system.hasIndexes, system.profiled = true, true
	c, err := startCounterCluster(ctx, &system, b.o.self, b.o.dir)
	if err != nil {
		return nil, err
	}

	s := &indexedStack{stack: &c.stack, entries: entries / entriesOfOrder * entriesOfOrder}
	for _, p := range c.procs {
		s.debug = append(s.debug, p.debug)
		if b.o.profiles == "" { // only the size of the heap is wanted
			p.debug = ""
		}
	}

	if err := s.storeOrders(ctx); err != nil {
		s.close()
		return nil, fmt.Errorf("store %d entries: %w", s.entries, err)
	}
	b.o.log("  %d entries are stored", s.entries)
	return s, nil
}

func (s *indexedStack) storeOrders(ctx context.Context) error {
	err := spread(saturationConns, s.entries/entriesOfOrder, func(client, n int) error {
		_, err := s.count(http.MethodPost, client, orderKey(n)+"?"+strconv.Itoa(s.entries))
		return errors.Join(ctx.Err(), err)
	})
	if err != nil {
		return err
	}

	count, err := s.count(http.MethodGet, 0, counterKey(0)+"?"+countQuery)
	if err == nil && count != int64(s.entries) {
		return fmt.Errorf("the index has %d", count)
	}
	return err
}

// page reads a page through a random key.
func (s *indexedStack) page(client int, query string, user int) ([]byte, error) {
	target := "/counters/" + counterKey(rand.N(indexKeys)) + "?" + query + userName(user)
	page, err := s.fronts[client%len(s.fronts)].send(http.MethodGet, target, "", writeDeadline)
	if count := bytes.Count(page, []byte(`"key"`)); err == nil && count != pageEntries {
		return nil, fmt.Errorf("a page has %d entries", count)
	}
	return page, err
}

// checkPages fails unless both kinds of page have the first user's newest entries.
func (s *indexedStack) checkPages() error {
	if s == nil {
		return nil
	}

	var want []listedEntry
	for k := range pageEntries {
		key, user, created := orderEntry((entriesOfOrder-1-k)*(s.entries/entriesOfOrder), s.entries)
		want = append(want, listedEntry{Key: key, At: [2]any{user, float64(created)}})
	}

	for query, user := range map[string]int{userPageQuery: 0, widePageQuery: 1} {
		var got []listedEntry
		page, err := s.page(0, query, user)
		if err != nil {
			return err
		}
		if json.Unmarshal(page, &got) != nil || !slices.Equal(got, want) {
			return fmt.Errorf("%s has the page %s, and not %v", s.name, page, want)
		}
	}
	return nil
}

// indexLoad is a closed loop on one stack. Loads with the same name share their rows.
type indexLoad struct {
	*indexedStack
	name    string
	clients int
	request func(client int) error
}

// pages returns the load of one client that reads the pages of random users.
func (s *indexedStack) pages(what, query string) *indexLoad {
	if s == nil {
		return nil
	}
	return &indexLoad{s, fmt.Sprintf("%s among %d", what, s.entries), 1, func(client int) error {
		_, err := s.page(client, query, 1+rand.N(s.entries/entriesOfOrder-1))
		return err
	}}
}

// writes returns the load of clients that write random keys with a prefix.
func (s *indexedStack) writes(what, prefix string, clients int) *indexLoad {
	if s == nil {
		return nil
	}
	return &indexLoad{s, fmt.Sprintf("%s c=%d", what, clients), clients, func(client int) error {
		return s.add(client, prefix+strconv.Itoa(rand.N(indexKeys)))
	}}
}

func (l *indexLoad) p50() key { return key{indexSection, l.name + " p50", "ms", median} }
func (l *indexLoad) cpu() key { return key{indexSection, l.name + " CPU", "µs", median} }

// compareSizes measures pages and memory, beside a cluster with a tenth of the entries.
func (b *indexBench) compareSizes(ctx context.Context) error {
	tenth, err := b.startIndexed(ctx, b.o.keys/10)
	if err != nil {
		return err
	}
	defer tenth.close()

	if err := errors.Join(b.large.checkPages(), tenth.checkPages(), b.postgres.checkPages()); err != nil {
		return err
	}
	for _, kind := range []struct{ what, query string }{{"a page of one user", userPageQuery}, {"a page of all users", widePageQuery}} {
		large, small := b.large.pages(kind.what, kind.query), tenth.pages(kind.what, kind.query)
		if err := b.alternate(ctx, large, small, b.postgres.pages(kind.what, kind.query)); err != nil {
			return err
		}
		b.addRatio(kind.what+" p50, to that with a tenth of the entries", large.p50(), small.p50())
	}
	return b.measureMemory(ctx, tenth)
}

// measureMemory compares the two clusters before any other key is written, so what does not grow with the entries cancels out.
func (b *indexBench) measureMemory(ctx context.Context, tenth *indexedStack) error {
	var heap, rss float64
	for sign, s := range map[float64]*indexedStack{1: b.large, -1: tenth} {
		for n, p := range s.procs {
			resident, rssErr := p.rssMiB()
			live, heapErr := (&keyNode{debug: s.debug[n]}).liveHeap(ctx)
			if err := errors.Join(rssErr, heapErr); err != nil {
				return err
			}
			rss += sign * resident * (1 << 20)
			heap += sign * float64(live)
		}
	}

	copies := float64(nodes * (b.large.entries - tenth.entries))
	b.r.add(stackTurns, key{indexSection, fmt.Sprintf("a node's live heap for an entry of %d bytes", entryBytes), "bytes", median}, heap/copies)
	b.r.add(stackTurns, key{indexSection, "a node's RSS for such an entry", "bytes", median}, rss/copies)
	return nil
}

func (b *indexBench) compareWrites(ctx context.Context) error {
	err := errors.Join(
		b.large.writeEach(ctx, "c"), b.large.writeEach(ctx, bookingPrefix), b.large.writeEach(ctx, askerPrefix), b.postgres.writeEach(ctx, bookingPrefix))
	if err != nil {
		return err
	}

	for _, clients := range []int{1, saturationConns} {
		plain := b.large.writes("a plain turn", "c", clients)
		booking := b.large.writes("two entries", bookingPrefix, clients)
		asker := b.large.writes("one question", askerPrefix, clients)
		if err := b.alternate(ctx, plain, booking, asker, b.postgres.writes("two entries", bookingPrefix, clients)); err != nil {
			return err
		}

		b.addRatio(booking.name+" CPU, to a plain turn", booking.cpu(), plain.cpu())
		b.addRatio(asker.name+" p50, to a plain turn", asker.p50(), plain.p50())
	}

	if b.postgres == nil {
		return b.large.verify()
	}
	return verifyStacks([]*stack{b.large.stack, b.postgres.stack})
}

// comparePlainTurns measures turns that use neither entries nor questions, beside an empty cluster of the last release.
func (b *indexBench) comparePlainTurns(ctx context.Context) error {
	binary, err := lastRelease(ctx, "the comparison of plain turns", b.r)
	if binary == "" {
		return err
	}

	c, err := startCounterCluster(ctx, &paceline{path: binary, profiled: b.o.paceline.profiled, hasTurns: true}, b.o.self, b.o.dir)
	if err != nil {
		return err
	}
	defer c.close()

	c.name = baseline
	old := &indexedStack{stack: &c.stack}
	if err := old.writeEach(ctx, "c"); err != nil {
		return err
	}

	const what = "a turn that uses neither"
	if err := b.alternate(ctx, old.writes(what, "c", saturationConns), b.large.writes(what, "c", saturationConns)); err != nil {
		return err
	}
	return old.verify()
}

// writeEach writes each key with a prefix once, so that the passes only change keys.
func (s *indexedStack) writeEach(ctx context.Context, prefix string) error {
	if s == nil {
		return nil
	}
	return spread(saturationConns, indexKeys, func(client, n int) error {
		return errors.Join(ctx.Err(), s.add(client, prefix+strconv.Itoa(n)))
	})
}

// alternate measures loads in short passes, one after the other. It skips those that are nil.
func (b *indexBench) alternate(ctx context.Context, loads ...*indexLoad) error {
	loads = slices.DeleteFunc(loads, func(l *indexLoad) bool { return l == nil })
	for rep := range b.o.reps {
		for turn := range loads {
			l := loads[(turn+rep)%len(loads)]
			if err := errors.Join(ctx.Err(), b.measure(l, rep)); err != nil {
				return fmt.Errorf("%s, %s: %w", l.stack.name, l.name, err)
			}
		}
	}
	return nil
}

func (b *indexBench) measure(l *indexLoad, rep int) error {
	res, used, err := l.pass(b.o, l.name, rep, l.clients, l.request)
	if err != nil {
		return err
	}

	b.o.log("  %s %s: %.0f/s, p50 %.2f ms, CPU %.0f µs", l.stack.name, l.name, res.perSecond(), ms(res.quantile(0.5)), perRequest(used, res.ops))
	b.r.add(l.stack.name, l.p50(), ms(res.quantile(0.5)))
	b.r.add(l.stack.name, l.cpu(), perRequest(used, res.ops))
	if l.clients > 1 {
		b.r.add(l.stack.name, key{indexSection, l.name, "1/s", median}, res.perSecond())
	}
	return nil
}

// addRatio adds a row with the ratio of two rows of turns in each repetition.
func (b *indexBench) addRatio(name string, of, to key) {
	bases := b.r.values[to][stackTurns]
	for rep, value := range b.r.values[of][stackTurns] {
		if bases[rep] > 0 { // on a busy machine, a short pass may complete no request
			b.r.add(stackTurns, key{indexSection, name, "×", median}, value/bases[rep])
		}
	}
}
