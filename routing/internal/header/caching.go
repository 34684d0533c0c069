package header

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/routing/http1"
)

const cacheControl = "Cache-Control"

// NoCachedCookie keeps a cookie out of CloudFront, which stores even private responses if its minimum TTL is above 0.
const NoCachedCookie = `no-cache="Set-Cookie"`

// MakePrivate rewrites a response's Cache-Control for the browser's cache alone, and adds further directives.
func MakePrivate(resp *http1.Response, further ...string) {
	directives := [][]byte{[]byte("private")}
	for _, d := range cacheDirectives(resp) {
		name, _, _ := bytes.Cut(d, []byte("="))
		if !http1.EqualName(name, "public") && !http1.EqualName(name, "private") && !http1.EqualName(name, "s-maxage") {
			directives = append(directives, d)
		}
	}

	for _, d := range further {
		if !slices.ContainsFunc(directives, func(have []byte) bool { return string(have) == d }) {
			directives = append(directives, []byte(d))
		}
	}

	for k := range resp.Fields {
		f := &resp.Fields[k]
		f.Hop = f.Hop || overridesCacheControl(f.Name)
	}
	Set(resp, cacheControl, bytes.Join(directives, []byte(", ")))
}

// overridesCacheControl reports whether some shared caches prefer a field to Cache-Control, as they do CDN-Cache-Control.
func overridesCacheControl(name []byte) bool {
	const suffix = "-" + cacheControl
	isTargeted := len(name) > len(suffix) && http1.EqualName(name[len(name)-len(suffix):], suffix)
	return isTargeted || http1.EqualName(name, "Surrogate-Control") || http1.EqualName(name, "Edge-Control") || http1.EqualName(name, "X-Accel-Expires")
}

// cacheDirectives returns the directives of the Cache-Control fields that are passed on.
func cacheDirectives(resp *http1.Response) (directives [][]byte) {
	for _, f := range resp.Fields {
		if f.Hop || !http1.EqualName(f.Name, cacheControl) {
			continue
		}

		for rest := f.Value; len(rest) > 0; {
			var directive []byte
			directive, rest = cutDirective(rest)
			if len(directive) > 0 {
				directives = append(directives, directive)
			}
		}
	}
	return directives
}

// cutDirective splits a list at its first comma outside quotes, as in private="Set-Cookie, X-User".
// It omits a directive whose quote never ends, which would swallow those that are added after it.
func cutDirective(list []byte) (directive, rest []byte) {
	isQuoted := false
	for k := 0; k < len(list); k++ {
		switch {
		case list[k] == '"':
			isQuoted = !isQuoted
		case list[k] == '\\' && isQuoted:
			k++
		case list[k] == ',' && !isQuoted:
			return bytes.TrimSpace(list[:k]), list[k+1:]
		}
	}

	if isQuoted {
		_, rest, _ = bytes.Cut(list, []byte(","))
		return nil, rest
	}
	return bytes.TrimSpace(list), nil
}

// IsPersonal reports whether a response shows that it is for one client.
func IsPersonal(req *http1.Request, resp *http1.Response) bool {
	isRead := string(req.Method) == http.MethodGet || string(req.Method) == http.MethodHead
	isStream := resp.Status == http.StatusSwitchingProtocols || IsEventStream(resp)
	if !isRead || isStream || Passed(resp.Fields, "Set-Cookie") != nil {
		return true
	}

	return slices.ContainsFunc(cacheDirectives(resp), func(d []byte) bool {
		name, _, _ := bytes.Cut(d, []byte("="))
		return http1.EqualName(name, "private") || http1.EqualName(name, "no-store")
	})
}

// IsForSharedCaches reports whether an instance wants shared caches to reuse a response. Caches may also store responses
// for which it is false, so it only shows which are worth keeping cacheable, not which are safe.
func IsForSharedCaches(req *http1.Request, resp *http1.Response) bool {
	if IsPersonal(req, resp) {
		return false
	}

	var isPublic, hasAge, isFresh bool
	for _, d := range cacheDirectives(resp) {
		name, value, _ := bytes.Cut(d, []byte("="))
		switch string(bytes.ToLower(name)) {
		case "no-cache":
			return false
		case "public":
			isPublic = true
		case "max-age", "s-maxage":
			seconds, _ := strconv.Atoi(string(value)) // 0 if it is no number
			hasAge = true
			isFresh = isFresh || seconds > 0
		}
	}

	isForCDN := slices.ContainsFunc(resp.Fields, func(f http1.Field) bool { return !f.Hop && overridesCacheControl(f.Name) && allowsReuse(f.Value) })
	if hasAge {
		return isFresh || isForCDN
	}
	return isPublic || isForCDN || expiresLater(resp)
}

// assetTypes are the beginnings of the content types of assets.
var assetTypes = []string{
	"image/", "font/", "audio/", "video/", "text/css", "text/javascript",
	"application/javascript", "application/x-javascript", "application/wasm", "application/font-",
}

// IsAsset reports whether a response is a file that a page loads, such as an image or a script.
func IsAsset(req *http1.Request, resp *http1.Response) bool {
	if resp.Status == http.StatusNotModified { // it has no type, but browsers ask for HTML when they load a page
		return !bytes.Contains(http1.Lookup(req.Fields, "Accept"), []byte("text/html"))
	}

	media := Passed(resp.Fields, "Content-Type")
	return slices.ContainsFunc(assetTypes, func(prefix string) bool {
		return len(media) >= len(prefix) && http1.EqualName(media[:len(prefix)], prefix)
	})
}

// allowsReuse reports whether the value of a field for CDNs gives a lifetime: as max-age, or as a bare number.
func allowsReuse(value []byte) bool {
	if _, age, hasAge := bytes.Cut(value, []byte("max-age=")); hasAge {
		value = age
	}
	return len(value) > 0 && '1' <= value[0] && value[0] <= '9'
}

// expiresLater reports whether a response's Expires is after its Date.
func expiresLater(resp *http1.Response) bool {
	text := Passed(resp.Fields, "Expires")
	if text == nil {
		return false
	}

	expires, err := http.ParseTime(string(text))
	date, dateErr := http.ParseTime(string(Passed(resp.Fields, "Date")))
	return err == nil && dateErr == nil && expires.After(date)
}
