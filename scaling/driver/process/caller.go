//go:build linux

package process

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// maxRecentCallers bounds the processes that are searched first.
const maxRecentCallers = 128

// FindCaller implements [driver.CallerFinder]. It finds the process that has the socket, and the instance by that
// process's lineage, which its children, checks and consoles have too.
func (d *Driver) FindCaller(ctx context.Context, from, to netip.AddrPort, isSuspect func(id string) bool) (id string) {
	isLocal := from.Addr().IsLoopback() || from.Addr() == to.Addr()
	ids := d.idsByLineage()
	if !isLocal || !slices.ContainsFunc(slices.Collect(maps.Values(ids)), isSuspect) {
		return ""
	}

	owner, err := socket.OwnerOf(from, to)
	d.callers.firstLookup.Do(func() { // a later failure is a connection that was reset
		if err != nil {
			d.log.Warn("cannot identify a caller of an internal service, so it is admitted; the kernel may lack the module tcp_diag", "error", err)
		}
	})
	if err != nil || owner.Inode == 0 || int(owner.UID) != d.cfg.user().uid {
		return ""
	}

	link := fmt.Sprintf("socket:[%d]", owner.Inode)
	found, isFound := d.callers.findRecent(link)
	if !isFound {
		found, isFound = d.callers.search(ctx, link, ids)
	}

	// Between fork and exec, a process of an instance has copies of the node's own sockets.
	if !isFound || (holder{pid: os.Getpid(), fd: found.fd}).has(link) {
		return ""
	}
	d.callers.remember(found)
	return ids[lockLimit(found.pid)]
}

// idsByLineage includes the instances that are being launched, whose programs can connect before Start returns.
func (d *Driver) idsByLineage() map[uint64]string {
	d.mu.Lock()
	defer d.mu.Unlock()

	ids := make(map[uint64]string, len(d.instances))
	for id, i := range d.instances {
		if lineage := i.lineage.Load(); lineage != 0 && !i.over() {
			ids[lineage] = id
		}
	}
	return ids
}

// holder is a process with the number of one of its descriptors.
type holder struct {
	pid int
	fd  string
}

// has reports whether the descriptor has a link.
func (h holder) has(link string) bool {
	path := fmt.Sprintf("/proc/%d/fd/%s", h.pid, h.fd)
	return descriptor{path: path, link: link}.isOpen()
}

// callers finds the process that has a socket. The kernel keeps no index for that, so it tries the cheapest places first.
type callers struct {
	firstLookup sync.Once

	mu sync.Mutex
	// recent has the last callers, newest first. A program that connects for each request tends to reuse its descriptor.
	recent []holder

	// searching admits one search at a time, which leaves the other processors to the proxy.
	searching chan struct{}
}

func newCallers() *callers { return &callers{searching: make(chan struct{}, 1)} }

func (c *callers) recentHolders() []holder {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.recent)
}

func (c *callers) findRecent(link string) (holder, bool) {
	for _, h := range c.recentHolders() {
		if h.has(link) {
			return h, true
		}
	}
	return holder{}, false
}

func (c *callers) remember(h holder) {
	c.mu.Lock()
	defer c.mu.Unlock()

	others := slices.DeleteFunc(c.recent, func(other holder) bool { return other.pid == h.pid })
	c.recent = slices.Insert(others[:min(len(others), maxRecentCallers-1)], 0, h)
}

// search reads the descriptors of the instances' processes until it finds a socket, beginning with the recent callers.
func (c *callers) search(ctx context.Context, link string, ids map[uint64]string) (holder, bool) {
	select {
	case c.searching <- struct{}{}:
		defer func() { <-c.searching }()
	case <-ctx.Done():
		return holder{}, false
	}

	for pid := range c.candidates {
		if ctx.Err() != nil {
			break
		}
		if ids[lockLimit(pid)] == "" {
			continue
		}

		for _, found := range descriptorsOf(pid) {
			if found.link == link {
				return holder{pid: pid, fd: filepath.Base(found.path)}, true
			}
		}
	}
	return holder{}, false
}

// candidates yields the recent callers, and then the other processes, newest first. It leaves out the node, which has an
// instance's lineage during a fork.
func (c *callers) candidates(yield func(pid int) bool) {
	tried := map[int]bool{os.Getpid(): true}
	for _, h := range c.recentHolders() {
		tried[h.pid] = true
		if !yield(h.pid) {
			return
		}
	}

	for _, pid := range slices.Backward(pids()) {
		if !tried[pid] && !yield(pid) {
			return
		}
	}
}
