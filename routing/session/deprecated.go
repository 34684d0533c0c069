package session

// Watched is what [NewKeeper] needs of the cluster.
//
// Deprecated: Use [Cluster].
type Watched = Cluster
