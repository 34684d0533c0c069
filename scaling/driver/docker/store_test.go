//go:build linux

package docker_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/distribution/reference"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func digestOf(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }

var (
	configID   = digestOf("c") // an image's ID in the classic store
	manifestID = digestOf("a") // its ID in the containerd store, and its digest in a registry
	publicID   = digestOf("e") // what the registry has under the same tag
)

// storedImage is an image as an engine describes it.
type storedImage struct {
	ID                    string `json:"Id"`
	Architecture          string
	RepoTags, RepoDigests []string
	Identity, Config      json.RawMessage `json:",omitempty"`
}

// store is a stand-in engine with one image. It creates no container, but names the image that it was asked to run.
type store struct {
	mu    sync.Mutex
	image storedImage
	// registry is the status with which the registry responds; 200 by default.
	registry int
	// contacts counts the calls that reach the registry.
	contacts atomic.Int64
}

func classic(digests ...string) *store {
	return &store{image: storedImage{ID: configID, RepoTags: []string{"shop/web:1.4"}, RepoDigests: digests}}
}

func containerd(identity string) *store {
	return &store{image: storedImage{ID: manifestID, RepoTags: []string{"shop/web:1.4"}, RepoDigests: []string{"shop/web@" + manifestID}, Identity: []byte(identity)}}
}

func familiar(name string) string {
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return reference.FamiliarString(ref)
}

func (s *store) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()

	refuse := func(status int, message string) {
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"message":%q}`, message)
	}
	name := strings.TrimSuffix(strings.TrimPrefix(r.URL.Path, "/images/"), "/json")
	fromRegistry := strings.HasPrefix(r.URL.Path, "/distribution/") || r.URL.Path == "/images/create"
	if fromRegistry {
		s.contacts.Add(1)
	}

	switch {
	case fromRegistry && s.registry != 0:
		refuse(s.registry, "the registry got "+r.Header.Get("X-Registry-Auth")+" with the password hunter22")
	case fromRegistry:
		_, _ = fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, publicID)
	case r.URL.Path == "/containers/create":
		var config struct{ Image string }
		_ = json.NewDecoder(r.Body).Decode(&config)
		refuse(http.StatusBadRequest, "would run "+config.Image)
	case strings.HasSuffix(r.URL.Path, "/tag"):
		s.image.RepoTags = append(s.image.RepoTags, familiar(r.FormValue("repo")+":"+r.FormValue("tag")))
	case name == s.image.ID, slices.Contains(slices.Concat(s.image.RepoTags, s.image.RepoDigests), familiar(name)):
		s.image.Architecture = runtime.GOARCH
		_ = json.NewEncoder(w).Encode(s.image)
	default:
		refuse(http.StatusNotFound, "no such object")
	}
}

// open returns a driver of the stand-in, which allows some images.
func (s *store) open(t *testing.T, allowed ...string) *node {
	n := openAt(t, standIn(t, oldestAPI, s.serve))
	n.cfg.Images = allowed
	n.reopen(t)
	return n
}

func (n *node) wouldRun(t *testing.T, image string) {
	t.Helper()
	n.refuses(t, driver.Spec{ID: "a", Image: image}, fsm.Invalid, "would run")
}

func TestLocalImageIsNeverReplaced(t *testing.T) {
	for name, s := range map[string]*store{
		"classic":                           classic(),
		"classic, pulled under other names": classic("other/web@" + manifestID),
		"containerd without identities":     containerd(""),
		"containerd":                        containerd(`{"Build":[{"Ref":"x"}]}`),
		"containerd, pulled as other name":  containerd(`{"Pull":[{"Repository":"docker.io/other/web"}]}`),
	} {
		t.Run(name, func(t *testing.T) {
			id := s.image.ID
			n := s.open(t, "shop/")

			pin, err := n.ResolveWithLogin(t.Context(), "shop/web:1.4", "")
			if err != nil || pin != "shop/web:1.4@"+id {
				t.Errorf("pinned to %s, %v", pin, err)
			}
			n.wouldRun(t, pin)

			n.refuses(t, driver.Spec{ID: "a", Image: "shop/web:1.4@" + publicID}, fsm.Unavailable, "is a local image on node n1")
			if contacts := s.contacts.Load(); contacts > 0 {
				t.Errorf("the registry was asked %d times", contacts)
			}
		})
	}
}

func TestPulledImageFollowsItsRegistry(t *testing.T) {
	for name, newStore := range map[string]func() *store{
		"classic":    func() *store { return classic("shop/web@" + manifestID) },
		"containerd": func() *store { return containerd(`{"Pull":[{"Repository":"docker.io/shop/web"}]}`) },
	} {
		t.Run(name, func(t *testing.T) {
			pin, err := newStore().open(t, "shop/").ResolveWithLogin(t.Context(), "shop/web:1.4", "")
			if err != nil || pin != "shop/web:1.4@"+publicID {
				t.Errorf("a public image is pinned to %s, %v", pin, err)
			}

			// Pulled by hand: the pin is the same in both stores, however the name is spelled.
			private := newStore()
			private.registry = http.StatusUnauthorized
			n := private.open(t, "docker.io/shop/")
			pin, err = n.ResolveWithLogin(t.Context(), "docker.io/shop/web:1.4", "")
			if err != nil || pin != "docker.io/shop/web:1.4@"+manifestID {
				t.Errorf("a private image is pinned to %s, %v", pin, err)
			}
			n.wouldRun(t, pin)

			down := newStore()
			down.registry = http.StatusInternalServerError
			_, err = down.open(t, "shop/").ResolveWithLogin(t.Context(), "shop/web:1.4", "")
			wantError(t, err, fsm.Unavailable, "the registry got")
		})
	}
}

func TestAllowedImagesInAnySpelling(t *testing.T) {
	for _, c := range []struct {
		pattern, image string
		allowed        bool
	}{
		{"shop/", "docker.io/shop/web", true},
		{"docker.io/shop/", "shop/web", true},
		{"docker.io/", "shop/web", true},
		{"nginx", "docker.io/library/nginx", true},
		{"library/", "nginx", true},
		{"shop/", "shop", false},
		{"shop/", "shopping/web", false},
		{"shop/", "127.0.0.1:1/shop/web", false},
		{"docker.io/", "127.0.0.1:1/web", false},
		{"shop/web", "shop/web/other", false},
		{"*", "docker.io/library/paceline-artifact", false},
	} {
		_, err := classic().open(t, c.pattern).ResolveWithLogin(t.Context(), c.image+"@"+configID, "")
		if (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestRegistryCannotSetTheTagOfAPin(t *testing.T) {
	image := "shop/web:paceline-" + strings.Repeat("c", 64)
	classic().open(t, "shop/").refuses(t, driver.Spec{ID: "a", Image: image}, fsm.Forbidden, "reserved")
}

func TestAPIVersionFollowsAnUpgradeOfTheEngine(t *testing.T) {
	var version atomic.Value
	version.Store("1.41")
	current := func() string { return version.Load().(string) }

	s := classic()
	n := openAt(t, standIn(t, current, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.RequestURI, "/v"+current()+"/") {
			http.Error(w, r.RequestURI+" is not of version "+current(), http.StatusBadRequest)
			return
		}
		s.serve(w, r)
	}))

	for _, v := range []string{"1.41", "1.52"} {
		version.Store(v)
		_, err := n.ResolveWithLogin(t.Context(), own+"/app", "")
		must(t, err)
	}
}

func TestEngineThatHangsInALaunchIsDown(t *testing.T) {
	s, release := classic(), make(chan struct{})
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/containers/create" {
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		s.serve(w, r)
	}))
	n.cfg.Images = []string{"shop/"}
	n.reopen(t)
	docker.TakeEveryLaunchForHung(n.Driver)

	var launch sync.WaitGroup
	launch.Go(func() { _, _ = n.Start(t.Context(), driver.Spec{ID: "a", Image: "shop/web:1.4@" + configID}) })
	drivertest.Eventually(t, "the launch is named", func() bool {
		return strings.Contains(fmt.Sprint(n.Ping(t.Context())), "has not created or started a container")
	})

	close(release)
	launch.Wait()
	drivertest.Eventually(t, "the engine is up again", func() bool { return n.Ping(t.Context()) == nil })
}

func TestSocketProxyThatRefusesPings(t *testing.T) {
	n := openAt(t, listen(t, "unix", "@"+own+"-proxy", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/images/") {
			w.WriteHeader(http.StatusForbidden)
		}
		_, _ = io.WriteString(w, `{"Id":"`+configID+`"}`)
	}))

	drivertest.Eventually(t, "the refusal counts as a response", func() bool { return n.Ping(t.Context()) == nil })
	_, err := n.ResolveWithLogin(t.Context(), own+"/app", "")
	must(t, err)
}
