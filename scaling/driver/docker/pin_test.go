//go:build linux

package docker_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

func TestPinOfALocalImageWorksInTheOtherStore(t *testing.T) {
	old, current, different := classic(), containerd(""), containerd("")
	old.image.Config = []byte(`{"Hostname":"","User":"","Cmd":["serve"],"Entrypoint":null,"Labels":null,"Volumes":null}`)
	current.image.Config = []byte(`{"Cmd":["serve"],"Labels":{}}`)
	different.image.Config = []byte(`{"Cmd":["debug"]}`)

	nodes := []*node{old.open(t, "*"), current.open(t, "*")}
	for k, source := range nodes {
		local, err := source.Lookup(t.Context(), "shop/web:1.4")
		must(t, err)

		other := nodes[1-k]
		must(t, other.Keep(t.Context(), local))
		other.wouldRun(t, local.Pin)

		wantError(t, different.open(t, "*").Keep(t.Context(), local), fsm.Unavailable, "changed")
	}

	if contacts := old.contacts.Load() + current.contacts.Load(); contacts > 0 {
		t.Errorf("the registry was asked %d times", contacts)
	}
}

func TestErrorsDoNotQuoteTheLogin(t *testing.T) {
	s := classic()
	s.registry = http.StatusInternalServerError
	n := s.open(t, "*")

	for login, says := range map[string]string{
		"ci:hunter22\n":        "got [secret] with the password [secret]",
		"c\x00:\x00h\x00":      "UTF-16 without a byte order mark",
		"hunter22":             "is not USER:PASSWORD",
		`{"auths":"hunter22"}`: "is not USER:PASSWORD",
	} {
		_, resolving := n.ResolveWithLogin(t.Context(), "shop/web:2", login)
		_, pulling := n.Start(t.Context(), driver.Spec{ID: "a", Image: "shop/web@" + publicID, RegistryLogin: login})
		for _, err := range []error{resolving, pulling} {
			if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hunter22") {
				t.Errorf("%q: %v", login, err)
			}
		}
	}
}

func TestAnyoneCanPublish(t *testing.T) {
	for image, want := range map[string]bool{
		"shop/web:1": true, "shop/team/web": true,
		"nginx": false, "library/nginx": false, "docker.io/shop/web": false, "127.0.0.1:1/shop/web": false, "localhost/web": false,
	} {
		if docker.AnyoneCanPublish(image) != want {
			t.Errorf("%s: want %t", image, want)
		}
	}
}
