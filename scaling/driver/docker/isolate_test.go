//go:build linux

package docker_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func TestTheContainerOfACopyHasNoNetwork(t *testing.T) {
	n := open(t)
	id := own + "-copy"
	template := &fsm.Template{CopyOf: "db", Image: own + "/app", Command: "/paceline", Args: []string{"sample"}, SecurityGroups: []string{"bridge"}}
	st := n.run(t, driver.SpecOf(&fsm.Instance{ID: id, Group: "copy", Term: 1}, template))

	found, err := ask("GET", "/containers/json?all=1&filters="+url.QueryEscape(`{"label":["paceline.instance=`+id+`"]}`), nil)
	must(t, err)
	if st.Address != "" || !strings.Contains(found, `"NetworkMode":"none"`) || strings.Contains(found, "PublicPort") {
		t.Errorf("it has the address %q: %s", st.Address, found)
	}
}
