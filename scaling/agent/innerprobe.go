package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/innerprobe"
)

// innerProbeStart is added to the timeout of a check that has to start a program in the container first.
const innerProbeStart = 10 * time.Second

// isCheckedInside reports whether a template's instances have a network check, and no network to make it over.
func isCheckedInside(t *fsm.Template) bool {
	switch t.CheckOrDefault().Type {
	case fsm.CheckHTTP, fsm.CheckTCP, fsm.CheckGRPC:
		return t.CopyOf != "" && t.Driver == fsm.DriverDocker
	}
	return false
}

// withInnerProbe gives an isolated container the check that it is to make on itself.
func withInnerProbe(s driver.Spec, t *fsm.Template) driver.Spec {
	if !isCheckedInside(t) {
		return s
	}

	check, _ := json.Marshal(t.CheckOrDefault()) // a template always encodes
	env := map[string]string{}
	maps.Copy(env, s.Environment)
	env[innerprobe.Variable] = string(check)
	s.Environment = env
	return s
}

// reachableCheck returns the check that the node makes of a template's instance.
func reachableCheck(c fsm.HealthCheck, t *fsm.Template) fsm.HealthCheck {
	if isCheckedInside(t) {
		c.Type, c.Command = fsm.CheckExec, []string{innerprobe.Path}
		c.Timeout += fsm.Duration(innerProbeStart)
	}
	return c
}

// InitProbe must be called at the start of main. If the process is the health check of a container without a
// network, it makes that check and exits.
func InitProbe() {
	if os.Args[0] != innerprobe.Path {
		return
	}

	if err := probeOwnPort(os.Getenv(innerprobe.Variable), os.Getenv(innerprobe.PortVariable)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func probeOwnPort(check, port string) error {
	var c fsm.HealthCheck
	if err := json.Unmarshal([]byte(check), &c); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout.Std())
	defer cancel()

	_, err := newProber().ask(ctx, net.JoinHostPort("127.0.0.1", port), c, false)
	return withPort(err, "port "+port)
}
