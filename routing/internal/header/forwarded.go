package header

import (
	"bytes"
	"net/netip"

	"github.com/pacelinehq/paceline/routing/http1"
)

// Forwarding collects the X-Forwarded-* fields of a request. The zero value is ready.
type Forwarding struct {
	xFor, xHost, xProto []byte
}

// Take keeps the value of a forwarding field, and reports whether the field is one.
func (k *Forwarding) Take(f *http1.Field) bool {
	n := f.Name
	if len(n) < 9 || (n[0]|0x20 != 'x' && n[0]|0x20 != 'f') {
		return false
	}
	var to *[]byte
	switch {
	case http1.EqualName(n, "X-Forwarded-For"):
		to = &k.xFor
	case http1.EqualName(n, "X-Forwarded-Host"):
		to = &k.xHost
	case http1.EqualName(n, "X-Forwarded-Proto"):
		to = &k.xProto
	case http1.EqualName(n, "Forwarded"):
		return true // written anew from the others; see WithXForwarded
	default:
		return false
	}
	if len(*to) > 0 { // a list may stand in several fields
		*to = append(append((*to)[:len(*to):len(*to)], ", "...), f.Value...)
	} else {
		*to = f.Value
	}
	return true
}

// AppendTo appends the fields that describe the client. They continue the fields of a trusted peer, and replace those of
// any other. Forwarded is built from X-Forwarded-*, because frameworks differ in which they prefer.
func (k *Forwarding) AppendTo(b []byte, peer netip.Addr, isTrusted bool, host []byte, proto string) []byte {
	if !isTrusted {
		*k = Forwarding{}
	}
	b = append(b, "X-Forwarded-For: "...)
	if len(k.xFor) > 0 {
		b = append(append(b, k.xFor...), ", "...)
	}
	b = peer.AppendTo(b)
	b = append(b, "\r\nX-Forwarded-Host: "...)
	if len(k.xHost) > 0 {
		host = k.xHost
	}
	b = append(b, host...)
	b = append(b, "\r\nX-Forwarded-Proto: "...)
	if len(k.xProto) > 0 {
		b = append(b, k.xProto...)
	} else {
		b = append(b, proto...)
	}

	// Some frameworks take proto and host from the first element, and others from the last.
	b = append(b, "\r\nForwarded: "...)
	isFirst := true
	for node := range bytes.SplitSeq(k.xFor, []byte(",")) {
		node = bytes.TrimSpace(node)
		if len(node) == 0 {
			continue
		}
		b = appendForwardedFor(b, WithoutPort(node))
		if isFirst {
			b = k.appendOrigin(b, proto)
		}
		b = append(b, ", "...)
		isFirst = false
	}
	b = appendForwardedNode(append(b, "for="...), peer)
	b = k.appendOrigin(b, proto)
	return append(b, "\r\n"...)
}

// appendOrigin appends the parameters of Forwarded with the scheme and host that the client has used.
func (k *Forwarding) appendOrigin(b []byte, ownProto string) []byte {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

	b = append(b, ";proto="...)
	proto := firstElement(k.xProto)
	if ConsistsOf(proto, letters) {
		b = append(b, proto...)
	} else {
		b = append(b, ownProto...)
	}

	host := firstElement(k.xHost)
	if ConsistsOf(host, letters+"0123456789-._:[]") {
		b = append(b, `;host="`...)
		b = append(b, host...)
		b = append(b, '"')
	}
	return b
}

// appendForwardedFor appends an address of X-Forwarded-For in the form of RFC 7239. It only checks the
// characters, which allocates nothing and keeps other parameters out.
func appendForwardedFor(b, addr []byte) []byte {
	switch {
	case ConsistsOf(addr, "0123456789."):
		b = append(b, "for="...)
		return append(b, addr...)
	case ConsistsOf(addr, "0123456789abcdefABCDEF.:") && bytes.IndexByte(addr, ':') >= 0:
		b = append(b, `for="[`...)
		b = append(b, addr...)
		return append(b, `]"`...)
	}
	return append(b, "for=unknown"...)
}

// appendForwardedNode appends an address in the form of RFC 7239: IPv6 in brackets and
// quotes.
func appendForwardedNode(b []byte, a netip.Addr) []byte {
	if a.Is4() {
		return a.AppendTo(b)
	}
	b = append(b, "\"["...)
	return append(a.AppendTo(b), "]\""...)
}

// WithXForwarded translates Forwarded into X-Forwarded-* for a proxy that sends only the former. If there is
// an X-Forwarded-For, Forwarded is ignored: most proxies pass the client's own through unchecked.
func WithXForwarded(fields []http1.Field) []http1.Field {
	if http1.Lookup(fields, "Forwarded") == nil || http1.Lookup(fields, "X-Forwarded-For") != nil {
		return fields
	}

	// Quotes hide no separator here: a client could open one to swallow the element of the proxy.
	elements := Elements(fields, "Forwarded")
	if len(elements) == 0 {
		return fields
	}

	nodes := make([][]byte, len(elements))
	for k, element := range elements {
		nodes[k] = WithoutPort(Parameter(element, "for"))
		if len(nodes[k]) == 0 {
			nodes[k] = []byte("unknown")
		}
	}

	last := elements[len(elements)-1] // the only one that the trusted proxy is sure to have written
	fields = withDefaultField(fields, "X-Forwarded-For", bytes.Join(nodes, []byte(", ")))
	fields = withDefaultField(fields, "X-Forwarded-Proto", Parameter(last, "proto"))
	return withDefaultField(fields, "X-Forwarded-Host", Parameter(last, "host"))
}

// withDefaultField adds a field, unless it is there already or the value is empty.
func withDefaultField(fields []http1.Field, name string, value []byte) []http1.Field {
	if len(value) == 0 || http1.Lookup(fields, name) != nil {
		return fields
	}
	return append(fields, http1.Field{Name: []byte(name), Value: value})
}

// Parameter returns a parameter of one element of a list, such as Forwarded, without its quotes.
func Parameter(element []byte, name string) []byte {
	for pair := range bytes.SplitSeq(element, []byte(";")) {
		key, value, _ := bytes.Cut(bytes.TrimSpace(pair), []byte("="))
		if http1.EqualName(key, name) {
			return bytes.Trim(value, `"`)
		}
	}
	return nil
}

// WithoutPort returns the address in 192.0.2.1:80, [2001:db8::1]:80 or [2001:db8::1], and anything else as it is.
func WithoutPort(node []byte) []byte {
	if len(node) > 0 && node[0] == '[' {
		addr, _, isClosed := bytes.Cut(node[1:], []byte("]"))
		if isClosed {
			return addr
		}
	}

	addr, port, _ := bytes.Cut(node, []byte(":"))
	if ConsistsOf(port, "0123456789") {
		return addr
	}
	return node
}

func firstElement(list []byte) []byte {
	first, _, _ := bytes.Cut(list, []byte(","))
	return bytes.TrimSpace(first)
}
