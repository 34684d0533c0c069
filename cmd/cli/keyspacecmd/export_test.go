package keyspacecmd

// UsageText and EmptyShardsNote are lines of `keyspace status` and `keyspace recover`.
var (
	UsageText       = usageText
	EmptyShardsNote = emptyShardsNote
)

// ShowSalvage prints the result of `keyspace salvage`.
var ShowSalvage = showSalvage
