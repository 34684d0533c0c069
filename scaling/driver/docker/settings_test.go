//go:build linux

package docker_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// derive returns an image of our binary with another configuration.
func derive(t *testing.T, suffix, config string) string {
	container, image := own+"-"+suffix, own+"/"+suffix
	_, err := ask("POST", "/containers/create?name="+container, fmt.Appendf(nil, `{"Image":"%s/app","Cmd":["none"]}`, own))
	must(t, err)
	defer func() { _, _ = ask("DELETE", "/containers/"+container, nil) }()

	query := url.Values{"container": {container}, "repo": {image}}
	_, err = ask("POST", "/commit?"+query.Encode(), []byte(config))
	must(t, err)
	t.Cleanup(func() { _, _ = ask("DELETE", "/images/"+image+"?force=1", nil) })
	return image
}

func TestStopSignalAndPortsOfAnImage(t *testing.T) {
	n := open(t)
	image := derive(t, "settings", `{"StopSignal":"SIGHUP","ExposedPorts":{"3000/tcp":{},"2222/tcp":{}}}`)

	for _, c := range []struct {
		id             string
		containerPort  int
		signalIsChosen bool
		port, signal   string
	}{
		{"default", 0, false, "container port 8080 (the image exposes 2222, 3000;", "HUP"},
		{"chosen", 3000, true, "container port 3000", ""}, // the sample exits with 0 on TERM
	} {
		s := app(c.id, "")
		s.Image, s.ContainerPort = image, c.containerPort
		st := n.run(t, s)
		serves(t, st)
		if !strings.Contains(st.PortName, c.port) {
			t.Errorf("%s: the port is %q", c.id, st.PortName)
		}

		n.reopen(t)
		st, err := n.Stop(t.Context(), c.id, driver.StopSpec{Term: 1, Signal: "TERM", SignalIsDefault: !c.signalIsChosen, Timeout: 5 * time.Minute})
		if err != nil || st.Exit.Signal != c.signal {
			t.Errorf("%s: %s, %v", c.id, st.Reason(), err)
		}
		_ = n.Remove(t.Context(), c.id) // a slow engine finishes it later
	}
}
