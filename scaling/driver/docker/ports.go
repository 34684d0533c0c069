package docker

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// defaultPort is $PORT in a container if neither its template nor its image names one.
const defaultPort = 8080

// exposedPorts lists the ports of an image's EXPOSE in order, TCP ports without their protocol.
func (i image) exposedPorts() (ports []string) {
	if i.Config == nil {
		return nil
	}

	for port := range i.Config.ExposedPorts {
		ports = append(ports, strings.TrimSuffix(port, "/tcp"))
	}
	slices.Sort(ports)
	return ports
}

// innerPort returns the container's port to publish, and its [driver.Status.PortName].
func innerPort(s driver.Spec, img image) (port int, name string) {
	exposed := img.exposedPorts()
	only := 0
	if len(exposed) == 1 {
		only, _ = strconv.Atoi(exposed[0]) // 0 for a UDP port
	}
	port = cmp.Or(s.ContainerPort, s.Port, only, defaultPort)

	exposes := ""
	if len(exposed) > 0 && port != only {
		exposes = fmt.Sprintf("the image exposes %.100s; ", strings.Join(exposed, ", "))
	}
	return port, fmt.Sprintf("container port %d (%sset another with --container-port)", port, exposes)
}
