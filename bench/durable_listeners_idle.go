package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// footprint is the resident memory of a chat, in MiB: of the processes that hold the connections, and of all.
type footprint struct{ entries, all float64 }

// idleChat is a chat whose listeners all use its first proxy, over TLS, and get nothing but their first frame.
type idleChat struct {
	*chatStack
	audience *audience

	before, after footprint
	// These are the CPU time of all processes during idleListening, before the listeners have opened and with them.
	usedWithout, used time.Duration
}

// measureIdleListeners measures by how much both chats grow. They wait at the same time, which halves the run.
func measureIdleListeners(ctx context.Context, o *durableOptions, r *report) error {
	certs, err := newCertificates(o.dir, 1)
	if err != nil {
		return err
	}
	chats, err := o.startChats(ctx, certs)
	if err != nil {
		return err
	}
	defer closeChats(chats)

	if err := pause(ctx, settleMemory); err != nil {
		return err
	}
	var idle []*idleChat
	for _, s := range chats {
		idle = append(idle, &idleChat{chatStack: s})
	}
	err = spread(len(idle), len(idle), func(_, i int) error { return idle[i].measureEmpty(ctx, o) })
	if err != nil {
		return err
	}

	for _, c := range idle {
		began := time.Now()
		if err := c.fill(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		defer c.audience.close()
		o.log("  %s: %d listeners have opened in %.1f s", c.name, idleListeners, time.Since(began).Seconds())
	}

	if err := pause(ctx, settleMemory); err != nil {
		return err
	}
	err = spread(len(idle), len(idle), func(_, i int) error { return idle[i].measure(ctx, o) })
	if err != nil {
		return err
	}

	for _, c := range idle {
		if err := c.wake(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		c.report(o, r)
	}
	return nil
}

func (c *idleChat) measureEmpty(ctx context.Context, o *durableOptions) (err error) {
	c.usedWithout, err = c.cpuDuring(o.profiles, "listeners-none", func() error { return pause(ctx, idleListening) })
	return err
}

func (c *idleChat) fill(ctx context.Context) (err error) {
	if c.before, err = c.footprint(); err != nil {
		return err
	}

	names := make([]string, idleRooms)
	for n := range names {
		names[n] = fmt.Sprint("room-", n)
	}
	c.audience, err = c.gather(ctx, c.fronts[:1], names, idleListeners/idleRooms)
	return err
}

func (c *idleChat) measure(ctx context.Context, o *durableOptions) (err error) {
	c.used, err = c.cpuDuring(o.profiles, "listeners-idle", func() error { return pause(ctx, idleListening) })
	if err != nil {
		return err
	}
	if c.after, err = c.footprint(); err != nil {
		return err
	}

	if debug := c.entries[0].debug; debug != "" {
		return saveHeapProfile(ctx, debug, filepath.Join(o.profiles, "listeners-idle-n1-heap.pprof"))
	}
	return nil
}

// wake posts once in each room, which proves that the measured listeners were connected.
func (c *idleChat) wake(ctx context.Context) error {
	for _, room := range c.audience.rooms {
		if err := errors.Join(room.post(ctx), pause(ctx, wakePause)); err != nil {
			return err
		}
	}
	return c.audience.verify(ctx)
}

func (c *idleChat) report(o *durableOptions, r *report) {
	const toKiBEach = 1024.0 / idleListeners
	r.add(c.name, key{"listeners", "RSS an idle listener, where it is held", "KiB", median}, (c.after.entries-c.before.entries)*toKiBEach)
	r.add(c.name, key{"listeners", "the same, in all processes", "KiB", median}, (c.after.all-c.before.all)*toKiBEach)
	r.add(c.name, key{"listeners", fmt.Sprintf("CPU with %d idle listeners", idleListeners), "ms/s", median}, ms(c.used)/idleListening.Seconds())
	r.add(c.name, key{"listeners", "the part of it that they add", "ms/s", median}, ms(c.used-c.usedWithout)/idleListening.Seconds())
	o.log("  %s: the holders' RSS grew from %.0f to %.0f MiB, and that of all processes from %.0f to %.0f MiB",
		c.name, c.before.entries, c.after.entries, c.before.all, c.after.all)
}

func (s *chatStack) footprint() (f footprint, err error) {
	var entriesErr, allErr error
	f.entries, entriesErr = totalResidentMiB(processIDs(s.entries))
	f.all, allErr = totalResidentMiB(append(processIDs(s.procs), s.instances...))
	return f, errors.Join(entriesErr, allErr)
}

func totalResidentMiB(pids []int) (total float64, err error) {
	for _, pid := range pids {
		size, err := residentMiB(pid)
		if err != nil {
			return 0, err
		}
		total += size
	}
	return total, nil
}
