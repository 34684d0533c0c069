package volumebackup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes"
)

// How long the volumes' node may make no progress. A restore ends with a sync, which reports none.
const (
	savePatience    = 5 * time.Minute
	restorePatience = 15 * time.Minute
)

// SaveFiles writes the files of a group to w, as of one moment, and returns how long their writers were paused, and
// the names of the volumes without data. The files are of the volumes and the version that the saved state has; now
// says where these are. A call of w that blocks may outlast this one.
func (s *Service) SaveFiles(ctx context.Context, w io.Writer, saved, now *fsm.State, group string) (paused time.Duration, empty []string, err error) {
	g, errGroup := saved.Groups.Lookup(group)
	vs, errSet := saved.VolumeSets.Lookup(group)
	if err := cmp.Or(errGroup, errSet); err != nil {
		return 0, nil, err
	}

	isHeldForSecret := vs.HeldFor != nil && vs.Healthy.SameVersion(g.Release())
	if vs.Held != "" && !isHeldForSecret { // a restore would start the version that the hold keeps from the files
		return 0, nil, fsm.Errorf(fsm.Conflict, "group", group, "is held: %s", vs.Held).WithHint("deploy the version that fits the data, and save it again")
	}

	req := request{Group: group, Index: now.Index(), Versions: []fsm.Release{g.Release(), vs.Healthy, saved.VolumeUseOf(group).By}}
	for _, name := range saved.GuestsOf(group) {
		guest, _ := saved.Groups.Get(name)
		req.Versions = append(req.Versions, guest.Release(), vs.HealthyOf(name), saved.VolumeUseOf(name).By)
	}

	present, _ := now.VolumeSets.Get(group)
	for _, v := range vs.Attached() {
		current, _ := present.Volume(v.Name)
		switch {
		case !v.MayHaveData():
		case current.ID != v.ID:
			return 0, nil, errReplaced(vs.Title(v.Name))
		default:
			req.Volumes = append(req.Volumes, volumes.IdentityOf(group, current))
		}
	}

	res, err := s.ask(ctx, now, req, savePatience, console.Streams{Stdout: w})
	return res.Paused, res.Empty, err
}

// RestoreFiles fills the volumes that await files in st, and returns when they are whole and synced. It skips saved
// volumes that the group does not mount. dropped describes the owners and attributes that the node could not set, if
// any. A call of r that blocks may outlast this one.
func (s *Service) RestoreFiles(ctx context.Context, r io.Reader, st *fsm.State, group string) (dropped string, err error) {
	req := request{Restore: true, Group: group, Index: st.Index()}
	for _, v := range st.AttachedVolumes(group).Attached() {
		req.Volumes = append(req.Volumes, volumes.IdentityOf(group, v))
	}

	res, err := s.ask(ctx, st, req, restorePatience, console.Streams{Stdin: r, Stdout: io.Discard})
	if res.Dropped > 1 {
		return fmt.Sprintf("%s, and %d more", res.FirstDropped, res.Dropped-1), err
	}
	return res.FirstDropped, err
}

func (s *Service) ask(ctx context.Context, st *fsm.State, req request, patience time.Duration, streams console.Streams) (result, error) {
	vs, err := st.VolumeSets.Lookup(req.Group)
	if err != nil {
		return result{}, err
	}
	if n, isMember := st.Nodes.Get(vs.Node); !isMember || n.State == fsm.NodeStateDown {
		return result{}, fsm.Errorf(fsm.Unavailable, "group", req.Group, "has its volumes on node %s, which is down", vs.Node)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(patience, func() { cancel(fmt.Errorf("node %s has made no progress for %s", vs.Node, patience)) })
	defer stall.Stop()

	conn, err := s.open(ctx, vs.Node, req)
	if err != nil {
		return result{}, err
	}

	var last []byte
	streams.Stderr = writerFunc(func(b []byte) (int, error) {
		stall.Reset(patience)
		last = bytes.Clone(b)
		return len(b), nil
	})
	out := streams.Stdout
	streams.Stdout = writerFunc(func(b []byte) (int, error) {
		stall.Stop() // a slow target is not the node's fault
		defer stall.Reset(patience)
		return out.Write(b)
	})

	if _, err := console.Join(ctx, conn, streams); err != nil {
		return result{}, errOfNode(vs.Node, err)
	}

	var res result
	if json.Unmarshal(last, &res) != nil {
		return res, fmt.Errorf("node %s has sent no result", vs.Node)
	}
	return res, nil
}

func (s *Service) open(ctx context.Context, node string, req request) (*console.Conn, error) {
	stream, err := s.dial(ctx, node)
	if err != nil {
		return nil, err
	}

	conn := console.OverStream(stream)
	defer context.AfterFunc(ctx, conn.Close)()
	if err := conn.WriteJSON(console.KindOpen, req); err != nil {
		conn.Close()
		return nil, errOfNode(node, err)
	}
	return conn, nil
}

func (s *Service) dial(ctx context.Context, node string) (net.Conn, error) {
	if node != s.cfg.Node {
		return s.cfg.Cluster.DialVolumeStream(ctx, node)
	}

	near, far := net.Pipe()
	s.accept(far)
	return near, nil
}

// errOfNode gives the failure of a node its hint back, and names the node whose connection was lost.
func errOfNode(node string, err error) error {
	if f, is := errors.AsType[*console.Failure](err); is {
		return &fsm.Error{Kind: f.Code, Message: f.Detail, Hint: f.Hint}
	}
	if errors.Is(err, console.ErrLost) {
		return fmt.Errorf("node %s: %w", node, err)
	}
	return err
}

type writerFunc func([]byte) (int, error)

// Write implements [io.Writer].
func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
