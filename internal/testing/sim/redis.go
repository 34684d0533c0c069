package sim

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/resp"
)

// redisSession is a connection to a Redis server on top of a node's store. The nodes of a run have no ports for clients.
type redisSession struct {
	conn    net.Conn
	unread  []byte
	machine *machine
	epoch   int
	close   func()
}

// dialRedis returns a session with the keyspace selected, or nil.
func (m *machine) dialRedis() *redisSession {
	m.mu.Lock()
	proc, epoch := m.proc, m.epoch
	m.mu.Unlock()
	if proc == nil || !proc.HasStarted() {
		return nil
	}

	server := resp.New(resp.Config{
		Node: m.name, Cluster: proc.Cluster(), Store: proc.Keys().(resp.Store), Commands: resp.NewCommands(), Logger: slog.New(slog.DiscardHandler),
	})
	here, there := net.Pipe()
	listener := make(pipeListener, 1)
	listener <- there

	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = server.Serve(ctx, listener)
	}()

	s := &redisSession{conn: here, machine: m, epoch: epoch}
	s.close = func() {
		_ = here.Close()
		cancel()
		<-ended
	}
	if response, ok := s.ask("AUTH " + keyspace + " any"); !ok || response.Type == redcon.Error {
		s.close()
		return nil
	}
	return s
}

// ask sends commands at once, and returns the response to the last one. A process that has died gives none.
func (s *redisSession) ask(commands ...string) (last redcon.RESP, ok bool) {
	_ = s.conn.SetDeadline(time.Now().Add(opTimeout))
	if _, err := s.conn.Write([]byte(strings.Join(commands, "\r\n") + "\r\n")); err != nil {
		return last, false
	}

	for missing := len(commands); missing > 0; {
		var size int
		if size, last = redcon.ReadNextRESP(s.unread); size > 0 {
			s.unread = s.unread[size:]
			missing--
			continue
		}

		buffer := make([]byte, 1024)
		n, err := s.conn.Read(buffer)
		if err != nil {
			return last, false
		}
		s.unread = append(s.unread, buffer[:n]...)
	}
	return last, s.machine.sameProcess(s.epoch)
}

// exec sends commands as a transaction, with the planted bug if there is one.
func (s *redisSession) exec(commands ...string) (redcon.RESP, bool) {
	block := append(append([]string{"MULTI"}, commands...), "EXEC")
	switch s.machine.w.opt.Bug {
	case BugIgnoredWatch:
		block = append([]string{"UNWATCH"}, block...)
	case BugTornTransaction:
		if len(commands) > 1 {
			return s.askEach(commands)
		}
	}
	return s.ask(block...)
}

// tornGap is the time between the commands of a torn transaction: long enough for other clients to come between.
const tornGap = 50 * time.Millisecond

// askEach sends commands one by one, and joins their responses as EXEC does.
func (s *redisSession) askEach(commands []string) (redcon.RESP, bool) {
	joined := redcon.AppendArray(nil, len(commands))
	for _, command := range commands {
		response, ok := s.ask(command)
		if !ok || response.Type == redcon.Error {
			return response, false
		}
		joined = append(joined, response.Raw...)
		_ = pause(context.Background(), tornGap)
	}

	_, response := redcon.ReadNextRESP(joined)
	return response, true
}

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

// Accept implements [net.Listener].
func (l pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// Close implements [net.Listener].
func (l pipeListener) Close() error {
	close(l)
	return nil
}

// Addr implements [net.Listener].
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
