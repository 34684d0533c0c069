package machines

import (
	"net/netip"

	"github.com/pacelinehq/paceline/cmd/cli/ssh"
)

var (
	Steps     = steps
	NodePorts = nodePorts
)

// FindBinary returns the checksum of the binary for a platform.
func (o *Operator) FindBinary(platform string) (sum string, err error) {
	b, err := o.findBinary(platform)
	if err != nil {
		return "", err
	}
	return b.sum, nil
}

// ChooseAddresses returns the addresses of new machines. Each is given as its target's host, followed by the addresses of its interfaces.
func ChooseAddresses(hosts [][]string) ([]netip.Addr, error) {
	var all []*machine
	for _, host := range hosts {
		m := &machine{target: ssh.Target{Host: host[0]}, facts: &facts{}}
		for _, address := range host[1:] {
			m.addresses = append(m.addresses, netip.MustParseAddr(address))
		}
		all = append(all, m)
	}

	err := chooseAddresses(all, nil, nil)
	return addressesOf(all), err
}
