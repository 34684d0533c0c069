package fleetfile

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
)

// maxHostBytes is more than any host name has in UTF-8. Converting a name takes quadratic time.
const maxHostBytes = 1024

// ASCIIHosts converts the international names among the hosts of a group's description to punycode. It returns the first error.
func ASCIIHosts(fields map[string]any) (err error) {
	convert := func(host string) string {
		ascii, problem := ASCIIHost(host)
		err = cmp.Or(err, problem)
		return ascii
	}

	service, _ := fields["service"].(map[string]any)
	switch hosts := service["hosts"].(type) {
	case []string: // from flags
		for k, host := range hosts {
			hosts[k] = convert(host)
		}
	case []any: // from a file
		for k, host := range hosts {
			if text, isText := host.(string); isText {
				hosts[k] = convert(text)
			}
		}
	}
	return err
}

// ASCIIHost returns a host name as browsers send it. The API judges one that is in ASCII already.
func ASCIIHost(host string) (string, error) {
	if len(host) > maxHostBytes {
		return "", fmt.Errorf("a host name of %d bytes is too long", len(host))
	}
	if strings.Contains(host, "://") {
		return "", fmt.Errorf("%q is a URL; omit the scheme and any port or path, and give only the host name", host)
	}
	if !strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII }) {
		return host, nil
	}

	name, isWildcard := strings.CutPrefix(host, "*.")
	ascii, err := idna.Lookup.ToASCII(name)
	if err != nil {
		return "", fmt.Errorf("%q is not a valid international host name: %w", host, err)
	}
	if isWildcard {
		ascii = "*." + ascii
	}
	return ascii, nil
}
