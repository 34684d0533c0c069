// Package providertest checks that an implementation of [provider.Provider] keeps its contract.
package providertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

// Check creates, lists and deletes four machines like the request's, in two clusters that must have none.
// It returns the first violation. The machines need not join.
func Check(ctx context.Context, p provider.Provider, like provider.Request) error {
	c := &checker{p: p, like: like}
	for _, step := range []func(context.Context) error{c.empty, c.create, c.deleteNothing, c.cancelled, c.deleteAll} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

type checker struct {
	p    provider.Provider
	like provider.Request
}

// The other cluster's ID begins with ours, and one machine's ID with another's: a match by prefix is a violation.
func (c *checker) own() string   { return c.like.Cluster }
func (c *checker) other() string { return c.like.Cluster + "0" }

func (c *checker) id(suffix string) string { return c.like.ID + suffix }

func (c *checker) empty(ctx context.Context) error {
	return errors.Join(c.expect(ctx, "at first", c.own()), c.expect(ctx, "at first", c.other()))
}

func (c *checker) create(ctx context.Context) error {
	clusters := map[string]string{"1": c.own(), "10": c.own(), "2": c.own(), "3": c.other()}
	failures := make(chan error, len(clusters))

	var wg sync.WaitGroup
	for suffix, cluster := range clusters {
		r := c.like
		r.Cluster = cluster
		r.ID = c.id(suffix)
		wg.Go(func() { failures <- c.p.Create(ctx, r) })
	}
	wg.Wait()
	close(failures)

	for err := range failures {
		if err != nil {
			return fmt.Errorf("concurrent creation: %w", err)
		}
	}
	return c.expectAll(ctx, "after creation")
}

func (c *checker) deleteNothing(ctx context.Context) error {
	if err := c.p.Delete(ctx, c.own(), c.id("9")); err != nil {
		return fmt.Errorf("deleting a machine that never existed: %w", err)
	}
	if err := c.p.Delete(ctx, c.own(), c.id("3")); err != nil {
		return fmt.Errorf("deleting another cluster's machine: %w", err)
	}
	return c.expectAll(ctx, "after deleting machines that the cluster does not have")
}

func (c *checker) cancelled(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	cancel()

	machines, err := c.p.List(ctx, c.own())
	if err == nil && len(machines) != 3 {
		return fmt.Errorf("a cancelled list returns %v and no error", machines)
	}
	return nil
}

func (c *checker) deleteAll(ctx context.Context) error {
	for range 2 {
		if err := c.p.Delete(ctx, c.own(), c.id("1")); err != nil {
			return fmt.Errorf("deleting a machine twice: %w", err)
		}
		if err := c.expect(ctx, "after deleting one", c.own(), "10", "2"); err != nil {
			return err
		}
	}

	err := errors.Join(c.p.Delete(ctx, c.own(), c.id("10")), c.p.Delete(ctx, c.own(), c.id("2")), c.p.Delete(ctx, c.other(), c.id("3")))
	if err != nil {
		return err
	}
	return errors.Join(c.expect(ctx, "at the end", c.own()), c.expect(ctx, "at the end", c.other()))
}

func (c *checker) expectAll(ctx context.Context, when string) error {
	return errors.Join(c.expect(ctx, when, c.own(), "1", "10", "2"), c.expect(ctx, when, c.other(), "3"))
}

// expect compares a cluster's list with the sorted suffixes of IDs.
func (c *checker) expect(ctx context.Context, when, cluster string, suffixes ...string) error {
	got, err := c.p.List(ctx, cluster)
	if err != nil {
		return fmt.Errorf("listing %s: %w", when, err)
	}
	slices.SortFunc(got, func(a, b provider.Machine) int { return cmp.Compare(a.ID, b.ID) })

	var want []provider.Machine
	for _, suffix := range suffixes {
		want = append(want, provider.Machine{ID: c.id(suffix), Pool: c.like.Pool.Name})
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s, cluster %s has %v, want %v", when, cluster, got, want)
	}
	return nil
}
