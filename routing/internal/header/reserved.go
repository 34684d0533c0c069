package header

import (
	"bytes"

	"github.com/pacelinehq/paceline/routing/http1"
)

// Session tells the instance the session's id, and SessionMoved that the cookie names another instance.
const (
	Session      = "Paceline-Session"
	SessionMoved = Session + "-Moved"
)

// The fields that tell an owner why it has got a request, and the one with which it refuses.
const (
	Shard           = "Paceline-Shard"
	ShardKeyspace   = "Paceline-Shard-Keyspace"
	ShardEpoch      = "Paceline-Shard-Epoch"
	ShardGeneration = "Paceline-Shard-Generation"
	ShardKey        = "Paceline-Shard-Key"
	ShardRefused    = "Paceline-Shard-Refused"
)

// IsReserved reports whether a client's field is kept from the instance. The proxy writes it anew, or not at all.
func IsReserved(name []byte, isTrusted bool) bool {
	return isSession(name) || isShardField(name) || (!isTrusted && forgeable(name)) || misreadByCGI(name)
}

// isSession reports whether a field describes the session. A client cannot set it.
func isSession(name []byte) bool {
	return (len(name) == len(Session) && http1.EqualName(name, Session)) ||
		(len(name) == len(SessionMoved) && http1.EqualName(name, SessionMoved))
}

// isShardField reports whether a name begins with Paceline-Shard, which no client may send to any service. Any
// character counts as the hyphen, because CGI and PHP read several as one.
func isShardField(name []byte) bool {
	const hyphen = len("Paceline")
	return len(name) >= len(Shard) && http1.EqualName(name[:hyphen], "Paceline") && http1.EqualName(name[hyphen+1:len(Shard)], "Shard")
}

// forgeable reports whether instances trust a field to be a proxy's statement about the client: X-Forwarded-* and X-Real-IP.
func forgeable(name []byte) bool {
	if name[0]|0x20 != 'x' {
		return false
	}
	const prefix = "X-Forwarded-"
	return (len(name) > len(prefix) && http1.EqualName(name[:len(prefix)], prefix)) || http1.EqualName(name, "X-Real-IP")
}

// misreadByCGI reports whether an instance that speaks CGI, WSGI or PHP would mistake a
// field for another one. They read "_" as "-", so that X_Forwarded_For would pass for the
// field that this proxy has checked. Proxy would become HTTP_PROXY, the variable that
// names the proxy for outgoing requests.
func misreadByCGI(name []byte) bool {
	if bytes.IndexByte(name, '_') < 0 {
		return http1.EqualName(name, "Proxy")
	}
	name = bytes.ReplaceAll(name, []byte("_"), []byte("-"))
	return forgeable(name) || isSession(name) || IsContentLength(name) ||
		http1.EqualName(name, "Transfer-Encoding") || http1.EqualName(name, "Proxy-Authorization")
}
