// Package innerprobe is what the agent and the Docker driver agree on to check a container that has no network: the
// driver puts a copy of the node's binary into it, and the agent runs that as an exec check.
package innerprobe

const (
	// Path is where the container has the binary. Started under that name, it makes one check and exits.
	Path = "/.paceline-probe"
	// Variable has the check as JSON. The driver adds the binary only to a container that gets it.
	Variable = "PACELINE_HEALTH_CHECK"
	// PortVariable has the port to check, also where $PORT is not set.
	PortVariable = "PACELINE_HEALTH_PORT"
)
