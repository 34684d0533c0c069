package routekey

import (
	"net/url"

	"github.com/pacelinehq/paceline/internal/keystate"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// OfCall returns the key that a call names in Paceline-Shard-Key. It counts only if the call has none in the usual
// place, because a program may pass on the headers of its own request.
func OfCall(req *http1.Request) (string, error) {
	var found foundKey
	for k := range req.Fields {
		if http1.EqualName(req.Fields[k].Name, header.ShardKey) {
			found.add(string(req.Fields[k].Value))
		}
	}

	key, err := url.PathUnescape(found.key)
	switch {
	case found.err != nil:
		return "", found.err
	case err != nil:
		return "", errKeyEncoding
	case key == "" || isCallersKey(req, key):
		return "", ErrMissing
	}
	return key, nil
}

// isCallersKey reports whether a call has a key only because it passes on the headers of the caller's own request.
func isCallersKey(req *http1.Request, key string) bool {
	own, err := keystate.ParsePath(string(http1.Lookup(req.Fields, keystate.StateHeader)))
	return err == nil && own.Key == key
}
