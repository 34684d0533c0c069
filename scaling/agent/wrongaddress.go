package agent

import (
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxListeners is how many addresses a reason lists.
const maxListeners = 3

// withListeners continues the reason of an instance that has never been healthy. If its check was refused, and the program
// listens elsewhere, it says where: such a program works, and so its log shows nothing.
func (w *worker) withListeners(reason string, check fsm.HealthCheck) string {
	owner, canTell := w.driver.(driver.PortOwner)
	checked, err := netip.ParseAddrPort(checkedAddress(w.rowOrEmpty().Address, check))
	if !canTell || err != nil || !strings.Contains(reason, syscall.ECONNREFUSED.Error()) {
		return reason
	}

	// The program may have opened the right port since the check.
	accepts := func(a netip.AddrPort) bool {
		return a == checked || (a.Port() == checked.Port() && a.Addr().IsUnspecified())
	}
	own := owner.Listeners(w.id)
	if len(own) == 0 || slices.ContainsFunc(own, accepts) {
		return reason
	}

	var names []string
	for _, a := range own[:min(len(own), maxListeners)] {
		names = append(names, a.String())
	}
	return reason + "; " + phrase.ListensElsewhere + " " + strings.Join(names, ", ") + ", not on " + checked.String()
}
