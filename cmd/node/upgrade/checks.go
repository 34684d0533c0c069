package upgrade

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// maxOldProxies bounds the proxies that keep connections beside the node's.
const maxOldProxies = 4

// readTimeout bounds the wait for the cluster's newest state.
const readTimeout = 2 * time.Second

const hintRestart = "restart the node instead"

// runsInstalled reports whether this process executes the installed file.
func (p *Process) runsInstalled() bool {
	running, err := os.Stat(ownBinary)
	if err != nil {
		return false
	}
	installed, err := os.Stat(p.path)
	return err == nil && os.SameFile(running, installed)
}

// checkProcess refuses an upgrade that this process, or its exit, would spoil.
func (p *Process) checkProcess(r Request) error {
	switch {
	case os.Getpid() == 1:
		return p.refusal("is the first process of its container, which would end with it").WithHint("replace the container instead")
	case p.cfg.UsesPortableDriver(runtime.GOOS):
		return p.refusal("uses the portable driver, whose instances end with it").WithHint(hintRestart)
	case !isUnderSystemd() && !r.Unsupervised:
		return p.refusal("does not run in a systemd unit of Type=notify; another supervisor would take the exit of its old process for a crash").
			WithHint("%s, or pass --unsupervised if it has no supervisor and no container", hintRestart)
	case p.old.count() >= maxOldProxies:
		return p.refusal("still has connections from before %d earlier upgrades", p.old.count()).WithHint("wait until they have ended, or %s", hintRestart)
	}
	return nil
}

// checkVersion refuses an upgrade to another binary than the one that the operator has run.
func (p *Process) checkVersion(r Request, installed string) error {
	if r.Version == installed {
		return nil
	}
	return p.refusal("would run %s, which is version %s, but this command is version %s", p.path, installed, r.Version).
		WithHint("install the new binary at that path, and run the command from there")
}

// checkSuccessor refuses a successor that cannot use the data directory, or after which this process could not.
func (p *Process) checkSuccessor(r Request, hello message) error {
	if err := p.checkVersion(r, hello.Version); err != nil {
		return err
	}
	if hello.Settings != p.settings {
		return p.refusal("has another name, data directory, Raft log store or cluster key file in its configuration now").WithHint(hintRestart)
	}
	return p.checkState(p.Node().Cluster().State(), hello)
}

// checkRecordedLevel is the successor's refusal of a cluster with which it could not serve. The message has the way forward,
// because the predecessor adds its own hint. A directory without a level is left to [Process.checkSuccessor]: it may be another one.
func (p *Process) checkRecordedLevel() error {
	level := cluster.LevelOf(config.RaftDir(p.settings.DataDir))
	if level == 0 || level >= fsm.OldestLevel {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "", "", "the cluster is below feature level %d; upgrade every node to %s and remove any --hold-feature-level first, "+
		"or stop all nodes and start them with this version", fsm.OldestLevel, fsm.OldestRelease)
}

// newestState returns the leader's state, or else this node's. An upgrade may go on with an old one: a successor that cannot
// apply the log fails, and one that moves the port for durable keys has its owners replaced.
func (p *Process) newestState(ctx context.Context) *fsm.State {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	if s, err := p.Node().Cluster().StrongState(ctx); err == nil {
		return s
	}
	return p.Node().Cluster().State()
}

// checkState refuses a successor that does not fit a state of the cluster.
func (p *Process) checkState(s *fsm.State, hello message) error {
	if hello.Level < s.Level() {
		return p.refusal("is at feature level %d, but %s supports only up to %d", s.Level(), p.path, hello.Level).
			WithHint("a cluster cannot be downgraded once its feature level has risen")
	}
	if hello.KeysAddr != p.keysAddr && hasDurableKeys(s) {
		return p.refusal("has another --keys-port or --internal-addr in its configuration now, but instances reach their durable keys at %s", p.keysAddr).
			WithHint(hintRestart)
	}
	return nil
}

func hasDurableKeys(s *fsm.State) bool {
	for _, g := range s.Groups.All() {
		if g.Service.IsDurable() {
			return true
		}
	}
	return false
}

// awaitMoment waits until the node can yield without harm.
func (p *Process) awaitMoment(ctx context.Context, c *Call) error {
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	for last := ""; ; {
		obstacle := p.Node().Obstacle(c.Force, c.DiscardMemory)
		switch {
		case obstacle.Refusal != nil:
			return obstacle.Refusal
		case obstacle.Awaited == "":
			return ctx.Err()
		case obstacle.Awaited != last:
			last = obstacle.Awaited
			c.step("waiting for " + last)
		}

		if !async.Sleep(limited, pollEvery) {
			return fsm.Errorf(fsm.Unavailable, "node", p.settings.Name, "was not upgraded: it has waited up to %s for %s", format.Duration(c.Timeout), last).
				WithHint("try again later, or see --timeout, --force and --discard-memory")
		}
	}
}
