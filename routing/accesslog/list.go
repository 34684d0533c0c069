package accesslog

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
)

// List returns the newest records of a group that a query selects, newest first. An invalid filter selects nothing.
func (s *Store) List(ctx context.Context, key Key, q client.AccessLogQuery) ([]client.AccessRecord, error) {
	files, buffered := s.snapshot(key)
	search := newSearch(s.cfg.Node, q)
	search.scan(buffered)

	for _, f := range slices.Backward(files) {
		if search.isOver || ctx.Err() != nil {
			break
		}
		if f.first >= search.until {
			continue
		}

		lines, err := os.ReadFile(s.pathOf(key, &f))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // else it has been pruned meanwhile
			return nil, err
		}
		search.scan(lines[:min(int64(len(lines)), f.size)])
	}
	return search.found, ctx.Err()
}

// snapshot returns a group's files and buffer at one moment, so that each record is in exactly one of them.
func (s *Store) snapshot(key Key) (files []file, buffered []byte) {
	s.disk.Lock()
	defer s.disk.Unlock()
	s.readDirectory()
	for _, f := range s.files[key] {
		files = append(files, *f)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.buffers[key]; b != nil {
		buffered = b.lines // later records only append
	}
	return files, buffered
}

// search collects the records of a query, from the newest to the oldest.
type search struct {
	client.AccessLogQuery
	node         string
	since, until int64
	clients      netip.Prefix

	found  []client.AccessRecord
	isOver bool
}

func newSearch(node string, q client.AccessLogQuery) *search {
	s := &search{AccessLogQuery: q, node: node, until: math.MaxInt64}
	if !q.Since.IsZero() {
		s.since = q.Since.UnixNano()
	}
	if !q.Until.IsZero() {
		s.until = q.Until.UnixNano()
	}

	s.clients, _ = netip.ParsePrefix(q.Client)
	if addr, err := netip.ParseAddr(q.Client); err == nil {
		s.clients = netip.PrefixFrom(addr, addr.BitLen())
	}
	return s
}

// scan reads lines backwards. It ignores a last one without its line feed, and damaged ones.
func (s *search) scan(lines []byte) {
	var l line
	for end := bytes.LastIndexByte(lines, '\n'); end >= 0 && !s.isOver; {
		previous := bytes.LastIndexByte(lines[:end], '\n')
		isValid := l.parse(lines[previous+1 : end])
		end = previous

		switch at := l.number(fieldTime); {
		case !isValid || at >= s.until:
		case at < s.since:
			s.isOver = true
		case s.selects(&l):
			s.found = append(s.found, l.record(s.node))
			s.isOver = len(s.found) >= s.Limit
		}
	}
}

func (s *search) selects(l *line) bool {
	if !bytes.HasPrefix(l[fieldStatus], []byte(strings.TrimSuffix(s.Status, "xx"))) || !bytes.HasPrefix(l[fieldPath], []byte(s.Path)) {
		return false
	}
	if s.TraceID != "" && string(l[fieldTrace]) != s.TraceID {
		return false
	}
	if s.Client == "" {
		return true
	}

	addr, _ := netip.ParseAddr(string(l[fieldClient])) // no range contains the zero Addr
	return s.clients.Contains(addr)
}
