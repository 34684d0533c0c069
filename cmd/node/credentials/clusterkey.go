package credentials

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// fileKeys holds the node's secrets. It is beside the log: a node that gives up its log
// keeps them. Backups of the data directory should leave the folder out.
const fileKeys = "keys/node.json"

// keptKeys is the content of that file.
type keptKeys struct {
	Own string `json:"own"`
	// Cluster is the newest cluster key, missing while the node has not joined, and
	// Revision that of the key in the cluster's state.
	Cluster  string `json:"cluster,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	// KeyFile and Invitation are digests of what the node got the key by.
	KeyFile    string `json:"keyFile,omitempty"`
	Invitation string `json:"invitation,omitempty"`
}

func readKeys(c *config.Config) (k keptKeys, err error) {
	path := filepath.Join(c.DataDir, fileKeys)
	b, err := os.ReadFile(path) //archtest:ok the node wrote it
	if errors.Is(err, fs.ErrNotExist) {
		return keptKeys{Own: peer.NewSecret().Text()}, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	if err != nil {
		return k, fsm.Errorf(fsm.Invalid, "file", path, "cannot be read: %v", err).
			WithHint("remove the file, then invite this node again with `paceline node invite` on a member, or start it with --cluster-key-file")
	}
	return k, nil
}

func saveKeys(c *config.Config, k keptKeys) error {
	b, err := json.Marshal(k)
	if err != nil {
		return err
	}
	path := filepath.Join(c.DataDir, fileKeys)
	if err = durable.MkdirAll(filepath.Dir(path), 0o700); err == nil {
		err = durable.WriteFile(path, append(b, '\n'))
	}
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "data directory", c.DataDir, "cannot save the node's keys: %v", err).
			WithHint("check that the directory is writable and the disk is not full")
	}
	return nil
}

// ClusterKeys returns the keys that close the ports between nodes, nil for a cluster
// whose ports are open.
//
//	--cluster-key-file ──► that key, unless the cluster has renewed it since
//	a node that has joined ──► the newest key that it knows
//	--insecure, or a log from before there were keys ──► none, unless the node had one
//	a new node, all on this machine ──► the key of this user, made if it is missing
//	a new node that joins nobody ──► a new key
func ClusterKeys(c *config.Config) (*cluster.Keys, error) {
	kept, err := readKeys(c)
	if err != nil {
		return nil, err
	}
	var given *peer.Secret
	local := config.IsLoopback(c.PeerAddr) && config.IsLoopback(c.GossipAddr)
	hasRun, closed := cluster.HasRun(config.RaftDir(c.DataDir))
	switch {
	case c.ClusterKeyFile != "":
		if given, err = readKeyFile(c.ClusterKeyFile); err != nil {
			return nil, err
		}
	case kept.Cluster != "":
	case !closed && (c.Insecure || (local && hasRun)):
		return nil, nil
	case local:
		given, err = userKey()
	}
	if given != nil && kept.KeyFile != digest(given[:]) {
		kept.Cluster, kept.Revision, kept.KeyFile = given.Text(), 0, digest(given[:])
	}
	if kept.Cluster == "" && len(c.Join) > 0 {
		return nil, errors.Join(fsm.Errorf(fsm.Invalid, "cluster key", "", "is missing; without one, anyone who can reach --peer-addr %s would control the cluster", c.PeerAddr).
			WithHint("run `paceline node invite` on a member and pass the invitation to --join, or create a key with `paceline keygen` and start all nodes with the same --cluster-key-file"), err)
	}
	if kept.Cluster == "" {
		kept.Cluster = peer.NewSecret().Text()
	}
	return keysOf(c, kept)
}

// keysOf stores a node's keys and returns them as the cluster needs them.
func keysOf(c *config.Config, kept keptKeys) (*cluster.Keys, error) {
	own, err := peer.ParseKey(kept.Own)
	if err != nil {
		return nil, err
	}
	newest, err := peer.ParseKey(kept.Cluster)
	if err != nil {
		return nil, err
	}
	now := kept
	if hasRun, closed := cluster.HasRun(config.RaftDir(c.DataDir)); hasRun && !closed {
		now.Cluster, now.KeyFile = "", "" // until the cluster is closed, the node can go back
	}
	return &cluster.Keys{
		Own: own, ClusterKey: cluster.ClusterKey{Secret: newest, Revision: kept.Revision}, Shared: kept.KeyFile != "",
		Save: func(newer cluster.ClusterKey) error {
			next := kept
			next.Cluster, next.Revision = newer.Secret.Text(), newer.Revision
			return saveKeys(c, next)
		},
	}, saveKeys(c, now)
}

// digest recognises a secret that was used before.
func digest(secret []byte) string {
	sum := sha256.Sum256(append([]byte("paceline digest"), secret...))
	return hex.EncodeToString(sum[:8])
}
