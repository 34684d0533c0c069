//go:build linux

package process

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/internal/sys/listeners"
)

// forwarders are the programs that listen for a container, which an instance may have started with "docker run -p".
var forwarders = []string{"docker-proxy", "dockerd", "rootlesskit", "rootlessport", "conmon", "pasta", "pasta.avx2", "slirp4netns"}

// IsPortTaken reports whether a process outside an instance listens at the instance's address. It returns false in any
// doubt, as when the kernel hides the descriptors of one of the instance's processes, or of a forwarder that may have
// created the socket.
func (d *Driver) IsPortTaken(id string) bool {
	i, err := d.get(id)
	if err != nil || i.hasSameListener() {
		return false
	}

	// Between the steps of one search, a socket can close, or pass to a new child.
	first := i.foreignListeners()
	return len(first) > 0 && slices.Equal(first, i.foreignListeners())
}

// Listeners returns the addresses on which an instance's processes listen, sorted. It leaves out those of processes whose
// descriptors the kernel hides.
func (d *Driver) Listeners(id string) (addresses []netip.AddrPort) {
	i, err := d.get(id)
	if err != nil || i.over() {
		return nil
	}

	r := i.record()
	held := map[string]bool{}
	for _, p := range append(leftovers(i.dir, &r), procStat{pid: r.PID}) {
		for _, found := range descriptorsOf(p.pid) {
			held[found.link] = true
		}
	}

	sockets, _ := listeners.Sockets(os.Getpid()) // none is known
	for _, s := range sockets {
		if held[s.Link] {
			addresses = append(addresses, s.AddrPort)
		}
	}
	slices.SortFunc(addresses, netip.AddrPort.Compare)
	return slices.Compact(addresses)
}

// descriptorsOf returns the descriptors of a process that can be read.
func descriptorsOf(pid int) (list []descriptor) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	_ = asOwner(dir, func() error {
		entries, err := os.ReadDir(dir)
		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			link, failure := os.Readlink(path) // it may have been closed
			if errors.Is(failure, fs.ErrPermission) {
				return failure
			}
			list = append(list, descriptor{path: path, link: link})
		}
		return err
	})
	return list
}

// hasSameListener reports whether the descriptor that the last search has found is still open, which saves another search.
func (i *instance) hasSameListener() bool {
	known := i.listener.Load()
	return known != nil && known.isOpen()
}

// isOpen reports whether the descriptor is seen to have its link.
func (d descriptor) isOpen() bool {
	var link string
	_ = asOwner(d.path, func() (err error) { // without a link, the caller searches
		link, err = os.Readlink(d.path)
		return err
	})
	return link == d.link
}

// foreignListeners returns the sockets that accept connections to the instance's address, if it certainly has none of them.
func (i *instance) foreignListeners() []string {
	r := i.record()
	sockets, users := listenersAt(r.Host, r.Port)
	if len(sockets) == 0 || i.over() {
		return nil
	}

	mayHold := func(p procStat) bool {
		found, err := findDescriptor(p.pid, sockets)
		if found != nil {
			i.listener.Store(found)
		}
		return found != nil || err != nil
	}
	if mayHold(procStat{pid: r.PID}) || slices.ContainsFunc(leftovers(i.dir, &r), mayHold) { // the first saves a walk of /proc
		return nil
	}

	mayForward := func(pid int) bool {
		return isForwarder(pid) && mayHaveCreated(pid, users) && mayHold(procStat{pid: pid})
	}
	if slices.ContainsFunc(pids(), mayForward) {
		return nil
	}
	return sockets
}

func isForwarder(pid int) bool {
	name, _ := readProc(fmt.Sprintf("/proc/%d/comm", pid)) // a process that has ended forwards nothing
	return slices.Contains(forwarders, strings.TrimSpace(string(name)))
}

// mayHaveCreated reports whether a process may have created a socket of one of some users. Unlike its descriptors, its user
// is visible to a node without privileges. Any process may have been root before.
func mayHaveCreated(pid int, users []int) bool {
	status, _ := readProc(fmt.Sprintf("/proc/%d/status", pid)) // without it, the user is unknown
	_, rest, isKnown := strings.Cut(string(status), "\nUid:")
	line, _, _ := strings.Cut(rest, "\n")

	isOwn := func(uid int) bool { return uid == 0 || slices.Contains(strings.Fields(line), strconv.Itoa(uid)) }
	return !isKnown || slices.ContainsFunc(users, isOwn)
}

// listenersAt returns the links and the users of the sockets that accept connections to an address; none if that is unknown.
func listenersAt(host string, port int) (links []string, users []int) {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return nil, nil
	}

	sockets, _ := listeners.Sockets(os.Getpid()) // none is known
	for _, s := range sockets {
		isWildcard := s.Addr().IsUnspecified() && (s.Addr().Is6() || address.Is4())
		if int(s.Port()) == port && (isWildcard || s.Addr() == address) {
			links = append(links, s.Link)
			users = append(users, s.UID)
		}
	}
	return links, users
}

// findDescriptor returns a descriptor of a process that has one of some links, or nil.
func findDescriptor(pid int, links []string) (found *descriptor, _ error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	err := asOwner(dir, func() error {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}

		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			link, err := os.Readlink(path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if slices.Contains(links, link) {
				found = &descriptor{path: path, link: link}
				return nil
			}
		}
		return nil
	})
	return found, err
}
