package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// The rows of the database in its backup, and later.
var (
	savedRows = strings.Repeat("saved ", 20)
	liveRows  = strings.Repeat("live ", 30)
)

const dumpHeader = "header of a dump;"

// program is a database that reads its file when it starts, and serves from memory.
type program struct {
	// restoresFile says that its restore command writes the file, instead of sending the rows to the instance.
	restoresFile bool
	savesOnStop  bool
	// hasFiles says that its group is backed up as files.
	hasFiles bool
	// endsAs is the reason with which it ends by itself after its restore command, without saving.
	endsAs string
	// stopTakes is how long it needs to stop, which its template allows.
	stopTakes time.Duration
	// The faults that it has with the rows of the backup.
	refusesDump, crashesOnDump, ignoresFile bool
	// abortsStop is the reason with which it ends in a stop. If it has these rows in memory, it has saved only a part.
	abortsStop string
}

var (
	postgres = program{savesOnStop: true}
	redis    = program{restoresFile: true, savesOnStop: true}
	sqlite   = program{restoresFile: true}
)

// file is the data of a volume.
type file struct{ written, synced string }

// process is an instance or a run.
type process struct {
	file *file
	rows string
	// stopsAt is set when it is told to stop.
	stopsAt time.Time
}

// hasStopped reports whether a process that is told to stop has had the time for it.
func (p *process) hasStopped(takes time.Duration) bool {
	if p.stopsAt.IsZero() {
		p.stopsAt = time.Now().Add(takes)
	}
	return !time.Now().Before(p.stopsAt)
}

// world is the real planner and the real restore, with a model of the node that has the volume of group db. It runs
// in virtual time.
type world struct {
	securedCluster
	t       *testing.T
	program program
	service *backup.Service
	backup  []byte
	// intercept sees each call of the restore to the cluster, and makes it by calling do.
	intercept func(do func() error) error

	mu          sync.Mutex
	incarnation uint64
	files       map[string]*file    // by the volume's ID
	processes   map[string]*process // by the instance's ID
	launches    int
	freeBytes   *int64
	// isGuarded makes it an error to route to anything but whole rows.
	isGuarded bool
}

// inWorld begins with a backup of savedRows, and an instance that serves liveRows.
func inWorld(t *testing.T, p program, test func(*world)) {
	group := dbGroup
	if p.hasFiles {
		needSavedStream(t)
		group.Group.Backup.Method = fsm.BackupByFiles
	}

	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, program: p, incarnation: 1, files: map[string]*file{}, processes: map[string]*process{}}
		w.securedCluster = securedCluster{Cluster: fsmtest.New(), key: peer.NewSecret()}
		w.intercept = func(do func() error) error { return do() }
		w.service = backup.New(backup.Config{
			Cluster: w, Consoles: w, Volumes: w, Files: w, Log: slog.New(slog.DiscardHandler),
			SpoolDir: t.TempDir(), Free: func() (int64, error) { return 1 << 40, nil },
		})
		template := dbTemplate
		if p.stopTakes > 0 {
			template.Template.Stop = &fsm.Stop{Timeout: fsm.Duration(p.stopTakes)}
		}
		w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, template, group)
		w.Node(fsm.Node{Name: "n1"})

		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() {
			for async.Sleep(ctx, time.Second) {
				w.step()
			}
		})

		w.settle()
		w.write(savedRows)
		var saved bytes.Buffer
		if _, err := w.service.Save(ctx, &saved, client.BackupOptions{}, nil); err != nil {
			t.Fatal(err)
		}
		w.backup = saved.Bytes()
		w.write(liveRows)
		test(w)
	})
}

// settle lets more time pass than the lease of a load.
func (w *world) settle() { async.Sleep(w.t.Context(), 90*time.Second) }

func (w *world) restore(o client.RestoreOptions) (*client.RestoreReport, error) {
	o.RecoveryKey, o.Only = w.key.RecoveryText(), []string{"volume/db"}
	return w.service.Restore(w.t.Context(), bytes.NewReader(w.backup), o, nil)
}

// routed returns the process that gets traffic, or nil.
func (w *world) routed() *process {
	for id, i := range w.State().Instances.All() {
		if i.Serves() && !i.Loading {
			return w.processes[id]
		}
	}
	return nil
}

func (w *world) served() string {
	w.mu.Lock()
	defer w.mu.Unlock()

	if p := w.routed(); p != nil {
		return p.rows
	}
	return "nothing"
}

// write commits rows durably.
func (w *world) write(rows string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	p := w.routed()
	p.rows, *p.file = rows, file{written: rows, synced: rows}
	w.isGuarded = true
}

// cutPower reboots the node. Of what was not synced, three quarters reach the disk, which no dump reveals by its size.
func (w *world) cutPower() {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, f := range w.files {
		if f.written != f.synced {
			f.synced = f.written[:len(f.written)*3/4]
			f.written = f.synced
		}
	}

	w.incarnation++
	w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: w.incarnation, Drivers: []string{"process"}}})
	for id := range w.processes {
		w.end(fsm.InstanceReport{ID: id, State: fsm.Failed, Reason: "the machine was restarted"})
	}
}

// step is one pass of the leader, and one of the node.
func (w *world) step() {
	w.mu.Lock()
	defer w.mu.Unlock()

	planner := scaling.Planner{Term: fsmtest.Term, NewID: func() string {
		w.launches++
		return fmt.Sprintf("i%04d", w.launches)
	}}
	for _, cmd := range planner.Plan(w.State(), w.Now()).Commands() {
		_, _ = w.Cluster.Propose(context.Background(), cmd) // the restore may have changed the state since
	}

	w.followVolumes()
	for id, i := range w.State().Instances.All() {
		w.followInstance(id, i)
	}

	if p := w.routed(); p != nil && w.isGuarded && p.rows != savedRows && p.rows != liveRows {
		w.t.Errorf("clients are served %q", p.rows)
		w.isGuarded = false
	}
}

func (w *world) followVolumes() {
	vs := w.State().AttachedVolumes("db")
	if vs == nil {
		return
	}

	for _, v := range vs.Volumes {
		if v.State == fsm.VolumeCreating {
			w.files[v.ID] = &file{}
			w.Must(fsm.ReportVolumes{Node: "n1", NodeIncarnation: w.incarnation, Reports: []fsm.VolumeReport{{Group: "db", ID: v.ID, Generation: 1}}})
		}
	}

	for _, c := range vs.Copies {
		if c.Deleting {
			w.files[c.ID] = &file{}
		}
	}
}

func (w *world) followInstance(id string, i *fsm.Instance) {
	switch p := w.processes[id]; {
	case i.State == fsm.Planned && len(w.processes) == 0:
		w.start(id)
	case p == nil, i.State == fsm.Running, !p.hasStopped(w.program.stopTakes):
	case w.program.abortsStop != "" && p.rows == savedRows:
		p.file.written = p.rows[:len(p.rows)*3/4]
		w.end(fsm.InstanceReport{ID: id, State: fsm.Stopped, Reason: w.program.abortsStop})
	case w.program.abortsStop != "":
		w.end(fsm.InstanceReport{ID: id, State: fsm.Stopped, Reason: w.program.abortsStop})
	case w.program.savesOnStop:
		p.file.written = p.rows
		fallthrough
	default:
		w.end(fsm.InstanceReport{ID: id, State: fsm.Stopped, Reason: "exit status 0 after 10s"})
	}
}

// launch makes a process on the group's volume, or nil if there is none yet.
func (w *world) launch(id string) *process {
	f := w.files[w.State().AttachedVolumes("db").LoadID()]
	if f == nil {
		return nil
	}

	w.processes[id] = &process{file: f, rows: f.written}
	w.report(fsm.InstanceReport{ID: id, State: fsm.Starting})
	return w.processes[id]
}

func (w *world) start(id string) {
	switch p := w.launch(id); {
	case p == nil:
	case w.program.crashesOnDump && p.rows == savedRows:
		w.end(fsm.InstanceReport{ID: id, State: fsm.Failed, Reason: "exit status 1"})
	case w.program.ignoresFile && p.rows == savedRows:
		p.rows = ""
		fallthrough
	default:
		w.report(fsm.InstanceReport{ID: id, State: fsm.Running, Health: fsm.Healthy, Address: fsmtest.Address})
	}
}

func (w *world) end(r fsm.InstanceReport) {
	delete(w.processes, r.ID)
	w.report(r)
}

func (w *world) report(r fsm.InstanceReport) {
	w.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: w.incarnation, Reports: []fsm.InstanceReport{r}})
}

// Propose has the gate of feature levels, as a real cluster does.
func (w *world) Propose(ctx context.Context, cmd fsm.Command) (res fsm.Result, err error) {
	if err := w.State().CheckLevel(cmd); err != nil {
		return res, err
	}

	err = w.intercept(func() (err error) {
		w.mu.Lock()
		defer w.mu.Unlock()

		res, err = w.Cluster.Propose(ctx, cmd)
		return err
	})
	if err != nil {
		return fsm.Result{}, err
	}
	return res, nil
}

func (w *world) Sync(_ context.Context, n *fsm.Node, _, loadID string) error {
	return w.intercept(func() error {
		w.mu.Lock()
		defer w.mu.Unlock()

		if n.Incarnation != w.incarnation {
			return errors.New("the node has restarted")
		}
		w.files[loadID].synced = w.files[loadID].written
		return nil
	})
}

func (w *world) OpenConsole(ctx context.Context, i *fsm.Instance, _ uint64, req console.Request) (*console.Conn, error) {
	if err := w.intercept(func() error { return nil }); err != nil {
		return nil, err
	}

	near, far := net.Pipe()
	go func() {
		_ = console.Serve(context.WithoutCancel(ctx), console.OverStream(far), func(context.Context) (console.Command, error) {
			input, feed := io.Pipe()
			return &command{world: w, id: i.ID, argv: req.Command, input: input, PipeWriter: feed}, nil
		})
	}()
	return console.OverStream(near), nil
}

// command is the dump or the restore command. Without argv, it is the restore command as a run.
type command struct {
	*io.PipeWriter
	world *world
	id    string
	argv  []string
	input *io.PipeReader
}

func (c *command) CloseInput() error           { return c.PipeWriter.Close() }
func (c *command) Resize(uint16, uint16) error { return nil }
func (c *command) Close()                      { _ = c.input.Close() }

func (c *command) Wait(stdout, _ io.Writer) (console.Exit, error) {
	input, err := io.ReadAll(c.input)
	if err != nil {
		return console.Exit{}, err
	}

	output, code := c.world.run(c.id, c.argv, strings.TrimPrefix(string(input), dumpHeader))
	_, err = io.WriteString(stdout, output)
	return console.Exit{Code: code}, err
}

func (w *world) run(id string, argv []string, rows string) (output string, code int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(argv) == 0 {
		w.launch(id)
		defer func() { w.end(fsm.InstanceReport{ID: id, State: fsm.Stopped, ExitCode: new(code)}) }()
	}

	switch p := w.processes[id]; {
	case p == nil:
		return "", 137
	case len(argv) > 0 && argv[0] == "/dump":
		return dumpHeader + p.rows, 0
	case w.program.refusesDump:
		return "", 3
	case w.program.restoresFile:
		p.file.written = rows
	default:
		p.rows = rows
	}

	if w.program.endsAs != "" {
		w.end(fsm.InstanceReport{ID: id, State: fsm.Failed, Reason: w.program.endsAs})
	}
	return "", 0
}
