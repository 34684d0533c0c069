package volumes

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes/helperrpc"
)

const (
	// helperArg makes the node's binary a helper.
	helperArg = "volume-helper"
	// helperStartTimeout bounds the time between the start of a helper and its first call.
	helperStartTimeout = time.Minute
	// socketsParent is in memory, so that a full disk does not prevent a deletion.
	socketsParent = "/dev/shm"
)

// What a helper sees, beside the directories of [helperTree].
const (
	helperSockets = "/sockets"
	helperSpool   = "/spool"
	nodeSocket    = "node"
	helperSocket  = "helper"
)

// helperTree is the path at which a helper sees the kth of its trees.
func helperTree(k int) string { return "/trees/" + strconv.Itoa(k) }

// helper works on files of other users for a node that is not root. Its process starts with the first call, and again
// after it has died. It exits with the node, so no writer outlives the locks of its job.
type helper struct {
	manager *Manager
	dirs    []driver.HelperDir
	// handlers are those that the process may call.
	handlers map[string]helperrpc.Handler

	mu       sync.Mutex
	process  *helperProcess
	isClosed bool
}

type helperProcess struct {
	end     *helperrpc.End
	sockets string
	stop    func()
	// gone is closed when the process has exited.
	gone <-chan struct{}
}

// newHelper returns a helper that sees some trees. The caller closes it.
func (m *Manager) newHelper(readOnly bool, trees ...string) *helper {
	h := &helper{manager: m, handlers: map[string]helperrpc.Handler{}}
	for k, tree := range trees {
		h.dirs = append(h.dirs, driver.HelperDir{Source: tree, Path: helperTree(k), ReadOnly: readOnly})
	}
	return h
}

// helperDriver returns nil if this node cannot start helpers.
func (m *Manager) helperDriver() driver.HelperDriver {
	d, _ := m.driver(fsm.DriverDocker).(driver.HelperDriver)
	return d
}

// Call implements [helperrpc.Caller]. When it returns, the helper no longer works on the request.
func (h *helper) Call(ctx context.Context, method string, request []byte) ([]byte, error) {
	p, err := h.running(ctx)
	if err != nil {
		return nil, err
	}

	response, err := p.end.Call(ctx, method, request)
	if errors.Is(err, helperrpc.ErrBroken) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.process == p {
			h.endProcess()
		}
	}
	return response, err
}

func (h *helper) running(ctx context.Context) (p *helperProcess, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.isClosed {
		return nil, fsm.Errorf(fsm.Conflict, "", "", "the volume helper is closed")
	}
	if h.process == nil {
		h.process, err = h.start(ctx)
	}
	return h.process, err
}

// Close returns when the process has exited.
func (h *helper) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.isClosed = true
	if h.process != nil {
		h.endProcess()
	}
}

// endProcess needs the mutex. A process that the engine cannot kill is asked to exit.
func (h *helper) endProcess() {
	p := h.process
	h.process = nil

	var asking sync.WaitGroup
	asking.Go(func() { _, _ = p.end.Call(h.manager.life, methodExit, nil) }) // it exits without a response
	p.stop()
	select {
	case <-p.gone:
	case <-h.manager.life.Done():
	}

	p.end.Close()
	asking.Wait()
	_ = os.RemoveAll(p.sockets) // or the next process of the node does
}

func (h *helper) start(ctx context.Context) (*helperProcess, error) {
	sockets, err := h.manager.newSocketDir()
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "", "", "cannot start the volume helper: %v", err)
	}

	p := &helperProcess{sockets: sockets}
	if err := h.connect(ctx, p); err != nil {
		_ = os.RemoveAll(sockets)
		return nil, fmt.Errorf("cannot start the helper for the files of other users: %w", err)
	}
	return p, nil
}

// connect starts a process and waits for its first call, which lasts as long as the process.
func (h *helper) connect(ctx context.Context, p *helperProcess) (err error) {
	alive := make(chan (<-chan struct{}), 1)
	handlers := maps.Clone(h.handlers)
	handlers[methodAlive] = func(ctx context.Context, _ []byte) ([]byte, error) {
		select {
		case alive <- ctx.Done():
			<-ctx.Done()
		default:
		}
		return nil, nil
	}

	p.end, err = helperrpc.Listen(filepath.Join(p.sockets, nodeSocket), filepath.Join(p.sockets, helperSocket), handlers)
	if err != nil {
		return err
	}

	dirs := append([]driver.HelperDir{{Source: p.sockets, Path: helperSockets}}, h.dirs...)
	p.stop, err = h.manager.helperDriver().StartHelper(ctx, []string{helperArg}, dirs)
	if err != nil {
		p.end.Close()
		return err
	}

	select {
	case p.gone = <-alive:
		return nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-time.After(helperStartTimeout):
		err = fsm.Errorf(fsm.Unavailable, "", "", "it did not respond within %s; rootless engines and userns-remap are not supported", helperStartTimeout)
	}
	p.end.Close()
	p.stop()
	return err
}

// newSocketDir makes a directory that only the node's user and root can open. The first call removes those that
// earlier processes of the node have left.
func (m *Manager) newSocketDir() (string, error) {
	prefix := fmt.Sprintf("paceline-helper-%.8x.", sha256.Sum256([]byte(m.store.root)))
	m.socketCleanup.Do(func() {
		left, _ := filepath.Glob(filepath.Join(socketsParent, prefix+"*")) // the pattern is valid
		for _, dir := range left {
			_ = os.RemoveAll(dir)
		}
	})
	return os.MkdirTemp(socketsParent, prefix)
}
