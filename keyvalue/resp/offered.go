package resp

// plainWrites are the commands that write whatever was there before. They are all that a keyspace takes of the commands that write if
// all of its replicas do. Others would depend on a value that another node is just changing.
var plainWrites = map[string]bool{"set": true, "setex": true, "psetex": true, "mset": true, "del": true, "unlink": true, "shard.flush": true}

// offered refuses a command that needs a leader in a shard that has none.
func (x *exec) offered(cmd *command) bool {
	if x.Tx == nil || !x.Merges() {
		return true
	}
	plain := cmd.reads && x.name != "paceline.fence" && !isScript(x.name) || plainWrites[x.name]
	if x.name == "set" && len(x.args) > 2 {
		o, ok := x.setOptions(x.args[2:])
		if !ok {
			return false
		}
		plain = o == setOptions{expires: o.expires} && !o.expires.keeps
	}
	if !plain {
		x.fail("ERR not supported: every replica of this keyspace accepts writes, so a command cannot depend on the previous value. Use a keyspace with --replication primary")
	}
	return plain
}
