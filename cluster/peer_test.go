package cluster_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// knock sends bytes to a peer port and returns what comes back until the other
// side closes or the time is up.
func knock(t *testing.T, addr string, msg []byte) []byte {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(patience)))
	if _, err := conn.Write(msg); err != nil {
		return nil
	}
	b, _ := io.ReadAll(conn) // a reset is as good as an end
	return b
}

func handshake(version, kind byte, h map[string]any) []byte {
	body, err := json.Marshal(h)
	if err != nil {
		panic(err)
	}
	return append(binary.BigEndian.AppendUint16([]byte{'P', 'L', version, kind}, uint16(len(body))), body...)
}

func TestPeerPortRefuses(t *testing.T) {
	f := running(t, 1)
	addr := f.nodes[0].cfg.PeerAddr
	silent := map[string][]byte{
		"http":            []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"no json":         {'P', 'L', 1, 'c', 0, 3, 'a', 'b', 'c'},
		"too long":        {'P', 'L', 1, 'c', 255, 255},
		"a frame too big": append(handshake(1, 'c', map[string]any{"f": "x"}), 255, 255, 255, 255),
	}
	for what, msg := range silent {
		if got := knock(t, addr, msg); len(got) > 0 && got[0] != 0 {
			t.Errorf("%s: it answers %q", what, got)
		}
	}
	spoken := map[string]struct {
		msg  []byte
		code byte
	}{
		"another cluster": {handshake(1, 'c', map[string]any{"f": "x", "c": "another"}), 1},
		"another name":    {handshake(1, 'r', map[string]any{"f": "x", "t": "n7"}), 2},
		"another version": {handshake(9, 'c', map[string]any{"f": "x"}), 3},
		"another kind":    {handshake(1, 'z', map[string]any{"f": "x"}), 3},
	}
	for what, c := range spoken {
		got := knock(t, addr, c.msg)
		if len(got) < 4 || got[0] != c.code {
			t.Errorf("%s: it answers %q", what, got)
		}
	}
	mustPut(t, f.nodes[0].Cluster, "after")
}

func TestPeerPortSurvivesNonsenseAfterTheHandshake(t *testing.T) {
	f := running(t, 1)
	for _, kind := range []byte{'r', 'c', 'w', 'u'} {
		msg := handshake(1, kind, map[string]any{"f": "x"})
		for i := range 64 {
			msg = append(msg, byte(i*37), byte(i), 0, 0)
		}
		conn, err := net.Dial("tcp", f.nodes[0].cfg.PeerAddr)
		must(t, err)
		if _, err := conn.Write(msg); err != nil {
			t.Fatal(err)
		}
		must(t, conn.Close())
		mustPut(t, f.nodes[0].Cluster, fmt.Sprintf("after-%c", kind))
	}
}

// outsider dials the peer port as one who is no member.
type outsider struct{ net.Listener }

func (outsider) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", string(to), timeout)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(handshake(1, 'r', map[string]any{"f": "x"})); err != nil {
		return nil, err
	}
	var head [3]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, err
	}
	_, err = io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint16(head[1:])))
	return conn, err
}

// No message makes a node take a term that leaves no room for elections.
func TestLastTerm(t *testing.T) {
	f := running(t, 1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	trans := raft.NewNetworkTransport(outsider{l}, 1, patience, io.Discard)
	defer trans.Close()
	const last = ^uint64(0)
	to := raft.ServerAddress(f.nodes[0].cfg.PeerAddr)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("x"), Addr: []byte("x")}
	for what, send := range map[string]func() error{
		"heartbeat": func() error {
			return trans.AppendEntries("n1", to, &raft.AppendEntriesRequest{RPCHeader: header, Term: last}, &raft.AppendEntriesResponse{})
		},
		"append": func() error {
			return trans.AppendEntries("n1", to, &raft.AppendEntriesRequest{RPCHeader: header, Term: last, PrevLogEntry: 1, PrevLogTerm: 1}, &raft.AppendEntriesResponse{})
		},
		"vote": func() error {
			return trans.RequestVote("n1", to, &raft.RequestVoteRequest{RPCHeader: header, Term: last, LeadershipTransfer: true}, &raft.RequestVoteResponse{})
		},
		"snapshot": func() error {
			req := &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax, Term: last}
			return trans.InstallSnapshot("n1", to, req, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
		},
	} {
		if err := send(); err == nil || !strings.Contains(err.Error(), "term") {
			t.Errorf("%s: the answer is %v", what, err)
		}
		if term := f.nodes[0].Status().Term; term > 100 {
			t.Fatalf("%s: the term is %d now", what, term)
		}
	}
	mustPut(t, f.nodes[0].Cluster, "after")
}
