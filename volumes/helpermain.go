package volumes

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/volumes/helperrpc"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// The calls that a node makes to its helper. All but methodSave and methodExtract are about the first tree.
const (
	methodExit     = "exit"
	methodMeasure  = "measure"
	methodHasFiles = "has-files"
	methodEmpty    = "empty"
	methodDisarm   = "disarm"
	methodSend     = "send"
	methodSurvey   = "survey"
	methodPass     = "pass"
	methodDiscard  = "discard"
	methodSave     = "save"
	methodExtract  = "extract"
)

// The calls that a helper makes to its node.
const (
	methodAlive    = "alive"
	methodSource   = "source"
	methodProgress = "progress"
	methodPause    = "pause"
	methodResume   = "resume"
	methodWrite    = "write"
	methodRead     = "read"
	methodTolerate = "tolerate"
)

const (
	// progressEvery is how often a helper reports its progress at most.
	progressEvery = 100 * time.Millisecond
	// streamPiece is the most that one call carries of a backup's stream.
	streamPiece = 1 << 20
)

// none is the request or the response of a call that needs none.
type none struct{}

// streamRequest has the trees of a backup as the helper sees them.
type streamRequest struct {
	Trees      []volumecopy.Tree
	PauseLimit time.Duration
}

// InitHelper must be called at the start of main. If the process is the helper of a node, it serves that node
// and exits with it.
func InitHelper() {
	if len(os.Args) != 2 || os.Args[1] != helperArg || os.Getpid() != 1 {
		return
	}

	w := &worker{ready: make(chan struct{})}
	var err error
	w.node, err = helperrpc.Listen(filepath.Join(helperSockets, helperSocket), filepath.Join(helperSockets, nodeSocket), w.handlers())
	if err != nil {
		os.Exit(1)
	}
	close(w.ready)

	_, _ = w.node.Call(context.Background(), methodAlive, nil) // it returns when the node is gone
	os.Exit(0)
}

// worker is the helper's side of the calls.
type worker struct {
	// node is set when ready is closed.
	node  *helperrpc.End
	ready chan struct{}

	mu         sync.Mutex
	unreported volumecopy.Progress
	reportedAt time.Time
}

// Call implements [helperrpc.Caller].
func (w *worker) Call(ctx context.Context, method string, request []byte) ([]byte, error) {
	<-w.ready
	return w.node.Call(ctx, method, request)
}

func (w *worker) handlers() map[string]helperrpc.Handler {
	tree := helperTree(0)
	source := func(ctx context.Context, request []byte) ([]byte, error) { return w.Call(ctx, methodSource, request) }
	receiver := volumecopy.NewReceiver(volumecopy.Config{Dir: tree, Call: source, Progress: w.addProgress})

	return map[string]helperrpc.Handler{
		methodExit:     func(context.Context, []byte) ([]byte, error) { os.Exit(0); return nil, nil },
		methodMeasure:  helperrpc.JSON(func(ctx context.Context, _ none) (*usage, error) { return measureDir(ctx, tree) }),
		methodHasFiles: helperrpc.JSON(func(context.Context, none) (bool, error) { return dirHasFiles(tree) }),
		methodEmpty:    helperrpc.JSON(func(context.Context, none) (none, error) { return none{}, emptyDir(tree) }),
		methodDisarm:   helperrpc.JSON(func(_ context.Context, r disarmRequest) (none, error) { return none{}, disarm(tree, r.Owner) }),
		methodSend:     volumecopy.NewSender(tree).Serve,
		methodSurvey:   helperrpc.JSON(func(ctx context.Context, _ none) (volumecopy.Survey, error) { return receiver.Survey(ctx) }),
		methodDiscard:  helperrpc.JSON(func(ctx context.Context, _ none) (bool, error) { return receiver.DiscardIfDiskFull(ctx) }),
		methodSave:     helperrpc.JSON(w.save),
		methodExtract:  helperrpc.JSON(w.extract),
		methodPass: helperrpc.JSON(func(ctx context.Context, options volumecopy.PassOptions) (none, error) {
			defer w.reportProgress()
			return none{}, receiver.Pass(ctx, options)
		}),
	}
}

// emptyDir removes all that is in a directory.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

func (w *worker) addProgress(done volumecopy.Progress) {
	w.mu.Lock()
	w.unreported.Files += done.Files
	w.unreported.Bytes += done.Bytes
	w.unreported.CopiedBytes += done.CopiedBytes
	isDue := time.Since(w.reportedAt) >= progressEvery
	w.mu.Unlock()

	if isDue {
		w.reportProgress()
	}
}

func (w *worker) reportProgress() {
	w.mu.Lock()
	done := w.unreported
	w.unreported, w.reportedAt = volumecopy.Progress{}, time.Now()
	w.mu.Unlock()

	_, _ = helperrpc.CallJSON[none](context.Background(), w, methodProgress, done) // the work goes on without it
}

func (w *worker) save(ctx context.Context, r streamRequest) (volumecopy.Saved, error) {
	resume := func() error {
		_, err := w.Call(context.Background(), methodResume, nil)
		return err
	}
	pause := func(ctx context.Context) (func() error, error) {
		_, err := w.Call(ctx, methodPause, nil)
		return resume, err
	}
	return volumecopy.Save(ctx, nodeStream{ctx, w}, volumecopy.SaveConfig{
		Trees: r.Trees, Pause: pause, PauseLimit: r.PauseLimit, SpoolDir: helperSpool, Progress: w.addProgress,
	})
}

func (w *worker) extract(ctx context.Context, r streamRequest) (volumecopy.Contents, error) {
	tolerate := func(problem error) { _, _ = w.Call(ctx, methodTolerate, []byte(problem.Error())) } // a lost node fails the next read
	input := bufio.NewReaderSize(nodeStream{ctx, w}, streamPiece)
	return volumecopy.Extract(ctx, input, volumecopy.ExtractConfig{Tree: treeFinder(r.Trees), Tolerate: tolerate, Progress: w.addProgress})
}

// nodeStream is the stream of a backup, which the node reads or writes.
type nodeStream struct {
	ctx  context.Context
	node helperrpc.Caller
}

// Write implements [io.Writer].
func (s nodeStream) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, streamPiece) {
		if _, err := s.node.Call(s.ctx, methodWrite, piece); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Read implements [io.Reader]. An empty response is the end.
func (s nodeStream) Read(p []byte) (int, error) {
	piece, err := s.node.Call(s.ctx, methodRead, strconv.AppendInt(nil, int64(len(p)), 10))
	if err == nil && len(piece) == 0 && len(p) > 0 {
		err = io.EOF
	}
	return copy(p, piece), err
}
