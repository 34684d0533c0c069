package hostnames

import (
	"context"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/scaling/instance/relay"
)

const (
	// repairEvery is the time between two comparisons with the engine while nothing changes.
	repairEvery = 10 * time.Second
	// updatePause keeps two looks at the state apart.
	updatePause = 250 * time.Millisecond
)

// Config describes a node's host names.
type Config struct {
	Node    string
	Cluster routing.Cluster
	// Dir gets the socket for relays. Its parent must keep other users out.
	Dir string
	// ProxyAddress returns the address of an internal port, or "" unless the node's proxy has it open.
	ProxyAddress func(ctx context.Context, port int) string
	// DialListed connects to a port that an instance lists. An error of kind [fsm.Unavailable] concerns its whole node.
	DialListed func(ctx context.Context, i *fsm.Instance, port int) (*net.TCPConn, error)
	// RelayNetworks asks the engine in which networks a group's relay is.
	RelayNetworks func(ctx context.Context, group string) ([]string, error)
	// FailsLocally reports whether an instance of this node fails its traffic check, which the state may not show yet.
	FailsLocally func(id string) bool
	// Stale returns the age of the node's state.
	Stale  func() time.Duration
	Logger *slog.Logger
}

// Service tells the Docker driver which names to provide, and serves their relays.
type Service struct {
	*relay.Server
	cfg       Config
	directory *Directory
}

// New returns a service that does nothing until it runs.
func New(cfg Config) *Service {
	directory := &Directory{
		cluster: cfg.Cluster, proxyAddress: cfg.ProxyAddress, losses: loss.Checker{Logger: cfg.Logger}, results: map[string]map[probed]*probeResult{},
		failsLocally: cfg.FailsLocally, stale: cfg.Stale, log: cfg.Logger,
		node: cfg.Node, dialListed: cfg.DialListed, relayNetworks: cfg.RelayNetworks,
	}
	return &Service{Server: relay.NewServer(cfg.Dir, directory), cfg: cfg, directory: directory}
}

// NetworkOf returns the network of an instance or a run, or "" for none. Only a project's containers depend on it: links
// have their variables.
func (s *Service) NetworkOf(id string) (network string, isRequired bool) {
	state := s.cfg.Cluster.State()
	i, err := state.InstanceOrRun(id)
	if err != nil {
		return "", false
	}

	network, g, _ := networkOf(state, i.Group, i.Release())
	return network, network != "" && g.Project != ""
}

// OwnNames returns the names that stand for an instance itself: those of a group that has only one.
func (s *Service) OwnNames(id string) []string {
	state := s.cfg.Cluster.State()
	i, isInstance := state.Instances.Get(id)
	if !isInstance {
		return nil
	}

	g, exists := state.Groups.Get(i.Group)
	if !exists || g.MaxSize > 1 || g.EveryNode {
		return nil
	}
	return g.HostNames()
}

// Networks returns what the node's containers need now.
func (s *Service) Networks() Networks { return networksOn(s.cfg.Cluster.State(), s.cfg.Node) }

// Run serves relays until ctx ends, and calls update whenever the engine may differ from [Service.Networks].
func (s *Service) Run(ctx context.Context, update func(context.Context) error) {
	defer s.directory.losses.Close()

	var tasks sync.WaitGroup
	defer tasks.Wait()

	tasks.Go(func() { s.follow(ctx) })
	tasks.Go(func() { s.keepUpdated(ctx, update) })

	for isFirst := true; ctx.Err() == nil; isFirst = false {
		if err := s.Serve(ctx); err != nil && isFirst {
			s.cfg.Logger.Warn("containers cannot reach groups by name; will retry", "error", err)
		}
		async.Sleep(ctx, repairEvery)
	}
}

// follow signals each change of the state that can concern names.
func (s *Service) follow(ctx context.Context) {
	for ctx.Err() == nil {
		from := s.cfg.Cluster.State().Index()
		s.directory.changed.Fire()

		for set, err := range s.cfg.Cluster.Watch(ctx, from) {
			if err != nil || set.Reset {
				break
			}
			if slices.ContainsFunc(set.Changes, concernsNames) {
				s.directory.changed.Fire()
			}
		}
		async.Sleep(ctx, updatePause)
	}
}

func concernsNames(c fsm.Change) bool {
	return c.Table == fsm.TableGroups || c.Table == fsm.TableInstances || c.Table == fsm.TableRuns || c.Table == fsm.TableNodes
}

// keepUpdated calls update only with a confirmed state: an old one would take away names that are in use.
func (s *Service) keepUpdated(ctx context.Context, update func(context.Context) error) {
	repair := time.NewTicker(repairEvery)
	defer repair.Stop()

	var last Networks
	var lastFailure string
	for async.Sleep(ctx, updatePause) {
		changed := s.directory.changed.Wait()
		if !s.cfg.Cluster.Confirmed() {
			continue
		}

		if networks := s.Networks(); !reflect.DeepEqual(networks, last) {
			last = networks
			lastFailure = s.logFailure(ctx, update(ctx), lastFailure)
		}

		select {
		case <-changed:
		case <-repair.C:
			last = nil
		case <-ctx.Done():
		}
	}
}

// logFailure logs an error unless it is the one before, and returns its text.
func (s *Service) logFailure(ctx context.Context, err error, before string) string {
	if err == nil || ctx.Err() != nil {
		return ""
	}
	if err.Error() != before {
		s.cfg.Logger.Warn("cannot update the host names of containers; will retry", "error", err)
	}
	return err.Error()
}
