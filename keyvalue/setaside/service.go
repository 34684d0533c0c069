package setaside

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
)

// The calls between nodes. The first three take a keyspace, and return the copies of it that the node has afterwards.
var (
	callList        = rpc.Call[rpc.Text, []Copy]{Name: "set-aside-list", Timeout: 10 * time.Second}
	callAcknowledge = rpc.Call[rpc.Text, []Copy]{Name: "set-aside-acknowledge", Timeout: changeTimeout}
	callDelete      = rpc.Call[rpc.Text, []Copy]{Name: "set-aside-delete", Timeout: changeTimeout}
	callRead        = rpc.Call[chunkRequest, []byte]{Name: "set-aside-read", Timeout: 30 * time.Second}
)

// changeTimeout bounds an acknowledgement or a deletion, which syncs a file for each shard.
const changeTimeout = 25 * time.Second

// Cluster is what this package needs of the cluster.
type Cluster interface {
	rpc.Cluster
	rpc.Server
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
	StrongState(ctx context.Context) (*fsm.State, error)
	Now() time.Time
}

// Service reaches the copies of all nodes.
type Service struct {
	cluster Cluster
	live    keydiff.Live
}

// Serve lets other nodes reach the copies in a directory, and returns the client.
func Serve(cluster Cluster, dir *Dir, live keydiff.Live) *Service {
	after := func(change func(keyspace string) error) func(context.Context, rpc.Text) ([]Copy, error) {
		return func(_ context.Context, keyspace rpc.Text) ([]Copy, error) {
			if err := dir.Refresh(); err != nil {
				return nil, err
			}

			err := change(string(keyspace))
			isOther := func(c Copy) bool { return keyspace != "" && c.Keyspace != string(keyspace) }
			return slices.DeleteFunc(slices.Clone(dir.List()), isOther), err
		}
	}

	callList.Serve(cluster, after(func(string) error { return nil }))
	callAcknowledge.Serve(cluster, after(dir.Acknowledge))
	callDelete.Serve(cluster, after(dir.Delete))
	callRead.Serve(cluster, func(_ context.Context, req chunkRequest) ([]byte, error) { return dir.readChunk(req) })
	return &Service{cluster, live}
}

// List returns the copies of a keyspace, or with "" all.
func (s *Service) List(ctx context.Context, keyspace string) client.SetAsideList {
	return s.view(callList.Gather(ctx, s.cluster, rpc.Text(keyspace)))
}

// Acknowledge calls [Dir.Acknowledge] on every node, and returns the keyspace's copies.
func (s *Service) Acknowledge(ctx context.Context, keyspace string) client.SetAsideList {
	return s.view(callAcknowledge.Gather(ctx, s.cluster, rpc.Text(keyspace)))
}

// Delete calls [Dir.Delete] on every node, and returns the keyspace's copies that are left.
func (s *Service) Delete(ctx context.Context, keyspace string) client.SetAsideList {
	return s.view(callDelete.Gather(ctx, s.cluster, rpc.Text(keyspace)))
}

func (s *Service) view(byNode map[string][]Copy) client.SetAsideList {
	list := client.SetAsideList{Items: []client.SetAsideCopy{}}
	for node := range s.cluster.State().Nodes.All() {
		copies, hasResponded := byNode[node]
		if !hasResponded {
			list.SilentNodes = append(list.SilentNodes, node)
		}
		for _, c := range copies {
			list.Items = append(list.Items, c.view(node))
		}
	}

	slices.SortStableFunc(list.Items, func(a, b client.SetAsideCopy) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Shard, b.Shard))
	})
	return list
}

// Diff passes on the keys that differ between a keyspace and its copies, and returns the copies that it has compared. chosen is a
// NODE or a NODE/NAME, or "" for all copies that are not acknowledged.
func (s *Service) Diff(ctx context.Context, k *fsm.Keyspace, chosen string, take func(client.SetAsideKey) error) (client.SetAsideList, error) {
	byNode := callList.Gather(ctx, s.cluster, rpc.Text(k.Name))

	var sources []keydiff.Copy
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		byNode[node] = slices.DeleteFunc(byNode[node], func(c Copy) bool { return !isChosen(node, c, chosen) })
		fetch := func(ctx context.Context, req chunkRequest) ([]byte, error) {
			return callRead.Ask(ctx, s.cluster.CallFiles, node, req)
		}
		for _, c := range byNode[node] {
			sources = append(sources, c.source(node, fetch))
		}
	}

	comparison := keydiff.Comparison{Live: s.live, Keyspace: k, Now: s.cluster.Now()}
	err := comparison.Run(ctx, sources, take)
	return s.view(byNode), err
}

func isChosen(node string, c Copy, chosen string) bool {
	switch {
	case c.IsObsolete:
		return false
	case chosen == "":
		return !c.Report.IsAcknowledged
	}
	return chosen == node || chosen == node+"/"+c.Name
}
