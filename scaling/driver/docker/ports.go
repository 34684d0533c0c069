package docker

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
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

// furtherPorts returns the container's ports to publish beside the main one.
func furtherPorts(s driver.Spec, img image, main int) []int {
	isMain := func(port int) bool { return port == main }
	ports := slices.DeleteFunc(slices.Clone(settingsOf(s).Ports), isMain)
	switch {
	case s.Isolated:
		return nil
	case !s.PublishExposed:
		return ports
	}

	for _, port := range img.exposedTCPPorts() {
		if len(ports) < fsm.MaxContainerPorts && !isMain(port) && !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

func (i image) exposedTCPPorts() (ports []int) {
	for _, text := range i.exposedPorts() {
		if port, err := strconv.ParseUint(text, 10, 16); err == nil && port > 0 {
			ports = append(ports, int(port))
		}
	}
	slices.Sort(ports)
	return ports
}

// takePorts reserves a port of the node for each of a container's, the main one first. The engine is root, and may
// publish a port by a packet filter: it must get none that is in use, or that the node could not open.
func (d *Driver) takePorts(s driver.Spec, img image) (fsm.PublishedPorts, error) {
	main, _ := innerPort(s, img)
	further := furtherPorts(s, img, main)

	var ports fsm.PublishedPorts
	fixed := s.Port
	for _, inner := range slices.Concat([]int{main}, further) {
		port, err := d.ports.TakeAt(s.Host(d.cfg.Host), fixed)
		if err != nil {
			d.releasePorts(ports)
			return nil, err
		}
		ports = append(ports, fsm.PublishedPort{Container: inner, Node: port})
		fixed = 0
	}
	return ports, nil
}

func (d *Driver) releasePorts(ports fsm.PublishedPorts) {
	for _, p := range ports {
		d.ports.Release(p.Node)
	}
}

// publish maps ports of a host to a container.
func publish(req client.ContainerCreateOptions, host string, ports fsm.PublishedPorts) error {
	address, err := net.ResolveIPAddr("ip", host)
	if err != nil { // without an address, the engine would publish on all of them
		return unavailable("cannot publish ports: %v", err)
	}
	ip, _ := netip.AddrFromSlice(address.IP)

	req.Config.ExposedPorts, req.HostConfig.PortBindings = network.PortSet{}, network.PortMap{}
	for _, p := range ports {
		port, err := network.ParsePort(strconv.Itoa(p.Container))
		if err != nil {
			return fsm.Errorf(fsm.Invalid, "container", "", "cannot publish port %d; set another with --container-port", p.Container)
		}
		req.Config.ExposedPorts[port] = struct{}{}
		req.HostConfig.PortBindings[port] = []network.PortBinding{{HostIP: ip.Unmap(), HostPort: strconv.Itoa(p.Node)}}
	}
	return nil
}

// publishedPorts returns the ports of a container in order; nil for none.
func (i inspection) publishedPorts() *fsm.PublishedPorts {
	var ports fsm.PublishedPorts
	for inner, bindings := range i.HostConfig.PortBindings {
		for _, b := range bindings {
			port, _ := strconv.Atoi(b.HostPort) // the driver has written it
			ports = append(ports, fsm.PublishedPort{Container: int(inner.Num()), Node: port})
		}
	}
	if len(ports) == 0 {
		return nil
	}

	slices.SortFunc(ports, func(a, b fsm.PublishedPort) int { return cmp.Compare(a.Container, b.Container) })
	return &ports
}

// portsText names the node's ports, of which one is in use.
func portsText(ports fsm.PublishedPorts) string {
	var texts []string
	for _, p := range ports {
		texts = append(texts, strconv.Itoa(p.Node))
	}
	return strings.Join(texts, " or ")
}
