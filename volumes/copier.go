package volumes

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes/helperrpc"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// spoolDir lies beside the data, on its disk.
const spoolDir = "spool"

// Copier runs package volumecopy on the directories of one group: in this process, or in a helper if the files may be
// another user's.
type Copier struct {
	manager   *Manager
	set       *fsm.VolumeSet
	hasHelper bool
}

// CopierOf returns the copier for the volumes of a set.
func (m *Manager) CopierOf(vs *fsm.VolumeSet) Copier {
	uid, _, isChosenByNode := m.InstanceOwner(fsm.DriverDocker)
	mayBeOthers := vs.KeepsOwners || !isChosenByNode || uid != os.Geteuid()
	isOfContainer := slices.ContainsFunc(vs.Volumes, func(v fsm.Volume) bool { return DriverOf(v) == fsm.DriverDocker })
	return Copier{manager: m, set: vs, hasHelper: m.cfg.NeedsHelpers && m.helperDriver() != nil && isOfContainer && mayBeOthers}
}

// InstanceOwner returns the user whose files of a volume become those of another node's instance user; nil if
// they keep their numeric owners.
func (c Copier) InstanceOwner(name string) *volumecopy.Owner {
	v, _ := c.set.Volume(name)
	uid, gid, isChosenByNode := c.manager.InstanceOwner(DriverOf(v))
	if !isChosenByNode || (c.set.KeepsOwners && DriverOf(v) == fsm.DriverDocker) {
		return nil
	}
	return &volumecopy.Owner{UID: uint32(uid), GID: uint32(gid)}
}

// Sender is a [volumecopy.Sender].
type Sender interface {
	Serve(ctx context.Context, message []byte) ([]byte, error)
	Close()
}

// NewSender returns the sender of a directory.
func (c Copier) NewSender(id Identity) Sender {
	dir := c.manager.store.DataDir(id)
	if !c.hasHelper {
		return volumecopy.NewSender(dir)
	}
	return helperSender{c.manager.newHelper(true, dir)}
}

type helperSender struct{ *helper }

// Serve implements [Sender].
func (s helperSender) Serve(ctx context.Context, message []byte) ([]byte, error) {
	return s.Call(ctx, methodSend, message)
}

// Receiver is a [volumecopy.Receiver] that may be in a helper.
type Receiver struct {
	// own also knows the free space for one that is.
	own    *volumecopy.Receiver
	helper *helper
	id     Identity
}

// NewReceiver returns the receiver of a directory. Nothing writes to that any more once it is closed.
func (c Copier) NewReceiver(id Identity, cfg volumecopy.Config) *Receiver {
	cfg.Dir = c.manager.store.DataDir(id)
	r := &Receiver{own: volumecopy.NewReceiver(cfg), id: id}
	if c.hasHelper {
		r.helper = c.manager.newHelper(false, cfg.Dir)
		r.helper.handlers[methodSource] = cfg.Call
		r.helper.handlers[methodProgress] = progressHandler(cfg.Progress)
	}
	return r
}

func progressHandler(report func(volumecopy.Progress)) helperrpc.Handler {
	return helperrpc.JSON(func(_ context.Context, done volumecopy.Progress) (none, error) {
		report(done)
		return none{}, nil
	})
}

// Survey is [volumecopy.Receiver.Survey].
func (r *Receiver) Survey(ctx context.Context) (volumecopy.Survey, error) {
	if r.helper == nil {
		return r.own.Survey(ctx)
	}
	return helperrpc.CallJSON[volumecopy.Survey](ctx, r.helper, methodSurvey, none{})
}

// CheckSpace is [volumecopy.Receiver.CheckSpace].
func (r *Receiver) CheckSpace(need volumecopy.Space) error { return r.own.CheckSpace(need) }

// Pass is [volumecopy.Receiver.Pass].
func (r *Receiver) Pass(ctx context.Context, options volumecopy.PassOptions) error {
	if r.helper == nil {
		return r.own.Pass(ctx, options)
	}

	_, err := helperrpc.CallJSON[none](ctx, r.helper, methodPass, options)
	if err != nil || !options.Final {
		return err
	}
	return r.helper.list(ctx, r.id) // the marker says whether the copy has files
}

// DiscardIfDiskFull is [volumecopy.Receiver.DiscardIfDiskFull].
func (r *Receiver) DiscardIfDiskFull(ctx context.Context) (bool, error) {
	if r.helper == nil {
		return r.own.DiscardIfDiskFull(ctx)
	}
	return helperrpc.CallJSON[bool](ctx, r.helper, methodDiscard, none{})
}

// Close ends the helper.
func (r *Receiver) Close() {
	if r.helper != nil {
		r.helper.Close()
	}
}

// trees returns some directories as this process sees them, or as a helper does that has them in this order.
func (c Copier) trees(ids []Identity) (trees []volumecopy.Tree, dirs []string) {
	for k, id := range ids {
		tree := volumecopy.Tree{Name: id.Name, Dir: c.manager.store.DataDir(id), InstanceOwner: c.InstanceOwner(id.Name)}
		dirs = append(dirs, tree.Dir)
		if c.hasHelper {
			tree.Dir = helperTree(k)
		}
		trees = append(trees, tree)
	}
	return trees, dirs
}

// treeFinder returns a [volumecopy.ExtractConfig.Tree] that skips all but some trees.
func treeFinder(trees []volumecopy.Tree) func(name string) (volumecopy.Tree, error) {
	return func(name string) (volumecopy.Tree, error) {
		k := slices.IndexFunc(trees, func(t volumecopy.Tree) bool { return t.Name == name })
		if k < 0 {
			return volumecopy.Tree{Name: name}, nil
		}
		return trees[k], nil
	}
}

// Save is [volumecopy.Save] of some directories. It sets the trees and the spool of cfg.
func (c Copier) Save(ctx context.Context, w io.Writer, ids []Identity, cfg volumecopy.SaveConfig) (volumecopy.Saved, error) {
	trees, dirs := c.trees(ids)
	if !c.hasHelper {
		cfg.Trees, cfg.SpoolDir = trees, c.manager.store.root
		return volumecopy.Save(ctx, w, cfg)
	}

	spool := filepath.Join(c.manager.store.dirOf(ids[0]), spoolDir)
	if err := os.Mkdir(spool, modeClosed); err != nil && !errors.Is(err, os.ErrExist) {
		return volumecopy.Saved{}, err
	}
	c.manager.ListClosed(ctx, ids...)

	pause := &heldPause{begin: func() (func() error, error) { return cfg.Pause(ctx) }}
	defer pause.end() //nolint:errcheck // only a helper that has failed leaves it to this call

	h := c.manager.newHelper(true, dirs...)
	defer h.Close()
	h.dirs = append(h.dirs, driver.HelperDir{Source: spool, Path: helperSpool})
	h.handlers[methodProgress] = progressHandler(cfg.Progress)
	h.handlers[methodPause] = func(context.Context, []byte) ([]byte, error) { return nil, pause.start() }
	h.handlers[methodResume] = func(context.Context, []byte) ([]byte, error) { return nil, pause.end() }
	h.handlers[methodWrite] = func(_ context.Context, piece []byte) ([]byte, error) {
		_, err := w.Write(piece)
		return nil, err
	}
	return helperrpc.CallJSON[volumecopy.Saved](ctx, h, methodSave, streamRequest{Trees: trees, PauseLimit: cfg.PauseLimit})
}

// heldPause is a pause that the node holds for a helper, and ends once.
type heldPause struct {
	begin func() (resume func() error, err error)

	mu     sync.Mutex
	resume func() error
}

func (p *heldPause) start() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	resume, err := p.begin()
	if err == nil {
		p.resume = resume
	}
	return err
}

func (p *heldPause) end() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	resume := p.resume
	p.resume = nil
	if resume == nil {
		return nil
	}
	return resume()
}

// Extract is [volumecopy.Extract] into some directories, and skips the stream's other trees. cfg needs Tolerate and Progress.
func (c Copier) Extract(ctx context.Context, r io.Reader, ids []Identity, cfg volumecopy.ExtractConfig) error {
	trees, dirs := c.trees(ids)
	if !c.hasHelper {
		cfg.Tree = treeFinder(trees)
		_, err := volumecopy.Extract(ctx, r, cfg)
		return err
	}

	h := c.manager.newHelper(false, dirs...)
	h.handlers[methodProgress] = progressHandler(cfg.Progress)
	h.handlers[methodRead] = readHandler(r)
	h.handlers[methodTolerate] = func(_ context.Context, problem []byte) ([]byte, error) {
		cfg.Tolerate(errors.New(string(problem)))
		return nil, nil
	}
	_, err := helperrpc.CallJSON[volumecopy.Contents](ctx, h, methodExtract, streamRequest{Trees: trees})
	h.Close()

	if err == nil {
		c.manager.ListClosed(ctx, ids...)
	}
	return err
}

// readHandler responds with at most the number of bytes that a request names, and with none only at the end.
func readHandler(r io.Reader) helperrpc.Handler {
	return func(_ context.Context, request []byte) ([]byte, error) {
		size, err := strconv.ParseUint(string(request), 10, 31)
		if err != nil {
			return nil, err
		}

		piece := make([]byte, min(size, streamPiece))
		n, err := io.ReadAtLeast(r, piece, min(len(piece), 1))
		if err == io.EOF { //nolint:errorlint // a reader returns it unwrapped, and a wrapped one is a failure
			return nil, nil
		}
		return piece[:n], err
	}
}
