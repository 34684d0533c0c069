package fsm

// InternalListener makes a service private: each node opens its port only on loopback and to that node's containers, and no
// public listener routes to it. It requires feature level 11.
type InternalListener struct {
	// Port is the same on every node. If omitted, the cluster allocates one and keeps it.
	Port int `json:"port,omitempty"`
	// Protocol is "http" (the default) or "tcp".
	Protocol string `json:"protocol,omitempty"`
}
