package proxy

import (
	"bytes"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// maxAssetTries bounds the other versions that are asked for one file.
const maxAssetTries = 2

// assetSource is an instance that may have a file which a page of its version names.
type assetSource struct {
	up      *upstream
	release fsm.Release
}

// assetSourcesOf returns the healthy instances of a target, also those that drain, or nil unless it has asset paths and
// several versions. A version that has had no traffic yet is left out: its files are not public.
func assetSourcesOf(s *fsm.State, t *target) (sources []assetSource) {
	if len(t.spec.AssetPaths) == 0 {
		return nil
	}

	for id, i := range s.InstancesOf(t.group) {
		u := t.all[id]
		isUnreleased := t.split.Share == 0 && i.Release() == t.split.New && !t.split.IsZero()
		if u != nil && u.Health == fsm.Healthy && !t.onDownNodes[id] && !isUnreleased {
			sources = append(sources, assetSource{u, i.Release()})
		}
	}

	if !slices.ContainsFunc(sources, func(o assetSource) bool { return !o.release.SameVersion(sources[0].release) }) {
		return nil
	}
	return sources
}

// header.IsAsset reports whether a request reads a file below one of the service's asset paths.
func (t *target) isAsset(req *http1.Request) bool {
	isRead := string(req.Method) == http.MethodGet || string(req.Method) == http.MethodHead
	return isRead && req.Body == http1.BodyNone && slices.ContainsFunc(t.spec.AssetPaths, func(path string) bool {
		rest, ok := bytes.CutPrefix(req.Path, []byte(strings.TrimSuffix(path, "/")))
		return ok && (len(rest) == 0 || rest[0] == '/')
	})
}

// otherVersions returns one instance of each version but that of an instance.
func (t *target) otherVersions(asked *instance) (others []*upstream) {
	var tried []fsm.Release
	if at := slices.IndexFunc(t.assets, func(s assetSource) bool { return s.up.instance == asked }); at >= 0 {
		tried = append(tried, t.assets[at].release)
	}

	first := rand.IntN(len(t.assets))
	for k := range t.assets {
		s := t.assets[(first+k)%len(t.assets)]
		if len(others) < maxAssetTries && !s.up.ejection.IsOut() && !slices.ContainsFunc(tried, s.release.SameVersion) {
			tried = append(tried, s.release)
			others = append(others, s.up)
		}
	}
	return others
}

// findAsset returns the response of another version that has the file for which an instance has responded 404, or else
// that response. These attempts move no session, and say nothing about a canary.
func (x *exchange) findAsset(missing *upConn) *upConn {
	if !x.t.isAsset(x.req) || !x.claim.TakeSpare(budget.Cost{Files: 1, Bytes: requestBytes}) {
		return missing
	}

	asked, askedAt := x.up, x.attemptAt
	for _, u := range x.t.otherVersions(asked.instance) {
		x.up, x.alone = u.claim(), false
		c, _, err := x.attempt()
		if err != nil {
			continue
		}

		if c.resp.Status/100 == 2 || c.resp.Status == http.StatusNotModified {
			x.t.events.assetsFound.Add(1)
			x.discard(missing)
			x.claim.Watch(c)
			return c
		}
		x.discard(c)
	}

	x.up, x.attemptAt = asked, askedAt
	x.claim.Watch(missing)
	return missing
}
