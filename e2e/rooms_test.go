//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	nodeJS   = "/usr/bin/node"
	debianWS = "/usr/share/nodejs/ws"
)

// TestRoomsExample chats in examples/rooms, with a member of each room on each node, while a scale-out moves rooms.
func TestRoomsExample(t *testing.T) {
	full(t)
	chatThroughScaleOut(t, deployRooms(t, "../examples/rooms", "healthCheck: {type: http, path: /healthz, timeout: 10s, grace: 5m}"))
}

func chatThroughScaleOut(t *testing.T, s *installation) {
	owners := func(rooms []*chatRoom) (list []string) {
		for _, r := range rooms {
			shard, err := s.any().LookupKey(t.Context(), "rooms", r.name)
			must(t, err)
			list = append(list, shard.Owner)
		}
		return list
	}

	var rooms []*chatRoom
	for k := range 8 {
		rooms = append(rooms, joinRoom(t, fmt.Sprint("room-", k), s.nodes))
	}
	talk := func() {
		var talking sync.WaitGroup
		for _, r := range rooms {
			talking.Go(r.takeTurns)
		}
		talking.Wait()
		if t.Failed() {
			t.FailNow()
		}
	}

	talk()
	before := owners(rooms)
	s.run("group", "update", "rooms", "--min", "3", "--max", "3")
	eventually(t, 8*settleDeadline, "three owners", func() error {
		talk()
		return wantOwners(s, "rooms", 3)
	})
	talk()

	moved := 0
	for k, owner := range owners(rooms) {
		hasMoved := owner != before[k]
		if hasMoved {
			moved++
		}
		rooms[k].check(hasMoved)
	}
	if moved == 0 {
		t.Error("no room has moved")
	}
	t.Logf("%d of %d rooms moved; the first has %d acknowledged messages", moved, len(rooms), len(rooms[0].acknowledged))
}

// deployRooms starts three nodes, and one instance of the example in a directory, with a health check.
func deployRooms(t *testing.T, example, check string) *installation {
	tier.RequireProgram(t, nodeJS)
	if _, err := os.Stat(debianWS); err != nil {
		t.Skip("needs Debian's node-ws")
	}

	s := install(t, 3)
	s.reachesNewestLevel()
	dir := filepath.Join(s.files, "programs/rooms")
	must(t, os.CopyFS(dir, os.DirFS(example)))
	must(t, os.MkdirAll(dir+"/node_modules", 0o755))
	must(t, exec.Command("cp", "-rL", debianWS, dir+"/node_modules").Run())

	start := s.write("programs/rooms/start", fmt.Sprintf("#!/bin/sh\nexec %s %s/server.js\n", nodeJS, dir))
	s.deploy("rooms", "command: "+start+", "+check, 1, "routeByShard: {key: 'path:2', durable: true}")
	return s
}

// wantOwners fails until so many instances own the shards of a keyspace, and no shard moves.
func wantOwners(s *installation, keyspace string, want int) error {
	shards, err := s.any().ListShards(s.t.Context(), keyspace, client.WithLimit(1000))
	if err != nil {
		return err
	}

	owned := map[string]int{}
	for _, shard := range shards.Items {
		if shard.State != "owned" {
			return fmt.Errorf("shard %d is %s", shard.Shard, shard.State)
		}
		owned[shard.Owner]++
	}
	if len(owned) != want {
		return fmt.Errorf("the owners have %v", owned)
	}
	return nil
}

// chatRoom is a room with the messages whose senders have had their echo.
type chatRoom struct {
	t            *testing.T
	name         string
	members      []*chatMember
	sent         int
	acknowledged []string
}

func joinRoom(t *testing.T, name string, nodes []*node) *chatRoom {
	ctx, cancel := context.WithCancel(t.Context())
	var listening sync.WaitGroup
	t.Cleanup(listening.Wait)
	t.Cleanup(cancel)

	r := &chatRoom{t: t, name: name}
	for _, n := range nodes {
		m := &chatMember{numbers: map[string]int{}}
		r.members = append(r.members, m)
		listening.Go(func() { m.listen(ctx, t, "ws://"+n.traffic()+"/rooms/"+name) })
	}
	return r
}

// takeTurns has each member post a message, which all must get if it is acknowledged. So nobody falls behind the history.
func (r *chatRoom) takeTurns() {
	ctx, cancel := context.WithTimeout(r.t.Context(), 4*settleDeadline)
	defer cancel()
	await := func(holds func() bool) bool {
		for !holds() {
			if !async.Sleep(ctx, requestPause) {
				return false
			}
		}
		return true
	}

	for k, sender := range r.members {
		r.sent++
		text := fmt.Sprintf("%s says %d", r.name, r.sent)
		var conn *websocket.Conn
		if !await(func() bool { conn = sender.socket(); return conn != nil }) {
			r.t.Errorf("member %d cannot connect to %s", k, r.name)
			return
		}

		_ = conn.Write(ctx, websocket.MessageText, []byte(text)) // after an error, the socket closes without an echo
		if !await(func() bool { return sender.has(text) || sender.socket() != conn }) {
			r.t.Errorf("%q gets no echo, and its socket stays open", text)
			return
		}
		if !sender.has(text) {
			continue
		}

		r.acknowledged = append(r.acknowledged, text)
		for k, m := range r.members {
			if !await(func() bool { return m.has(text) }) {
				r.t.Errorf("member %d has missed %q", k, text)
				return
			}
		}
	}
}

// check wants the acknowledged messages numbered in their order, and a move to have made each member connect again.
func (r *chatRoom) check(hasMoved bool) {
	if len(r.acknowledged) < 2*len(r.members) {
		r.t.Errorf("%s has acknowledged only %d of %d messages", r.name, len(r.acknowledged), r.sent)
	}

	for k, m := range r.members {
		m.mu.Lock()
		numbers, connections := maps.Clone(m.numbers), m.connections
		m.mu.Unlock()

		if hasMoved && connections < 2 {
			r.t.Errorf("%s has moved, but member %d has kept its socket", r.name, k)
		}
		last := 0
		for _, text := range r.acknowledged {
			if numbers[text] <= last {
				r.t.Errorf("member %d has %q as number %d, after number %d", k, text, numbers[text], last)
			}
			last = numbers[text]
		}
	}
}

// chatMember is a client that connects again whenever its socket closes.
type chatMember struct {
	mu          sync.Mutex
	conn        *websocket.Conn // nil between connections
	connections int
	numbers     map[string]int // of the messages received, by their text
}

func (m *chatMember) listen(ctx context.Context, t *testing.T, url string) {
	for async.Sleep(ctx, requestPause) {
		conn, _, err := websocket.Dial(ctx, url, nil)
		if err != nil {
			continue
		}

		m.use(conn)
		for err == nil {
			var data []byte
			if _, data, err = conn.Read(ctx); err == nil {
				m.receive(t, data)
			}
		}
		m.use(nil)
		_ = conn.CloseNow()
	}
}

func (m *chatMember) use(conn *websocket.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn = conn
	if conn != nil {
		m.connections++
	}
}

func (m *chatMember) receive(t *testing.T, data []byte) {
	var message struct {
		Number int
		Text   string
	}
	if err := json.Unmarshal(data, &message); err != nil {
		t.Errorf("%q: %v", data, err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if old, isKnown := m.numbers[message.Text]; isKnown && old != message.Number {
		t.Errorf("%q has the numbers %d and %d", message.Text, old, message.Number)
	}
	m.numbers[message.Text] = message.Number
}

func (m *chatMember) socket() *websocket.Conn {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.conn
}

func (m *chatMember) has(text string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.numbers[text] > 0
}
