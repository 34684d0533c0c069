package portstream

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	maxRequest = 256
	// requestTimeout bounds the time from a stream's handshake to the response.
	requestTimeout = 5 * time.Second
	// A node whose state does not list a port looks again a few times, because the other node's state may be newer.
	stateRetries    = 10
	stateRetryPause = 100 * time.Millisecond
)

var errNotListed = errors.New("this node has no instance that lists the port")

// request is the first line of a stream. Nodes of different releases exchange it, so fields may only be added.
type request struct {
	Instance string `json:"instance"`
	Port     int    `json:"port"`
}

// Serve takes over a stream from another node, and connects it to the container that it names.
func (s *Streams) Serve(stream net.Conn) {
	if !s.acquire(&s.accepted, "") {
		_ = stream.Close()
		return
	}

	end := func() {
		_ = stream.Close()
		s.release(&s.accepted, "")
	}
	isStarted := s.tasks.Go(func() {
		defer end()
		if err := s.serve(stream); err != nil {
			s.cfg.Logger.Debug("refused a connection to an undeclared port", "error", err)
		}
	})
	if !isStarted {
		end()
	}
}

func (s *Streams) serve(stream net.Conn) error {
	ctx, cancel := context.WithTimeout(s.life, requestTimeout)
	defer cancel()
	keepOpen := context.AfterFunc(ctx, func() { _ = stream.Close() })

	req, err := readRequest(stream)
	if err != nil {
		return err
	}
	if !s.awaitListing(ctx, req) {
		return errNotListed
	}

	if !s.acquire(&s.perInstance, req.Instance) {
		return errTooMany
	}
	defer s.release(&s.perInstance, req.Instance)

	socket, err := s.cfg.DialInstance(ctx, req.Instance, req.Port)
	if err != nil {
		return err
	}

	// If the response cannot be sent, or time has run out, the stream is broken, and the link resets the socket.
	_, _ = stream.Write([]byte{1})
	keepOpen()
	newLink(socket, stream).carry(s.life)
	return nil
}

func readRequest(stream net.Conn) (req request, _ error) {
	line, err := bufio.NewReader(io.LimitReader(stream, maxRequest)).ReadBytes('\n') // nothing follows before the response
	if err != nil {
		return req, err
	}

	err = json.Unmarshal(line, &req)
	return req, err
}

// awaitListing reports whether a request is for a listed port. It needs no leader, because this node wrote the list.
func (s *Streams) awaitListing(ctx context.Context, req request) bool {
	for range stateRetries {
		if s.isListed(req) || !async.Sleep(ctx, stateRetryPause) {
			break
		}
	}
	return s.isListed(req)
}

func (s *Streams) isListed(req request) bool {
	state := s.cfg.Cluster.State()
	i, _ := state.Instances.Get(req.Instance)
	if _, isRouted := i.Endpoint(); !isRouted || i.Node != s.cfg.Node {
		return false
	}

	g, exists := state.Groups.Get(i.Group)
	return exists && g.AllPorts && slices.Contains(i.ListeningPorts(), req.Port)
}
