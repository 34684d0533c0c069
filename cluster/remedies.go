package cluster

// The remedies for a data directory with which a node cannot start. The node cannot know whether the directory has the only
// copy of something, so neither deletes a file.
const (
	// moveRaftAside is for the same node in the same cluster, which rejoins with its store. Without --join, it could found another.
	moveRaftAside = "rename the directory raft in its --data-dir, keep everything else, and start it with a --join that names those nodes"
	// moveDataAside is for another name, key or cluster. The store must go too: it deletes the keyspaces that its cluster lacks.
	moveDataAside = "move everything but volumes/ out of its --data-dir (keep those files, which may have the only copy of some data)"
)
